//! The state of a switch of the consensus backend.

use quorate_consensus::ids::NodeId;
use thiserror::Error;

use super::generation::{BACKEND_NAME_BYTES_MAX, Generation};

/// An attempt to switch the backend. It stays in the image until the next one, so that its outcome can be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Switch {
    /// Decided from the barrier on.
    pub target: Generation,
    /// Number of the generation in which the switch began.
    pub source_number: u64,
    /// Name of that generation's backend.
    pub source_backend: String,
    pub mode: SwitchMode,
    pub step: SwitchStep,
    /// Time for which an active controller waits for the target, before it cancels the switch.
    pub timeout_ms: u32,
    /// Cause of [`SwitchStep::Cancelled`].
    pub reason: String,
    /// Nodes that had not entered the target at [`SwitchStep::Finalized`].
    pub abandoned: Vec<NodeId>,
}

/// Selects the step that follows once the target is ready. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum SwitchMode {
    /// [`SwitchStep::Barrier`].
    Normal = 0,
    /// [`SwitchStep::Rehearsed`].
    DryRun = 1,
    /// [`SwitchStep::Prepared`].
    PrepareOnly = 2,
}

/// Steps of a switch. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum SwitchStep {
    /// The controllers start the target beside the source, and copy an image to it as a rehearsal.
    Preparing = 0,
    /// The target was ready, and runs until the operator continues or cancels.
    Prepared = 1,
    /// The source has ended.
    Barrier = 2,
    /// The cluster runs on the target. The source's files are kept.
    Adopted = 3,
    /// Nodes stop the source and delete its files.
    Finalized = 4,
    /// The cluster stays on the source.
    Cancelled = 5,
    /// A dry run has succeeded. The cluster stays on the source.
    Rehearsed = 6,
}

impl Switch {
    /// Returns the error of a change that has to wait until this switch is over.
    #[must_use]
    pub fn conflict(&self) -> SwitchError {
        let error =
            if self.step.is_preparing() { SwitchError::InProgress } else { SwitchError::NotFinalized };
        error(self.target.backend.clone())
    }
}

impl SwitchStep {
    /// Returns the name that operators see.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Preparing => "preparing",
            Self::Prepared => "prepared",
            Self::Barrier => "barrier",
            Self::Adopted => "adopted",
            Self::Finalized => "finalized",
            Self::Cancelled => "cancelled",
            Self::Rehearsed => "rehearsed",
        }
    }

    /// Returns whether the target runs beside the source, and the switch can be cancelled.
    #[must_use]
    pub fn is_preparing(self) -> bool {
        matches!(self, Self::Preparing | Self::Prepared)
    }

    /// Returns whether another switch can begin.
    #[must_use]
    pub fn is_over(self) -> bool {
        matches!(self, Self::Finalized | Self::Cancelled | Self::Rehearsed)
    }
}

/// A command does not fit the step of the switch.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SwitchError {
    #[error(
        "the name of a backend has 1 to {BACKEND_NAME_BYTES_MAX} letters, digits, '-' or '_', and is never a path: for a \
         plugin, add 'consensus.backend.NAME=plugin:/path/to/library' to the configuration of each controller, and switch \
         to NAME"
    )]
    InvalidName,
    #[error(
        "a switch to {0} is in progress: watch it with 'quorate consensus status', or end it with 'quorate consensus cancel'"
    )]
    InProgress(String),
    #[error("the switch to {0} is not finalized: run 'quorate consensus finalize' first")]
    NotFinalized(String),
    #[error(
        "the switch to {0} has passed its barrier, and cannot be cancelled: to go back, run 'quorate consensus finalize', \
         and then 'quorate consensus switch' to the earlier backend"
    )]
    PastBarrier(String),
    #[error(
        "the switch to {0} has not passed its barrier: complete it with 'quorate consensus switch --to {0}', or end it with \
         'quorate consensus cancel'"
    )]
    BeforeBarrier(String),
    #[error("no switch is in progress: 'quorate consensus status' shows the outcome of the last one")]
    NotInProgress,
}
