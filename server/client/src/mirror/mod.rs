//! Mirrors: their status, and the procedures of `quorate mirror` and `quorate migrate`.
//!
//! A procedure takes a [`Session`], prints nothing, and keeps no state outside of the two clusters. So it continues when it is
//! run again after an interruption. Its error is a sentence for the user, with the next command.
//!
//! Only these procedures write to a source, with the operator's login. They drive a promotion and a return step by step. A
//! promotion first adds the *fence*: the ACLs that stop the source's producers. It then proves that the copy is complete, and
//! `metadata::apply` rejects it if the leader epochs have changed since that proof. The simulator runs the procedures too.

pub mod catch_up;
pub mod check;
mod comparison;
pub mod create;
pub mod delete;
mod difference_kind;
pub mod failover;
pub mod fence;
mod group_configs;
pub mod migrate;
mod offset_tables;
mod operator;
pub mod promote;
mod promoted_groups;
pub mod reader;
mod requests;
pub mod resync;
mod selection;
mod session;
pub mod source;
pub mod status;
mod stop;
mod topic_configs;
pub mod verify;
pub mod way_back;
pub mod wording;

#[cfg(test)]
mod testing;

pub use self::{
    difference_kind::DifferenceKind,
    operator::{Operator, StepResult},
    requests::try_alter,
    session::{Session, Wait},
};
pub use crate::released::mirror::*;
