//! Applies the committed entries of the metadata log to the metadata image. It is the only writer of the image on this node.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::StreamExt as _;
use quorate_consensus::{Committed, CompactError, LogId, Snapshot};
use tokio::sync::mpsc;

use super::{
    MetadataLog,
    durable_image::{self, NotWritten},
    image_file,
};
use crate::{
    ids::{Epoch, LogIndex},
    metadata::{ApplyResult, Image, apply, command::request_of, snapshot::Reader},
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

/// Applies entries until the backend or the node stops.
pub(super) async fn run(log: Arc<MetadataLog>, store: mpsc::Sender<ToStore>) {
    let node = &log.node;
    let mut applier = Applier {
        image: node.image_arc(),
        stored: LogIndex(0),
        bytes: 0,
        changes: None,
        topics_changed: false,
        log: log.clone(),
        store,
    };
    log.request_ids.skip_to(applier.image.index);
    loop {
        let mut committed = log.consensus.committed(applier.image.index);
        loop {
            let item = tokio::select! { biased;
                () = node.runtime.tasks.stopping() => return,
                item = committed.next() => item,
                () = applier.write_due() => {
                    applier.write(Reason::Changes);
                    continue;
                }
            };
            let applied = match item {
                Some(Committed::Entry { index, epoch, data }) => applier.apply_entry(index, epoch, &data),
                Some(Committed::Snapshot(snapshot)) => applier.load_snapshot(snapshot).await,
                None => {
                    if let Some(fatal) = log.consensus.status().fatal {
                        applier.write_last().await;
                        node.fail(&fatal);
                    }
                    return;
                }
            };
            match applied {
                Ok(()) if applier.image.index.0.is_multiple_of(TURN_ENTRIES) => {
                    tokio::task::yield_now().await
                }
                Ok(()) => {}
                Err(ApplyError::Fatal(reason)) => return node.fail(&reason),
                Err(ApplyError::Retriable(reason)) => {
                    tracing::warn!(%reason, "metadata snapshot incomplete: requesting it again");
                    break;
                }
            }
        }
        node.runtime.clock.sleep(SNAPSHOT_RETRY_INTERVAL).await;
    }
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

struct Applier {
    log: Arc<MetadataLog>,
    image: Arc<Image>,
    /// The last entry in the snapshot of the last known compaction.
    stored: LogIndex,
    /// Bytes of entries since then.
    bytes: u64,
    /// Times of the first and the last change that is not written.
    changes: Option<(Moment, Moment)>,
    /// Whether topics were created or deleted in these changes.
    topics_changed: bool,
    store: mpsc::Sender<ToStore>,
}

enum ApplyError {
    /// The node cannot follow the log.
    Fatal(String),
    Retriable(String),
}

impl Applier {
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
        let Snapshot { meta, mut chunks } = snapshot;
        if meta.index <= self.image.index {
            return Ok(());
        }
        let mut reader = Reader::new();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| ApplyError::Retriable(error.to_string()))?;
            reader.push(&chunk).map_err(|error| ApplyError::Fatal(error.to_string()))?;
        }
        let image = reader.finish().map_err(|error| ApplyError::Fatal(error.to_string()))?;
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
            return Err(ApplyError::Fatal("the backend has committed an entry without a log id".to_owned()));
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

    /// Writes the image after the backend has failed permanently. If the log is lost, this image is its latest state.
    /// Returns once it is written.
    async fn write_last(&self) {
        let image = ToStore { image: self.image.clone(), reason: Reason::BackendFailed };
        if self.may_store() && self.store.send(image).await.is_ok() {
            self.store.closed().await;
        }
    }

    fn may_store(&self) -> bool {
        !self.log.consensus.status().has_volatile_entries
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
        if self.may_store() && self.store.try_send(ToStore { image: self.image.clone(), reason }).is_ok() {
            self.changes = None;
            self.topics_changed = false;
            if reason == Reason::Compaction {
                self.stored = self.image.index;
                self.bytes = 0;
            }
        } else {
            let now = self.log.node.runtime.clock.now();
            self.changes = self.changes.map(|_| (now, now));
        }
    }
}
