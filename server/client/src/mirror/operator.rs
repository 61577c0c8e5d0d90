//! The interface between a procedure and its user.

use quorate_metadata::mirror::report::{CheckReport, Finding, SourceTopic};

use super::{difference_kind::DifferenceKind, status::TopicStatus};
use crate::offsets::TopicPartition;

/// The data behind the lines of a step. Lists are complete, also where the lines are cut.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum StepResult<'a> {
    /// The source as a check has found it, and its selected topics.
    Source(&'a CheckReport, &'a [&'a SourceTopic]),
    Findings(&'a [Finding]),
    /// A difference from the source, in a whole topic or in a partition.
    Difference {
        topic: &'a str,
        partition: Option<i32>,
        offset: Option<i64>,
        text: &'a str,
    },
    /// A result of the comparison of both clusters. `topic` is empty if it concerns none.
    Unmoved {
        kind: DifferenceKind,
        topic: &'a str,
        text: &'a str,
        /// It stops the procedure.
        is_error: bool,
    },
    /// The topics have no difference. `is_complete` is false if a part could not be compared.
    Verified {
        topics: &'a [TopicStatus],
        offsets: i64,
        bytes: u64,
        is_complete: bool,
    },
    /// The end of a partition in both clusters at a cut-over; -1 if it is unknown.
    End {
        partition: &'a TopicPartition,
        theirs: i64,
        ours: i64,
    },
    /// The offset of a group in both clusters at a cut-over; -1 without one.
    GroupOffset {
        group: &'a str,
        partition: &'a TopicPartition,
        theirs: i64,
        ours: i64,
    },
    /// The addresses for the applications after a promotion or a failover.
    BootstrapServers(&'a [String]),
    /// The copies before a failover, with their last known lag.
    FailingOver(&'a [TopicStatus]),
    /// The same topics after it, with the producers whose transactions were aborted.
    FailedOver(&'a [TopicStatus]),
    /// A resync has dropped all records of a topic, or those of a partition from an offset on.
    Dropped {
        topic: &'a str,
        from: Option<(i32, i64)>,
    },
    /// The copies that were deleted, and the promoted topics that have left the mirror.
    Removed {
        deleted: &'a [TopicStatus],
        kept: &'a [TopicStatus],
    },
}

/// Shows the steps of a procedure, and confirms its changes. Each text is one line, and is not escaped.
pub trait Operator {
    /// Shows a result, or a change that needs a confirmation.
    fn show(&mut self, line: &str);

    fn warn(&mut self, line: &str);

    /// Receives the data of a step, which is shown as lines too.
    fn record(&mut self, _result: StepResult<'_>) {}

    /// Shows the state of a wait, which replaces the previous one. `fraction` is the completed part of a copy, from 0 to 1. It
    /// may be called many times a second.
    fn progress(&mut self, text: &str, fraction: Option<f64>);

    /// Confirms the changes that were shown last.
    ///
    /// # Errors
    /// A sentence for the user, if they must not be made.
    fn confirm(&mut self) -> Result<(), String>;

    /// Precedes a change that an interruption undoes. From then on, Ctrl-C only sets [`Operator::is_interrupted`].
    fn catch_interrupts(&mut self) {}

    /// Returns true if the procedure must end at its next wait.
    fn is_interrupted(&mut self) -> bool {
        false
    }
}
