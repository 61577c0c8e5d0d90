//! A partition of a mirror that this broker leads, and its progress.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

use crate::{
    ids::{LeaderEpoch, Offset, PartitionId, TopicId},
    metadata::mirror::HaltReason,
    partition::mirror::{catch_up::CatchUp, location::SourceLeader},
    runtime::Moment,
};

/// Another one takes its place when the [`Leadership`] changes.
pub(super) struct LedPartition {
    pub(super) id: PartitionId,
    pub(super) topic: Arc<str>,
    pub(super) leadership: Leadership,
    /// The wall time at which it began.
    pub(super) since_ms: i64,
    pub(super) status: Mutex<Status>,
    is_ended: AtomicBool,
}

/// The state of the partition in the image.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) epoch: LeaderEpoch,
    pub(super) source_id: Option<TopicId>,
    /// A time at which the log was empty.
    pub(super) created_ms: Option<i64>,
    /// Otherwise, the time at which the topic began to follow the source.
    pub(super) followed_ms: Option<i64>,
    /// The topic is mirroring, and the partition is neither recovering nor halted for another reason than tombstones.
    pub(super) fetches: bool,
    /// The image has the halt [`HaltReason::MissedTombstones`], and takes no other.
    pub(super) may_lack_tombstones: bool,
}

/// The last fetch of a session that has succeeded. It counts for the partitions that its response omits.
#[derive(Clone, Copy, Default)]
pub(super) struct Contact {
    pub(super) requested_at: Moment,
    pub(super) responded_at: Moment,
}

#[derive(Default)]
pub(super) struct Status {
    pub(super) log_end: Offset,
    /// The timestamp of the last batch.
    pub(super) timestamp_ms: Option<i64>,
    pub(super) source_end: Option<Offset>,
    /// The source's log start offset in its first response.
    pub(super) first_source_start: Option<Offset>,
    /// This and `catch_up` need [`Status::settle`].
    pub(super) responded_at: Option<Moment>,
    pub(super) catch_up: CatchUp,
    /// The leader whose link has the partition.
    pub(super) leader: Option<SourceLeader>,
    /// Set from the first response after a verification to the next error.
    pub(super) session: Option<Arc<Mutex<Contact>>>,
    pub(super) error: Option<FetchError>,
    /// The number of errors since the last progress.
    pub(super) failures: u32,
    /// A halt that all brokers of the source have confirmed since this time.
    pub(super) suspicion: Option<(HaltReason, Moment)>,
    /// The log end at which the source has sent an invalid batch.
    pub(super) faulty_offset: Option<Offset>,
    /// Decided by the first verification, and false from the first response on.
    pub(super) is_first_start: Option<bool>,
    pub(super) may_be_oversized: bool,
}

/// An error after which the partition is looked up again.
#[derive(Clone)]
pub(super) enum FetchError {
    /// It concerns a connection or a whole request.
    Source(Arc<str>),
    Partition(String),
}

impl LedPartition {
    /// Keeps the progress of `previous`.
    pub(super) fn new(
        (id, topic): (PartitionId, Arc<str>),
        leadership: Leadership,
        since_ms: i64,
        previous: Option<&Self>,
    ) -> Arc<Self> {
        let status = previous.map(|previous| {
            let mut status = previous.status.lock();
            let Status { log_end, source_end, responded_at, catch_up, .. } = *status.settle();
            Status { log_end, source_end, responded_at, catch_up, ..Status::default() }
        });
        let (status, is_ended) = (Mutex::new(status.unwrap_or_default()), AtomicBool::new(false));
        Arc::new(Self { id, topic, leadership, since_ms, status, is_ended })
    }

    pub(super) fn end(&self) {
        self.is_ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_ended(&self) -> bool {
        self.is_ended.load(Ordering::Relaxed)
    }
}

impl Status {
    /// Accounts for the responses of the session since the last call.
    pub(super) fn settle(&mut self) -> &mut Self {
        if let Some((session, source_end)) = self.session.as_ref().zip(self.source_end) {
            let contact = *session.lock();
            self.responded_at = Some(contact.responded_at);
            self.catch_up.observe(self.log_end, source_end, contact.requested_at);
        }
        self
    }

    pub(super) fn succeed(&mut self) {
        (self.failures, self.error, self.suspicion) = (0, None, None);
    }

    /// Takes the partition from its link.
    pub(super) fn fail(&mut self, error: FetchError) {
        self.settle();
        (self.leader, self.session, self.error) = (None, None, Some(error));
        self.failures = self.failures.saturating_add(1);
    }
}
