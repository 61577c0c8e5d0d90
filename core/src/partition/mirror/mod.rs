//! The rules by which the leader of a mirrored partition copies from the source; pure.
//!
//! A halt lasts until an operator removes it, so only an observation that no healthy source can cause leads to one.

pub(crate) mod batches;
pub(crate) mod catch_up;
pub(crate) mod location;
pub(crate) mod verification;

#[cfg(test)]
mod rules_test;
