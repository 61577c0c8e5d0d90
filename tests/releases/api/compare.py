"""The rule of docs/upgrading.md for the Rust API."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from listing import UNNAMED, Entry

# Facts that restrict programs, so that their removal breaks none.
RESTRICTIONS = ("non_exhaustive", "private_fields", "required")
TYPES = ("struct", "enum", "union", "trait")
BLANKET_IMPL = re.compile(r"impl<(\w+)> (?P<wide>.+) for \1 where \1: (?P<narrow>[\w:]+)(?: \{ (?P<types>.*) \})?")


@dataclass(frozen=True)
class Rules:
    # Crates and modules whose types gain nothing.
    guaranteed: list[str]
    # The permitted gains of other types, with their reasons.
    gains: dict[str, str]

    def guarantees(self, entry: Entry) -> bool:
        return any(path.startswith(f"{module}::") for path in entry.paths for module in self.guaranteed)


def violations(released: list[Entry], current: list[Entry], rules: Rules) -> list[str]:
    by_path = {(entry.kind, path): entry for entry in current for path in entry.paths}
    found: list[str] = []
    unused = set(rules.gains)
    blanket_impls = [impl for entry in current for fact in entry.facts if (impl := BLANKET_IMPL.fullmatch(fact))]
    for old in released:
        successors: list[Entry] = []
        for path in sorted(old.paths):
            if (new := by_path.get((old.kind, path))) is None:
                found.append(f"{old.kind} {path} is removed")
            elif not any(new is known for known in successors):
                successors.append(new)
        if len(successors) > 1 and old.kind in TYPES:
            found.append(f"the paths of {old.name} name different types now")
        for new in successors:
            found += losses(old, new, blanket_impls)
            for gain in (f"{old.name} gains {gain}" for gain in gains(old, new)):
                unused.discard(gain)
                if rules.guarantees(old):
                    found.append(f"{gain}, which a guaranteed type must not")
                elif not rules.gains.get(gain, "").strip():
                    found.append(f"{gain}: wrap the type in an extensible one, or give the method a default")
    found += [f"rules.toml permits what has not happened: {gain}" for gain in unused]
    released_paths = {(entry.kind, path) for entry in released for path in entry.paths}
    for new in current:
        is_new = not any((new.kind, path) in released_paths for path in new.paths)
        is_ours = not any(fact.startswith("is ") for fact in new.facts)
        if is_new and is_ours and new.kind in ("struct", "enum") and is_exhaustive(new) and not new.name.startswith(UNNAMED):
            found.append(f"{new.kind} {new.name} is new, and must be non_exhaustive")
    return sorted(found)


def subject(fact: str) -> str:
    """Returns the part of a fact that stays when its signature changes, such as `fn start` or `field Data.offset`."""
    found = re.match(r"(fn|const|field|variant|type) [\w.]+(?!\w|::)|signature|has_type|generics|supertraits|form", fact)
    return found[0] if found else fact


def is_exhaustive(entry: Entry, variant: str = "") -> bool:
    return not entry.facts & {f"non_exhaustive {variant}".strip(), f"private_fields {variant}".strip()}


def narrowed(function: str, impl: re.Match[str]) -> str:
    """Returns the signature with the bound of a blanket impl in place of its trait, which accepts at least the same types."""
    wide, narrow = impl["wide"], impl["narrow"]
    function = re.sub(rf"(\w): {re.escape(wide)}(?=,| |$)", rf"\1: {narrow}", function)
    for name in re.findall(rf"type (\w+) = <{impl[1]} as {narrow}>::\1(?=,|$)", impl["types"] or ""):
        function = function.replace(f" as {wide.partition('<')[0]}>::{name}", f" as {narrow}>::{name}")
    return function


def losses(old: Entry, new: Entry, blanket_impls: list[re.Match[str]]) -> Iterator[str]:
    added = {subject(fact): fact for fact in new.facts - old.facts}
    for fact in old.facts - new.facts:
        # Programs cannot see the form of a struct whose fields are all private.
        is_invisible = subject(fact) == "form" and not is_exhaustive(old) and not any(f.startswith("field ") for f in old.facts)
        if fact.startswith(RESTRICTIONS) or is_invisible:
            continue
        if subject(fact) in added:
            # The implementations of a trait's method repeat its bounds.
            is_only_called = old.kind != "trait" and fact.startswith(("fn ", "signature "))
            if is_only_called and any(narrowed(added[subject(fact)], impl) == fact for impl in blanket_impls):
                continue
            yield f"{old.name} has changed\n    from {fact}\n    to   {added[subject(fact)]}"
        else:
            yield f"{old.name} has lost `{fact}`"
    if "generics" in added and not any(subject(fact) == "generics" for fact in old.facts):
        yield f"{old.name} has changed\n    to   {added['generics']}"


def gains(old: Entry, new: Entry) -> Iterator[str]:
    """Yields the additions that break a struct literal, a pattern or an implementation of a trait."""
    known = set(map(subject, old.facts))
    for gain in sorted(set(map(subject, new.facts)) - known):
        word, _, name = gain.partition(" ")
        if word == "required":
            yield gain
        elif word in ("field", "variant", "non_exhaustive", "private_fields"):
            variant = name.rpartition(".")[0] if word in ("field", "variant") else name
            if (not variant or f"variant {variant}" in known) and is_exhaustive(old, variant):
                yield gain
