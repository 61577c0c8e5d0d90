"""The public API as a list of entries, and its text form.

An entry begins with the kind and the name of an item. Its indented lines are the item's other paths (`also`) and its facts.
Signatures refer to an item by its name, and to the entry's own item as `Self`.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from rustdoc import Crates, Foreign, Item, Json, Target, tagged
from signatures import Printer, enclosed, foreign_name

# The compiler's other automatic traits are unstable, or only advisory as `UnwindSafe` is.
AUTO_TRAITS = {"Send", "Sync", "Unpin"}
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}
# The prefix of a type that occurs in a public signature and has no public path.
UNNAMED = "_::"
SIMPLE_IMPL = re.compile(r"impl ([\w:]+) for Self")


@dataclass
class Entry:
    kind: str
    name: str
    paths: set[str]
    facts: set[str] = field(default_factory=set)


def to_text(entries: list[Entry]) -> str:
    lines = []
    for entry in sorted(entries, key=lambda entry: (entry.name, entry.kind)):
        simple = {fact: found[1] for fact in entry.facts if (found := SIMPLE_IMPL.fullmatch(fact))}
        lines.append(f"{entry.kind} {entry.name}")
        lines += [f"  also {path}" for path in sorted(entry.paths - {entry.name})]
        lines += [f"  {fact}" for fact in sorted(entry.facts - simple.keys())]
        lines += [enclosed("  implements ", sorted(simple.values()))] if simple else []
    return "".join(f"{line}\n" for line in lines)


def from_text(text: str) -> list[Entry]:
    entries: list[Entry] = []
    for line in text.splitlines():
        word, _, rest = line.strip().partition(" ")
        if word == "#":
            continue
        if not line.startswith(" "):
            entries.append(Entry(word, rest, {rest}))
        elif word == "also":
            entries[-1].paths.add(rest)
        elif word == "implements":
            entries[-1].facts.update(f"impl {trait} for Self" for trait in rest.split(", "))
        else:
            entries[-1].facts.add(line.strip())
    return entries


def entries_of(crates: Crates, released: list[Entry]) -> list[Entry]:
    """An item that has a released path gets its released name, so that moving it changes no signature."""
    return Lister(crates, released).run()


class Lister:
    def __init__(self, crates: Crates, released: list[Entry]) -> None:
        self.crates = crates
        self.released_names = {(entry.kind, path): entry.name for entry in released for path in entry.paths}
        self.entries: dict[Target, Entry] = {}
        self.pending: list[Target] = []
        for target, paths in crates.public_paths().items():
            self.add(target, paths)

    def add(self, target: Target, paths: set[str]) -> None:
        kind = self.crates.kind(target)
        crate, name = (target.crate, self.crates.json(target)["name"]) if isinstance(target, Item) else ("", "")
        if not paths or (kind, UNNAMED + name) in self.released_names:
            paths = paths | {UNNAMED + name}
        ranked = sorted(paths, key=lambda path: (not path.startswith(f"{crate}::"), not path.endswith(name), len(path), path))
        released = (self.released_names[kind, path] for path in ranked if (kind, path) in self.released_names)
        self.entries[target] = Entry(kind, next(released, ranked[0]), paths)
        self.pending.append(target)

    def name(self, item: Item) -> str:
        if item not in self.entries:
            self.add(item, set())
        return self.entries[item].name

    def run(self) -> list[Entry]:
        impls: dict[Target, list[Item]] = {}
        for impl in self.crates.impls():
            if owner := self.owner(impl):
                impls.setdefault(owner, []).append(impl)
        while self.pending:
            target = self.pending.pop()
            entry = self.entries[target]
            facts = [f"is {foreign_name(target)}"] if isinstance(target, Foreign) else list(self.facts(target))
            facts += [fact for impl in impls.get(target, []) for fact in self.impl_facts(impl)]
            own_name = re.compile(rf"(?<![\w:]){re.escape(entry.name)}(?![\w]|::)")
            entry.facts = {own_name.sub("Self", fact) if entry.kind in ("struct", "enum") else fact for fact in facts}
        return list(self.entries.values())

    def owner(self, impl: Item) -> Item | None:
        """Returns the first of our items in the implementing type, or else in the trait."""
        mentioned: list[Item] = []

        def record(item: Item) -> str:
            mentioned.append(item)
            return ""

        printer, content = Printer(self.crates, impl.crate, record), self.crates.content(impl)
        printer.type(content["for"])
        if content["trait"]:
            printer.path(content["trait"])
        return mentioned[0] if mentioned else None

    def facts(self, item: Item) -> Iterator[str]:
        printer = Printer(self.crates, item.crate, self.name)
        kind, content = self.crates.kind(item), self.crates.content(item)
        if kind in ("struct", "union", "enum", "trait", "type") and any(generics := printer.generics(content["generics"])):
            yield f"generics {''.join(generics).strip()}"
        yield from self.attribute_facts(item, "")
        match kind:
            case "fn":
                yield f"signature {printer.function(content)}"
                yield from ["const"] * content["header"]["is_const"]
            case "const" | "static" | "type":
                yield f"has_type {'mut ' * content.get('is_mutable', False)}{printer.type(content['type'])}"
            case "struct":
                yield f"form {form(content['kind'])}"
                yield from self.field_facts(printer, content["kind"], "")
            case "union":
                yield from self.field_facts(printer, {"plain": content}, "")
            case "enum":
                for variant in (Item(item.crate, number) for number in content["variants"]):
                    name, details = self.crates.json(variant)["name"], self.crates.content(variant)
                    value = f" = {details['discriminant']['value']}" if details["discriminant"] else ""
                    yield f"variant {name} {form(details['kind'])}".removesuffix(" unit") + value
                    yield from self.attribute_facts(variant, f" {name}")
                    yield from self.field_facts(printer, details["kind"], name)
            case "trait":
                yield f"supertraits {printer.bounds(content['bounds']) or 'none'}{' unsafe' * content['is_unsafe']}"
                yield from ["dyn compatible"] * content["is_dyn_compatible"]
                for member in (Item(item.crate, number) for number in content["items"]):
                    yield self.member(printer, member)
                    details = self.crates.content(member)
                    if not details.get("has_body", details.get("value", details.get("type"))):
                        yield f"required {self.crates.json(member)['name']}"

    def attribute_facts(self, item: Item, variant: str) -> Iterator[str]:
        for kind, content in map(tagged, self.crates.json(item)["attrs"]):
            if kind == "non_exhaustive":
                yield f"non_exhaustive{variant}"
            elif kind == "repr":
                yield f"repr {content['int'] or content['kind']}"

    def field_facts(self, printer: Printer, kind: Json, variant: str) -> Iterator[str]:
        tag, content = tagged(kind)
        numbers = [] if content is None else content if tag == "tuple" else content["fields"]
        for member in (Item(printer.crate, number) for number in numbers if number is not None):
            name = ".".join(filter(None, [variant, self.crates.json(member)["name"]]))
            yield f"field {name}: {printer.type(self.crates.content(member))}"
        if None in numbers or (isinstance(content, dict) and content["has_stripped_fields"]):
            yield f"private_fields {variant}".strip()

    def member(self, printer: Printer, member: Item) -> str:
        """Prints a method, an associated constant or an associated type."""
        name, content = self.crates.json(member)["name"], self.crates.content(member)
        match self.crates.kind(member):
            case "fn":
                return f"fn {name}{printer.function(content)}"
            case "assoc_const":
                return f"const {name}: {printer.type(content['type'])}"
        parameters, clause = printer.generics(content["generics"])
        value = f" = {printer.type(content['type'])}" if content["type"] else enclosed(": ", [printer.bounds(content["bounds"])])
        return f"type {name}{parameters}{value}{clause}"

    def impl_facts(self, impl: Item) -> Iterator[str]:
        content = self.crates.content(impl)
        printer = Printer(self.crates, impl.crate, self.name)
        subject = printer.type(content["for"])
        printer = replace(printer, bindings={"Self": subject})
        parameters, clause = printer.generics(content["generics"])
        members = [Item(impl.crate, number) for number in content["items"]]
        if not content["trait"]:
            scope = f" in impl{parameters} {subject}{clause}" if "<" in subject else ""
            for member in members:
                yield self.member(printer, member) + scope
                if self.crates.content(member).get("header", {}).get("is_const"):
                    yield f"const_fn {self.crates.json(member)['name']}"
            return
        trait = printer.path(content["trait"])
        if content["is_negative"] or trait in UNSTABLE_TRAITS or (content["is_synthetic"] and trait not in AUTO_TRAITS):
            return
        types = sorted(self.member(printer, member) for member in members if self.crates.kind(member) == "assoc_type")
        yield f"impl{parameters} {trait} for {subject}{clause}{enclosed(' { ', types, ' }')}"


def form(kind: Json) -> str:
    tag, content = tagged(kind)
    return "unit" if content is None else "(..)" if tag == "tuple" else "{..}"
