"""Reads rustdoc's JSON of several crates, and resolves the references and re-exports between them."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

# The schema is that of the crate rustdoc-types. A version is added when the tests pass with its toolchain.
FORMATS = {61: "1.100"}
WRAPPER = Path(__file__).resolve().with_name("rustdoc.sh")
FLAGS = ["--output-format", "json", "--cap-lints", "allow"]

KEYWORDS = {"module": "mod", "function": "fn", "constant": "const", "type_alias": "type"}
NAMESPACES = {"fn": "value", "const": "value", "static": "value", "macro": "macro"}


class ApiError(Exception):
    """The comparison cannot run."""


def tagged(value: Json) -> tuple[str, Json]:
    """Returns the variant and the content of a serialized enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


@dataclass(frozen=True)
class Item:
    """An item of one of the crates that were read."""

    crate: str
    id: int


@dataclass(frozen=True)
class Foreign:
    """An item of any other crate, with the path of its definition."""

    kind: str
    path: str


Target = Item | Foreign


class Crates:
    def __init__(self, files: Iterable[Path]) -> None:
        self.documents: dict[str, Json] = {}
        # Ids are local to a crate. Other crates refer to an item by its kind and the path of its definition.
        self.definitions: dict[Foreign, Item] = {}
        for file in files:
            document = json.loads(file.read_bytes())
            if (version := document.get("format_version")) not in FORMATS:
                known = ", ".join(f"{known} (Rust {rust})" for known, rust in FORMATS.items())
                raise ApiError(
                    f"rustdoc has written JSON format {version}, and this check reads {known}: select that toolchain "
                    "with RUSTUP_TOOLCHAIN, or add the format to FORMATS in tests/releases/api/rustdoc.py"
                )
            self.documents[file.stem] = document
            for number, summary in document["paths"].items():
                if summary["crate_id"] == 0 and number in document["index"]:
                    self.definitions[definition(summary)] = Item(file.stem, int(number))

    def json(self, item: Item) -> Json:
        return self.documents[item.crate]["index"][str(item.id)]

    def content(self, item: Item) -> Json:
        return tagged(self.json(item)["inner"])[1]

    def kind(self, target: Target) -> str:
        if isinstance(target, Foreign):
            return target.kind
        kind = tagged(self.json(target)["inner"])[0]
        return KEYWORDS.get(kind, kind)

    def resolve(self, crate: str, number: int) -> Target:
        """Returns the item that an id in the JSON of `crate` refers to."""
        document = self.documents[crate]
        if document["index"].get(str(number), {}).get("crate_id") == 0:
            return Item(crate, number)
        if str(number) not in document["paths"]:
            return Foreign("hidden", "_")
        foreign = definition(document["paths"][str(number)])
        return self.definitions.get(foreign, foreign)

    def impls(self) -> Iterator[Item]:
        for crate, document in self.documents.items():
            for item in document["index"].values():
                if item["crate_id"] == 0 and "impl" in item["inner"] and not item["inner"]["impl"]["blanket_impl"]:
                    yield Item(crate, item["id"])

    def public_paths(self) -> dict[Target, set[str]]:
        """Returns every path by which a program can name an item."""
        paths: dict[Target, set[str]] = {}

        def visit(target: Target, path: str, parents: tuple[Item, ...]) -> None:
            paths.setdefault(target, set()).add(path)
            if isinstance(target, Item) and self.kind(target) == "mod" and target not in parents:
                for (_, name), child in self.exports(target, ()).items():
                    visit(child, f"{path}::{name}", (*parents, target))

        for crate, document in self.documents.items():
            visit(Item(crate, document["root"]), crate, ())
        return paths

    def exports(self, module: Item, importers: tuple[Item, ...]) -> dict[tuple[str, str], Target]:
        """Returns the public names of a module or an enum, by namespace and name. A glob does not replace another name."""
        named: list[tuple[str, Target]] = []
        exports: dict[tuple[str, str], Target] = {}
        content = self.content(module)
        for child in (Item(module.crate, number) for number in content.get("items", content.get("variants"))):
            use = self.content(child)
            if self.kind(child) != "use":
                if self.json(child)["name"] and not (self.kind(child) == "mod" and use["is_stripped"]):
                    named.append((self.json(child)["name"], child))
                continue
            target = Foreign("type", use["source"]) if use["id"] is None else self.resolve(module.crate, use["id"])
            if not use["is_glob"]:
                named.append((use["name"], target))
            elif isinstance(target, Foreign):
                exports["glob", target.path] = Foreign("glob", target.path)
            elif target not in importers:
                exports |= self.exports(target, (*importers, module))
        return exports | {(NAMESPACES.get(self.kind(target), "type"), name): target for name, target in named}


def definition(summary: Json) -> Foreign:
    return Foreign(KEYWORDS.get(summary["kind"], summary["kind"]), "::".join(summary["path"]))
