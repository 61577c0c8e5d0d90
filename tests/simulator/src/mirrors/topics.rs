//! Topics of a run with a mirror.

use std::time::Duration;

use super::Migration;
use crate::topics::{AGAIN, BRIEF, FAST, LATEST, LEDGER, LOOSE, ORDERS, Topic};

/// Gets further partitions, and DeleteRecords.
pub(crate) const GROWING: Topic = Topic { name: "growing", partitions: 1, configs: &[] };
/// Created after the mirror.
pub(crate) const ADDED: Topic = Topic { name: "added", partitions: 1, configs: &[] };

/// A key of [`EXPIRING`] that is deleted at the beginning of an outage.
pub(crate) const DOOMED_KEY: &str = "doomed";

/// Longer than tombstones of [`EXPIRING`] are retained, and than a leader takes to abort a hanging transaction.
pub(super) const OUTAGE: Duration = Duration::from_secs(12);

/// [`LATEST`] with tombstones that outlast the run and all steps of its clocks.
const LASTING: Topic = Topic {
    configs: &[("cleanup.policy", "compact"), ("segment.ms", "300"), ("min.cleanable.dirty.ratio", "0")],
    ..LATEST
};
/// [`LATEST`] with tombstones that outlast most faults, but not an outage.
pub(crate) const EXPIRING: Topic = Topic {
    configs: &[
        ("cleanup.policy", "compact"),
        ("segment.ms", "300"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "7000"),
    ],
    ..LATEST
};

/// Returns the topics of the idempotent and the transactional producers.
pub(crate) fn of_producers(migration: Migration) -> Vec<Topic> {
    let compacted = if migration == Migration::Outage { EXPIRING } else { LASTING };
    vec![ORDERS, LEDGER, compacted, BRIEF]
}

/// Returns the topics of the producers without ids, except [`ADDED`].
pub(crate) fn of_writers(migration: Migration) -> Vec<Topic> {
    match migration {
        Migration::UncleanElection => vec![GROWING, LOOSE, FAST],
        Migration::RecreatedTopic => vec![GROWING, AGAIN],
        _ => vec![GROWING],
    }
}
