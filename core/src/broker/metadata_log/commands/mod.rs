//! The commands that an operator runs on a stopped node after a loss of metadata. Each has a plan, which changes nothing, and a
//! method that carries it out. All can be repeated, and none deletes records, an image or a log.

mod accept_restore;
mod node;
mod recover;
mod rejoin;
mod restore;
mod survey;

pub use self::{
    accept_restore::Acceptance,
    node::{CommandError, Plan, StoppedNode},
    rejoin::Rejoin,
};
