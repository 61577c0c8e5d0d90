"""Prints the types, bounds and functions of rustdoc's JSON in Rust's syntax, without the names of arguments."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace

from rustdoc import ApiError, Crates, Foreign, Item, Json, tagged

STANDARD_CRATES = {"alloc", "core", "std"}
# The modules of the standard library whose names need no prefix.
PRELUDE = {"borrow", "boxed", "clone", "cmp", "convert", "default", "marker", "ops", "option", "result", "string", "vec"}


def foreign_name(foreign: Foreign) -> str:
    """Omits the inner modules of the standard library, which change between toolchains."""
    crate, *modules = foreign.path.split("::")
    if crate not in STANDARD_CRATES or len(modules) < 2:
        return foreign.path
    return modules[-1] if modules[0] in PRELUDE else f"{modules[0]}::{modules[-1]}"


def enclosed(before: str, parts: Iterable[str], after: str = "") -> str:
    text = ", ".join(parts)
    return f"{before}{text}{after}" if text else ""


@dataclass(frozen=True)
class Printer:
    crates: Crates
    # The crate whose JSON is printed.
    crate: str
    name: Callable[[Item], str]
    # The values of `Self`, and of the parameters of a type alias.
    bindings: dict[str, str] = field(default_factory=dict)

    def type(self, value: Json) -> str:
        kind, content = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(content)
            case "generic" | "primitive":
                return self.bound_name(content)
            case "tuple":
                return f"({', '.join(map(self.type, content))}{',' * (len(content) == 1)})"
            case "slice":
                return f"[{self.type(content)}]"
            case "array":
                return f"[{self.type(content['type'])}; {content['len']}]"
            case "borrowed_ref":
                lifetime = self.bound_name(content["lifetime"] or "'_")
                lifetime = "" if lifetime == "'_" else f"{lifetime} "
                return f"&{lifetime}{'mut ' * content['is_mutable']}{self.type(content['type'])}"
            case "raw_pointer":
                return f"*{'mut' if content['is_mutable'] else 'const'} {self.type(content['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(content)}"
            case "dyn_trait":
                traits = sorted(map(self.trait_bound, content["traits"]))
                return "dyn " + " + ".join(traits + [self.bound_name(name) for name in [content["lifetime"]] if name])
            case "function_pointer":
                return f"{self.binder(content)}{qualifiers(content['header'])}fn{self.call(content['sig'])}"
            case "qualified_path":
                trait = f" as {self.path(content['trait'])}" if content["trait"] else ""
                return f"<{self.type(content['self_type'])}{trait}>::{content['name']}{self.arguments(content['args'])}"
        raise ApiError(f"{self.crate}: tests/releases/api/signatures.py cannot print the type {value}")

    def bound_name(self, name: str) -> str:
        return self.bindings.get(name, name)

    def path(self, path: Json) -> str:
        target = self.crates.resolve(self.crate, path["id"])
        if isinstance(target, Foreign):
            return foreign_name(target) + self.arguments(path["args"])
        if self.crates.kind(target) != "type":
            return self.name(target) + self.arguments(path["args"])
        # An alias is replaced by its definition, so that a signature may use either.
        alias = self.crates.content(target)
        given = list(map(self.argument, tagged(path["args"])[1]["args"])) if path["args"] else []
        printer = replace(self, crate=target.crate, bindings={})
        for parameter in alias["generics"]["params"]:
            default = tagged(parameter["kind"])[1].get("default")
            printer.bindings[parameter["name"]] = given.pop(0) if given else printer.type(default) if default else "'_"
        return printer.type(alias["type"])

    def argument(self, argument: Json) -> str:
        kind, content = tagged(argument)
        return self.type(content) if kind == "type" else self.bound_name(content if kind == "lifetime" else content["expr"])

    def arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        kind, content = tagged(arguments)
        if kind == "parenthesized":
            return self.inputs_and_output(content["inputs"], content["output"])
        return enclosed("<", [*map(self.argument, content["args"]), *map(self.constraint, content["constraints"])], ">")

    def constraint(self, constraint: Json) -> str:
        kind, content = tagged(constraint["binding"])
        value = f" = {self.argument(content)}" if kind == "equality" else f": {self.bounds(content)}"
        return f"{constraint['name']}{value}"

    def binder(self, owner: Json) -> str:
        return enclosed("for<", (parameter["name"] for parameter in owner["generic_params"]), "> ")

    def trait_bound(self, bound: Json) -> str:
        return f"{self.binder(bound)}{'?' * (bound.get('modifier') == 'maybe')}{self.path(bound['trait'])}"

    def bound(self, bound: Json) -> str:
        kind, content = tagged(bound)
        if kind == "use":
            return f"use<{', '.join(tagged(captured)[1] for captured in content)}>"
        return self.trait_bound(content) if kind == "trait_bound" else self.bound_name(content)

    def bounds(self, bounds: Json) -> str:
        return " + ".join(sorted(map(self.bound, bounds)))

    def generics(self, generics: Json) -> tuple[str, str]:
        """Returns the list of parameters, and a `where` clause with all their bounds."""
        parameters: list[str] = []
        predicates: set[str] = set()
        for parameter in generics["params"]:
            name, (kind, content) = parameter["name"], tagged(parameter["kind"])
            if kind == "lifetime":
                parameters.append(name)
                predicates.update(f"{name}: {lifetime}" for lifetime in content["outlives"])
            elif kind == "const":
                parameters.append(f"const {name}: {self.type(content['type'])}")
            elif not content["is_synthetic"]:
                parameters.append(f"{name} = {self.type(content['default'])}" if content["default"] else name)
                predicates.update(f"{name}: {self.bound(bound)}" for bound in content["bounds"])
        for kind, content in map(tagged, generics["where_predicates"]):
            if kind == "lifetime_predicate":
                predicates.update(f"{content['lifetime']}: {lifetime}" for lifetime in content["outlives"])
            else:
                subject = self.binder(content) + self.type(content["type"])
                predicates.update(f"{subject}: {self.bound(bound)}" for bound in content["bounds"])
        return enclosed("<", parameters, ">"), enclosed(" where ", sorted(predicates))

    def inputs_and_output(self, inputs: Json, output: Json) -> str:
        result = self.type(output) if output else "()"
        return f"({', '.join(map(self.type, inputs))})" + ("" if result == "()" else f" -> {result}")

    def call(self, signature: Json) -> str:
        text = self.inputs_and_output([value for _, value in signature["inputs"]], signature["output"])
        is_method = [name for name, _ in signature["inputs"][:1]] == ["self"]
        return f"(self: {text[1:]}" if is_method else text

    def function(self, function: Json) -> str:
        """Returns the text after the name."""
        parameters, clause = self.generics(function["generics"])
        return f"{parameters}{self.call(function['sig'])}{clause} {qualifiers(function['header'])}".rstrip()


def qualifiers(header: Json) -> str:
    abi = tagged(header["abi"])[0]
    extern = "" if abi == "Rust" else f'extern "{abi}" '
    return f"{'async ' * header['is_async']}{'unsafe ' * header['is_unsafe']}{extern}"
