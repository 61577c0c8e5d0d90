"""Compares two versions of small crates, from their source to the violations."""

import functools
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

import listing
import main
from compare import Rules, violations
from rustdoc import FLAGS, WRAPPER, ApiError, Crates

# Two traits, of which the second is implemented for everything that has the first.
TRAITS = "pub trait Narrow { type A; } pub trait Wide<X> { type A; } impl<T: Narrow> Wide<u8> for T { type A = T::A; }"
NARROW, WIDE = "fn f<T: Narrow>(_: T::A) {}", "fn f<T: Wide<u8>>(_: T::A) {}"

# The source before, the source after, and the violation. Each case is a module, which `M` stands for.
BREAKS = [
    ("pub fn f() {}", "", "fn M::f is removed"),
    ("pub fn f() {}", "#[doc(hidden)] pub fn f() {}", "fn M::f is removed"),
    ("pub struct S; pub use S as Old;", "pub struct S;", "struct M::Old is removed"),
    ("pub struct S; pub use S as Old;", "pub struct S; pub struct Old;", "the paths of M::S name different types"),
    ("pub use std::fmt::Error;", "pub use std::io::Error;", "M::Error has lost `is fmt::Error`"),
    ("pub fn f(_: u32) {}", "pub fn f(_: u64) {}", "M::f has changed"),
    ("pub fn f() {}", "pub async fn f() {}", "M::f has changed"),
    ("pub const fn f() {}", "pub fn f() {}", "M::f has lost `const`"),
    ("pub fn f<T>(_: T) {}", "pub fn f<T: Send>(_: T) {}", "M::f has changed"),
    (f"{TRAITS} pub {WIDE}", f"{TRAITS} pub {NARROW}", "M::f has changed"),
    (f"{TRAITS} pub {NARROW}", f"{TRAITS} pub {WIDE.replace('u8', 'i8')}", "M::f has changed"),
    (f"{TRAITS} pub {NARROW}".replace("= T::A", "= ()"), f"{TRAITS} pub {WIDE}".replace("= T::A", "= ()"), "M::f has changed"),
    (f"{TRAITS} pub trait U {{ {NARROW} }}", f"{TRAITS} pub trait U {{ {WIDE} }}", "M::U has changed"),
    ("pub const C: u8 = 1;", "pub const C: i8 = 1;", "M::C has changed"),
    ("pub struct S(u8);", "pub struct S<'a>(&'a u8);", "M::S has changed"),
    ("pub struct S { pub a: u8 }", "pub struct S { pub a: i8 }", "M::S has changed"),
    ("pub struct S { pub a: u8 }", "pub struct S {}", "M::S has lost `field a: u8`"),
    ("pub struct S; impl S { pub fn f(&self) {} }", "pub struct S;", "M::S has lost `fn f(self: &Self)`"),
    ("pub struct S; impl S { pub fn f(&self) {} }", "pub struct S; impl S { pub fn f(&mut self) {} }", "M::S has changed"),
    ("#[derive(Clone)] pub struct S;", "pub struct S;", "M::S has lost `impl Clone for Self`"),
    ("pub struct S(u8);", "pub struct S(std::cell::Cell<u8>);", "M::S has lost `impl Sync for Self`"),
    ("pub struct S; impl From<S> for u8 { fn from(_: S) -> u8 { 0 } }", "pub struct S;", "lost `impl From<Self> for u8`"),
    ("pub enum E { A, B }", "pub enum E { A }", "M::E has lost `variant B`"),
    ("pub trait T {}", "pub trait T: Send {}", "M::T has changed"),
    ("pub trait T {}", "pub trait T { fn f<A>(&self, _: A) {} }", "M::T has lost `dyn compatible`"),
    (
        "mod m { pub struct Hidden { pub a: u8 } } pub fn f(_: m::Hidden) {}",
        "mod m { pub struct Hidden {} } pub fn f(_: m::Hidden) {}",
        "_::Hidden has lost `field a: u8`",
    ),
    ("pub struct S {}", "pub struct S { pub a: u8 }", "M::S gains field a,"),
    ("pub struct S {}", "pub struct S { a: u8 }", "M::S gains private_fields,"),
    ("pub struct S;", "#[non_exhaustive] pub struct S;", "M::S gains non_exhaustive,"),
    ("pub enum E { A }", "pub enum E { A, B { b: u8 } }", "M::E gains variant B,"),
    ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }", "M::E gains non_exhaustive,"),
    ("pub enum E { A {} }", "pub enum E { #[non_exhaustive] A {} }", "M::E gains non_exhaustive A,"),
    ("#[non_exhaustive] pub enum E { A {} }", "#[non_exhaustive] pub enum E { A { a: u8 } }", "M::E gains field A.a,"),
    ("pub trait T {}", "pub trait T { fn f(&self); }", "M::T gains required f,"),
    ("pub trait T {}", "pub trait T { type A; }", "M::T gains required A,"),
    ("pub trait T { fn f(&self) {} }", "pub trait T { fn f(&self); }", "M::T gains required f,"),
    ("", "pub struct S { pub a: u8 }", "struct M::S is new, and must be non_exhaustive"),
    ("", "pub enum E { A }", "enum M::E is new, and must be non_exhaustive"),
]

COMPATIBLE = [
    ("", "pub fn f() {} #[non_exhaustive] pub enum E { A } pub struct S(u8);"),
    ("pub fn f(a: u8) {}", "#[deprecated] pub const fn f(b: u8) {}"),
    ("pub fn f<T: Send + Sync>(_: T) {}", "pub fn f<T>(_: T) where T: Sync + Send {}"),
    (f"{TRAITS} pub {NARROW}", f"{TRAITS} pub {WIDE}"),
    ("pub fn f(_: Option<u8>) {}", "pub type A<T> = Option<T>; pub fn f(_: A<u8>) {}"),
    ("pub struct S; impl S { pub fn f() -> S { S } }", "#[derive(Clone)] pub struct S; impl S { pub fn f() -> Self { S } }"),
    ("pub struct Old; pub fn f(_: Old) {}", "pub struct New; pub use New as Old; pub fn f(_: New) {}"),
    ("pub struct S; pub fn f(_: S) {}", "mod m { pub struct S; } pub use m::*; pub fn f(_: S) {}"),
    ("pub struct S(u8);", "pub struct S { pub a: u8, b: u8 }"),
    ("#[non_exhaustive] pub struct S {}", "pub struct S { pub a: u8 }"),
    ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"),
    ("pub trait T { fn f(&self); }", "pub trait T { fn f(&self) {} fn g(&self) {} }"),
]


@functools.cache
def documented(upper: str, lower: str = "") -> Crates:
    """Runs rustdoc on the crate `upper`, and on `lower`, on which it depends."""
    environment = os.environ | {"API_CRATES": "lower upper"}
    with tempfile.TemporaryDirectory() as directory:

        def run(program: list[str], name: str, source: str) -> None:
            crate = ["--crate-name", name, "--crate-type", "lib", "--edition", "2024", "-"]
            subprocess.run([*program, *crate], input=source, text=True, cwd=directory, env=environment, check=True)

        rustdoc = [str(WRAPPER), *FLAGS, "-o", "."]
        if lower:
            run(["rustc", "--emit", "metadata"], "lower", lower)
            run(rustdoc, "lower", lower)
            rustdoc += ["--extern", "lower=liblower.rmeta"]
        run(rustdoc, "upper", upper)
        return Crates(Path(directory).glob("*.json"))


def compare(before: Crates, after: Crates, guaranteed: str = "upper", gains: dict[str, str] | None = None) -> list[str]:
    released = listing.from_text(listing.to_text(listing.entries_of(before, [])))
    return violations(released, listing.entries_of(after, released), Rules([guaranteed], gains or {}))


def modules(sources: list[str]) -> Crates:
    return documented("\n".join(f"pub mod case{number} {{ {source} }}" for number, source in enumerate(sources)))


class Comparison(unittest.TestCase):
    def test_each_kind_of_break_is_found(self) -> None:
        found = compare(modules([case[0] for case in BREAKS]), modules([case[1] for case in BREAKS]))
        for number, (before, after, expected) in enumerate(BREAKS):
            with self.subTest(before=before, after=after):
                own = [line.replace(f"upper::case{number}::", "M::") for line in found]
                self.assertIn(expected, "\n".join(line for line in own if "upper::case" not in line))

    def test_compatible_changes_pass(self) -> None:
        self.assertEqual(compare(modules([case[0] for case in COMPATIBLE]), modules([case[1] for case in COMPATIBLE])), [])

    def test_an_item_may_move_to_another_crate(self) -> None:
        item = "pub struct S { pub a: u8 } impl S { pub fn f(&self) {} }"
        before = documented(f"pub mod m {{ {item} }} pub fn f(_: m::S) {{}}")
        for module in "pub use lower as m;", "pub mod m { pub use lower::*; }", "pub mod m { pub use lower::S; }":
            with self.subTest(module):
                after = documented(f"{module} pub fn f(_: m::S) {{}}", f"mod private {{ {item} }} pub use private::S;")
                self.assertEqual(compare(before, after), [])

    def test_a_path_through_another_crate_stays(self) -> None:
        before, after = documented("pub use lower as m;", "pub fn f() {}"), documented("pub mod m {}", "pub fn f() {}")
        self.assertEqual(compare(before, after), ["fn upper::m::f is removed"])

    def test_only_an_inner_type_may_gain_with_a_reason(self) -> None:
        before, after = (documented("pub use lower::E;", f"pub enum E {{ {variants} }}") for variants in ("A", "A, B"))
        gain = "lower::E gains variant B"
        self.assertEqual(compare(before, after, "other", {gain: "A new command."}), [])
        self.assertRegex(compare(before, after, "other")[0], "wrap the type")
        self.assertRegex(compare(before, after, "other", {gain: ""})[0], "wrap the type")
        self.assertRegex(compare(before, after, "upper", {gain: "A new command."})[0], "a guaranteed type must not")
        self.assertRegex(compare(before, before, "other", {gain: "A new command."})[0], "has not happened")

    def test_no_gain_is_permitted(self) -> None:
        self.assertEqual(main.SETTINGS["gains"], {})

    def test_an_unknown_format_is_an_error(self) -> None:
        with tempfile.TemporaryDirectory() as directory, self.assertRaisesRegex(ApiError, "JSON format 1, .*Rust 1.100"):
            Path(directory, "old.json").write_text('{"format_version": 1}')
            Crates([Path(directory, "old.json")])

    def test_a_released_version_is_not_used_again(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "Cargo.toml").write_text('workspace.package.version = "0.2.0"')
            self.assertEqual(main.new_version(Path(directory), "a 0.1.0\nb 0.1.0\n"), "0.2.0")
            with self.assertRaisesRegex(ApiError, "release b has the version 0.2.0"):
                main.new_version(Path(directory), "a 0.1.0\nb 0.2.0\nc 0.3.0\n")

    def test_the_manual_lists_the_guaranteed_modules(self) -> None:
        section = (main.ROOT / "docs/upgrading.md").read_text().split("## The Rust API\n")[1].split("\n## ")[0]
        self.assertEqual(re.findall(r"^\| `([\w:]+)` \|", section, re.MULTILINE), main.SETTINGS["guaranteed"])


if __name__ == "__main__":
    unittest.main()
