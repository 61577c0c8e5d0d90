//! A switch of the consensus backend in a running cluster. The barrier is its only decision: it is ordered with a
//! cancellation in the source's log, and every command after it is rejected, whichever node leads that log.
//!
//! ```text
//!            in the source               │ in the target
//! Prepared ⇄ Preparing ─────▶ Barrier ───┼─▶ Adopted ─▶ Finalized
//!    │        │     └─▶ Rehearsed        │
//!    └────────┴───────▶ Cancelled        │
//! ```

pub use super::lineage::{
    commands::{Barrier, CancelSwitch, FinalizeSwitch, PrepareSwitch, SwitchPrepared},
    switch::{Switch, SwitchError, SwitchMode, SwitchStep},
};
use crate::command::Command;

/// Describes the command of an operator's request about a switch, for logs; `None` for any other command.
#[must_use]
pub fn describe_request(command: &Command) -> Option<String> {
    Some(match command {
        Command::PrepareSwitch(prepare) => {
            let what = match prepare.mode() {
                SwitchMode::Normal => "a switch",
                SwitchMode::DryRun => "the dry run of a switch",
                SwitchMode::PrepareOnly => "the preparation of a switch",
            };
            format!("began {what} to generation {} on {}", prepare.number, prepare.backend)
        }
        Command::CancelSwitch(CancelSwitch { number, .. }) => {
            format!("cancelled the switch to generation {number}")
        }
        Command::FinalizeSwitch(FinalizeSwitch { number, abandoned }) => {
            format!("finalized the switch to generation {number}, abandoned nodes: {abandoned:?}")
        }
        _ => return None,
    })
}
