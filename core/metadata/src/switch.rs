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
