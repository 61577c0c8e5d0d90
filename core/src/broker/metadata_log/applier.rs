//! Applies the committed entries of one generation of the metadata log to the metadata image.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::StreamExt as _;
use quorate_consensus::{Committed, CompactError, ConsensusHandle, LogId, Snapshot};
use tokio::sync::mpsc;

use super::{
    MetadataLog,
    durable_image::{self, NotWritten},
    image_file,
};
use crate::{
    broker::node::NodeContext,
    ids::{Epoch, LogIndex},
    metadata::{
        ApplyResult, Command, Image, apply, command::request_of, generation::Generation, snapshot::Reader,
    },
    runtime::Moment,
};

/// Entries after which a snapshot is written and the log compacted.
const SNAPSHOT_ENTRIES: u64 = 10_000;
/// Bytes of entries after which a snapshot is written and the log compacted.
const SNAPSHOT_BYTES: u64 = 64 << 20;
/// While changes continue, the image is written after this multiple of `timings.image`. That bounds its age at a
/// start without an active controller.
const CONTINUOUS_CHANGES_FACTOR: u32 = 12;
/// After topics were created or deleted, the image is written after `timings.image` divided by this. A node that
/// restarts with a metadata log restored from a backup must not delete the directories of new topics as left over.
const TOPIC_CHANGES_DIVISOR: u32 = 10;
/// Added to that for each topic, because a large image takes longer to write.
const DELAY_PER_TOPIC: Duration = Duration::from_millis(1);
/// Partitions with an unclean election that one log line lists.
const LISTED_PARTITIONS_MAX: usize = 10;
/// Entries after which the other tasks of the thread run: the backend's engine must not miss its heartbeats.
const TURN_ENTRIES: u64 = 64;
/// Pause before an incomplete snapshot is requested again.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_millis(500);
pub(super) const NO_LOG_ID: &str = "the backend has committed an entry without a log id";
const LATER_GENERATION: &str = "the backend has the metadata log of a later generation, and no controller has sent its \
    record: start the other controllers first";

/// The reason why a node reads no further in a log.
pub(super) enum LogEnd {
    /// The metadata continues in this generation.
    Barrier(Arc<Generation>),
    /// The backend has failed permanently, or its log is not usable.
    Failed(String),
    /// The node stops, or has failed.
    Stopped,
}

impl LogEnd {
    /// The reason why the streams of a backend have ended.
    pub(super) fn of(backend: &dyn ConsensusHandle) -> Self {
        backend.status().fatal.map_or(Self::Stopped, Self::Failed)
    }
}

/// Applies the entries after the node's image. Cancel safe.
pub(super) async fn run(log: &MetadataLog, store: &mpsc::Sender<ToStore>) -> LogEnd {
    Applier::new(log, store).run().await
}

/// As [`run`], for an image that is not on the disk yet. A snapshot replaces the copies at the start of the log, but only after
/// the requests that have waited for the new controller.
pub(super) async fn run_after_adoption(log: &MetadataLog, store: &mpsc::Sender<ToStore>) -> LogEnd {
    let (applier, now) = (Applier::new(log, store), log.node.runtime.clock.now());
    let (stored, changes) = (applier.image.index, Some((now, now)));
    Applier { stored, changes, topics_changed: true, next_write: Reason::Compaction, ..applier }.run().await
}

/// Writes the image after the backend has failed permanently. If the log is lost, this image is its latest state.
/// Returns once it is written.
pub(super) async fn write_last(log: &MetadataLog, store: &mpsc::Sender<ToStore>) {
    let image = ToStore { image: log.node.image_arc(), reason: Reason::BackendFailed };
    if may_store(log) && store.send(image).await.is_ok() {
        store.closed().await;
    }
}

pub(super) fn may_store(log: &MetadataLog) -> bool {
    !log.consensus.status().has_volatile_entries
}

/// Decodes a snapshot. Returns `None`, after a pause, if it is incomplete and must be requested again.
pub(super) async fn read_snapshot(
    node: &NodeContext,
    mut snapshot: Snapshot,
) -> Result<Option<Image>, String> {
    let mut reader = Reader::new();
    while let Some(chunk) = snapshot.chunks.next().await {
        match chunk {
            Ok(chunk) => reader.push(&chunk).map_err(|error| error.to_string())?,
            Err(reason) => {
                tracing::warn!(%reason, "metadata snapshot incomplete: requesting it again");
                node.runtime.clock.sleep(SNAPSHOT_RETRY_INTERVAL).await;
                return Ok(None);
            }
        }
    }
    reader.finish().map(Some).map_err(|error| error.to_string())
}

/// Writes the applier's images to the disk, and compacts the metadata log up to them. Runs on a thread of its own,
/// because an fsync blocks.
pub(super) async fn store(log: Arc<MetadataLog>, mut images: mpsc::Receiver<ToStore>) {
    log.node.runtime.tasks.here().spawn(durable_image::write_on_request(log.clone()));
    loop {
        let image = tokio::select! { biased;
            () = log.node.runtime.tasks.stopping() => return,
            image = images.recv() => image,
        };
        let Some(ToStore { image, reason }) = image else { return };
        if reason == Reason::BackendFailed {
            if let Err(error) = log.store_if_missing(&image).await {
                tracing::error!(%error, "the last metadata image was not written");
            }
            return;
        }
        let meta = match durable_image::write(&log, &image).await {
            Ok(meta) => meta,
            Err(NotWritten::DiskFull | NotWritten::OutOfDescriptors) => continue,
            Err(NotWritten::NodeFailed) => return,
        };
        if reason == Reason::Changes {
            continue;
        }
        match log.consensus.compact(image_file::snapshot(image, meta)).await {
            Ok(()) => {}
            // Either another node compacts the shared log, or the next snapshot tries again.
            Err(CompactError::Unavailable(reason)) => {
                tracing::debug!(%reason, "metadata log not compacted now")
            }
            Err(error) => tracing::warn!(%error, "metadata log compaction failed"),
        }
    }
}

/// An image to write to the disk.
pub(super) struct ToStore {
    image: Arc<Image>,
    reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    /// The log has grown, and is compacted afterwards.
    Compaction,
    /// Few changes, which are written after a while.
    Changes,
    /// The backend has failed permanently, and no other image follows.
    BackendFailed,
}

struct Applier<'a> {
    log: &'a MetadataLog,
    image: Arc<Image>,
    /// The last entry in the snapshot of the last known compaction.
    stored: LogIndex,
    /// Bytes of entries since then.
    bytes: u64,
    /// Times of the first and the last change that is not written.
    changes: Option<(Moment, Moment)>,
    /// Whether topics were created or deleted in these changes.
    topics_changed: bool,
    /// The reason of the write that follows these changes.
    next_write: Reason,
    store: &'a mpsc::Sender<ToStore>,
}

enum ApplyError {
    /// The node cannot follow the log.
    Fatal(String),
    IncompleteSnapshot,
}

impl<'a> Applier<'a> {
    fn new(log: &'a MetadataLog, store: &'a mpsc::Sender<ToStore>) -> Self {
        let (image, next_write) = (log.node.image_arc(), Reason::Changes);
        Self {
            log,
            image,
            stored: LogIndex(0),
            bytes: 0,
            changes: None,
            topics_changed: false,
            next_write,
            store,
        }
    }

    async fn run(mut self) -> LogEnd {
        let consensus = &*self.log.consensus;
        let mut committed = consensus.committed(self.image.index);
        loop {
            if let Some(next) = self.image.barrier().cloned() {
                self.write(Reason::Changes);
                return LogEnd::Barrier(Arc::new(next));
            }
            let item = tokio::select! { biased;
                item = committed.next() => item,
                () = self.write_due() => {
                    self.write(self.next_write);
                    continue;
                }
            };
            let applied = match item {
                Some(Committed::Entry { data, .. }) if self.begins_later_generation(&data) => {
                    return LogEnd::Failed(LATER_GENERATION.to_owned());
                }
                Some(Committed::Entry { index, epoch, data }) => self.apply_entry(index, epoch, &data),
                Some(Committed::Snapshot(snapshot)) => self.load_snapshot(snapshot).await,
                None => return LogEnd::of(consensus),
            };
            match applied {
                Ok(()) if self.image.index.0.is_multiple_of(TURN_ENTRIES) => tokio::task::yield_now().await,
                Ok(()) => {}
                Err(ApplyError::IncompleteSnapshot) => committed = consensus.committed(self.image.index),
                Err(ApplyError::Fatal(reason)) => {
                    self.log.node.fail(&reason);
                    return LogEnd::Stopped;
                }
            }
        }
    }

    /// An empty node may find such a log in an external store, and must not bootstrap a cluster in it.
    fn begins_later_generation(&self, data: &[u8]) -> bool {
        self.image.bootstrap.is_none() && matches!(Command::from_entry(data), Ok(Command::Adoption(_)))
    }

    fn apply_entry(&mut self, index: LogIndex, epoch: Epoch, data: &Bytes) -> Result<(), ApplyError> {
        self.init_log_id()?;
        let (image, result) =
            apply(&self.image, index, epoch, data).map_err(|error| ApplyError::Fatal(error.to_string()))?;
        if let ApplyResult::Rejected(rejection) = &result {
            tracing::debug!(%index, %rejection, "command rejected");
        }
        let unclean = image.unclean_elections.saturating_sub(self.image.unclean_elections);
        if unclean > 0 {
            let partitions: Vec<String> =
                image.unclean_since(&self.image).take(LISTED_PARTITIONS_MAX).collect();
            let partitions = partitions.join(", ");
            tracing::warn!(%index, count = unclean, %partitions, "unclean elections: acknowledged records may be lost");
        }
        self.log.apply_results.store(index, &result);
        if let Some(request) = request_of(data) {
            self.log.request_ids.store(request, index, &result);
            super::admin_logging::log(&self.image, &image, data, &result);
        }
        self.publish(image);
        self.bytes += data.len() as u64;
        let now = self.log.node.runtime.clock.now();
        let first = self.changes.map_or(now, |(first, _)| first);
        self.changes = Some((first, now));
        if self.is_compaction_due() {
            self.write(Reason::Compaction);
        }
        Ok(())
    }

    /// Counts from the last compaction, which another process or the leader may have performed.
    fn is_compaction_due(&mut self) -> bool {
        let entries = |since: LogIndex| self.image.index.0.saturating_sub(since.0);
        if entries(self.stored) >= SNAPSHOT_ENTRIES {
            self.stored = self.stored.max(self.log.consensus.status().snapshot);
        }
        entries(self.stored) >= SNAPSHOT_ENTRIES || self.bytes >= SNAPSHOT_BYTES
    }

    async fn load_snapshot(&mut self, snapshot: Snapshot) -> Result<(), ApplyError> {
        self.init_log_id()?;
        let meta = snapshot.meta;
        if meta.index <= self.image.index {
            return Ok(());
        }
        let read = read_snapshot(&self.log.node, snapshot).await;
        let image = read.map_err(ApplyError::Fatal)?.ok_or(ApplyError::IncompleteSnapshot)?;
        let is_same = (image.index, image.epoch, image.chain) == (meta.index, meta.epoch, meta.chain);
        if !is_same || image.log_id != self.image.log_id {
            return Err(ApplyError::Fatal("the metadata snapshot belongs to another log".to_owned()));
        }
        self.log.request_ids.skip_to(image.index);
        self.publish(image);
        self.write(Reason::Compaction);
        Ok(())
    }

    /// Takes the id of a new log from the backend, before the first entry is applied.
    fn init_log_id(&mut self) -> Result<(), ApplyError> {
        if self.image.log_id != LogId::default() {
            return Ok(());
        }
        let Some(log_id) = self.log.consensus.status().log_id else {
            return Err(ApplyError::Fatal(NO_LOG_ID.to_owned()));
        };
        let expected = self.log.run.previous.log_id();
        if let Some(records) = expected.filter(|expected| *expected != log_id) {
            return Err(ApplyError::Fatal(format!(
                "the metadata belongs to cluster {log_id}, the log directories of this node belong to {records}: configure the \
                 controllers of the node's own cluster; the log directories are unchanged"
            )));
        }
        self.image = Arc::new(Image::new(log_id));
        Ok(())
    }

    fn publish(&mut self, image: Image) {
        self.topics_changed |=
            !self.image.names.ptr_eq(&image.names) || !self.image.reassignments.ptr_eq(&image.reassignments);
        self.image = Arc::new(image);
        self.log.node.publish(self.image.clone());
    }

    /// Waits until the changes are due to be written although a compaction is not.
    async fn write_due(&self) {
        let Some((first, last)) = self.changes else { return std::future::pending().await };
        let now = self.log.node.runtime.clock.now();
        let delay = self.log.node.config.timings.image;
        let usual = last.plus(delay).min(first.plus(delay * CONTINUOUS_CHANGES_FACTOR));
        let topics = u32::try_from(self.image.topics.len()).unwrap_or(u32::MAX);
        let sooner = first.plus(delay / TOPIC_CHANGES_DIVISOR + DELAY_PER_TOPIC * topics).min(usual);
        let left = if self.topics_changed { sooner } else { usual }.since(now);
        self.log.node.runtime.clock.sleep(left).await;
    }

    /// Passes the image to [`store`]. If that is still writing the last one, the next entry or [`Applier::write_due`]
    /// tries again.
    fn write(&mut self, reason: Reason) {
        if may_store(self.log) && self.store.try_send(ToStore { image: self.image.clone(), reason }).is_ok() {
            self.changes = None;
            self.topics_changed = false;
            if reason == Reason::Compaction {
                self.stored = self.image.index;
                self.bytes = 0;
                self.next_write = Reason::Changes;
            }
        } else {
            let now = self.log.node.runtime.clock.now();
            self.changes = self.changes.map(|_| (now, now));
        }
    }
}
