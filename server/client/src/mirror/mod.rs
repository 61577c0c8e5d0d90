//! Mirrors: their status, and the procedures of `quorate mirror` and `quorate migrate`.
//!
//! A procedure takes a [`Session`], prints nothing, and keeps no state outside of the two clusters. So it continues when it is
//! run again after an interruption. Its error is a sentence for the user, with the next command.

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
