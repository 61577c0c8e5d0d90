//! The broker and the client library, compiled from a copy of their source with the bugs of `bugs.diff` planted into it: each breaks one rule, and
//! the simulator must find it. The broker itself has no trace of them. One bug is active at a time, in one thread, which
//! is a whole simulation.
// `cargo test --lib` would compile it again, for no test.
#![cfg(not(test))]
#![allow(
    clippy::all,
    clippy::too_many_lines,
    unfulfilled_lint_expectations,
    reason = "the copy is linted where it comes from"
)]
#![allow(unreachable_patterns, reason = "an enum of a copied crate is exhaustive here")]

pub mod planted;

include!(concat!(env!("OUT_DIR"), "/core.rs"));
