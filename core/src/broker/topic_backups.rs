//! The leader of a topic with `quorate.tiered.backup.enable` keeps its log in one object, and imports that if it has lost the log.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::sync::Semaphore;

use super::{
    bucket::{
        Bucket,
        backups::{BACKOFF, BackupError, Duty, unreadable_partition},
    },
    replication::Replication,
};
use crate::{
    ids::{LeaderEpoch, Offset, PartitionId},
    metadata::{
        Image,
        configs::keys::{QUORATE_TIERED_BACKUP_INTERVAL_MS, topic::QUORATE_TIERED_BACKUP_ENABLE},
        generation,
        tiered::{is_backed_up, ownership::is_drill},
    },
    partition::replica::Replica,
    tiered::{
        backup::PartitionBackup,
        keys,
        store::{StoreErrorKind, Version},
    },
};

#[cfg(test)]
#[path = "topic_backups_test.rs"]
mod tests;

/// Limits the logs in memory.
const CONCURRENT_PARTITIONS_MAX: usize = 2;

const HEAD_BYTES: usize = 64;

/// The backup of one partition during one leader epoch.
struct Uploader<'a> {
    replication: &'a Replication,
    bucket: &'a Arc<Bucket>,
    id: PartitionId,
    epoch: LeaderEpoch,
    duty: Duty,
    uploaded: Option<Uploaded>,
}

/// The last upload of a leader.
struct Uploaded {
    version: Version,
    /// The log start offset, the high watermark and the size of the log before it. Compaction changes only the size.
    log: (Offset, Offset, Option<u64>),
    /// The first bytes of the object, which have its writer and its time.
    head: Bytes,
}

/// Starts a thread with the first such topic, if the node has a bucket.
pub(super) fn spawn(replication: &Arc<Replication>) {
    let Some(bucket) = replication.node.bucket().cloned() else { return };
    let replication = replication.clone();
    replication.node.runtime.tasks.clone().spawn(async move {
        let (node, mut applied) = (replication.node.clone(), replication.node.applied());
        // The image from the disk may have leaderships that have ended long ago.
        let is_needed = |_: &_| node.was_unfenced() && !led(&replication, &node.image()).is_empty();
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            _ = applied.wait_for(is_needed) => {}
        }
        node.runtime.tasks.spawn_thread("topic-backup", async move {
            tokio::select! { biased;
                () = replication.node.runtime.tasks.stopping() => {}
                () = follow_leaderships(&replication, &bucket) => {}
            }
        });
    });
}

fn led(replication: &Replication, image: &Image) -> Vec<(PartitionId, LeaderEpoch)> {
    let topics = image.topics.values().filter(|topic| is_backed_up(image, topic));
    let partitions = topics.flat_map(|topic| {
        (0..).zip(&topic.partitions).map(|(index, one)| (PartitionId { topic: topic.id, index }, one))
    });
    partitions
        .filter(|(_, one)| one.leader == replication.node.id())
        .map(|(id, one)| (id, one.leader_epoch))
        .collect()
}

async fn follow_leaderships(replication: &Replication, bucket: &Arc<Bucket>) {
    let (node, mut applied, permits) =
        (&replication.node, replication.node.applied(), Semaphore::new(CONCURRENT_PARTITIONS_MAX));
    let (mut running, mut ids) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        for (id, epoch) in led(replication, &node.image()).into_iter().filter(|(id, _)| ids.insert(*id)) {
            let duty = Duty::new(bucket, keys::partition_backup(id), node.runtime.clock.now());
            running.push(Uploader { replication, bucket, id, epoch, duty, uploaded: None }.run(&permits));
        }
        tokio::select! { biased;
            Some(id) = running.next() => drop(ids.remove(&id)),
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}

impl Uploader<'_> {
    /// Returns the partition when the leadership or the selection of its topic has ended.
    async fn run(mut self, permits: &Semaphore) -> PartitionId {
        let (node, id, epoch, mut failures) = (&self.replication.node, self.id, self.epoch, 0_u32);
        let has_ended = || {
            let image = node.image();
            image.partition(id).is_none_or(|partition| partition.leader_epoch != epoch)
                || !image.topics.get(&id.topic).is_some_and(|topic| is_backed_up(&image, topic))
        };
        while !has_ended() {
            let (permit, begun, interval) = (
                permits.acquire().await,
                node.runtime.clock.now(),
                node.value(QUORATE_TIERED_BACKUP_INTERVAL_MS),
            );
            let pause = match self.round().await {
                Ok(()) => {
                    self.duty.record_success(Some(begun));
                    failures = 0;
                    interval
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    // A log that is too large is read in vain.
                    let is_lasting = matches!(error, BackupError::Unusable(_))
                        && self.replica().is_ok_and(|(_, is_held)| !is_held);
                    self.duty.record_failure(error);
                    if is_lasting { interval } else { BACKOFF.after(failures) }
                }
            };
            drop(permit);
            let is_due = |_: &_| has_ended() || node.value(QUORATE_TIERED_BACKUP_INTERVAL_MS) < interval;
            let _ = node.runtime.clock.timeout(pause, node.applied().wait_for(is_due)).await;
        }
        id
    }

    /// Also returns whether the leader is held.
    fn replica(&self) -> Result<(Arc<Replica>, bool), BackupError> {
        let replica = self.replication.replica(self.id);
        let is_held = replica.as_ref().and_then(|replica| replica.backup().is_awaited(self.epoch));
        replica
            .zip(is_held)
            .ok_or_else(|| BackupError::Unavailable("the replica does not lead yet".to_owned()))
    }

    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, BackupError> {
        let result = self.replication.node.runtime.tasks.run_blocking(work).await;
        result.unwrap_or_else(|| Err("the node stops".to_owned())).map_err(BackupError::Unavailable)
    }

    async fn round(&mut self) -> Result<(), BackupError> {
        let ((replica, is_held), is_drill) = (self.replica()?, is_drill(&self.replication.node.image()));
        if !is_drill {
            // The last owner may still replace the object.
            self.bucket.check().map_err(BackupError::Unavailable)?;
        }
        if is_held {
            self.import(&replica).await?;
        }
        if is_drill { Ok(()) } else { self.export(replica).await }
    }

    async fn import(&self, replica: &Arc<Replica>) -> Result<(), BackupError> {
        let stored =
            self.duty.read().await?.map(|object| PartitionBackup::from_object(&object.bytes)).transpose();
        let stored = stored
            .map_err(|error| unreadable_partition(self.bucket, &keys::partition_backup(self.id), &error))?;
        let (owned, epoch, PartitionBackup { batches, end, log_start, .. }) =
            (replica.clone(), self.epoch, stored.unwrap_or_default());
        if self.run_blocking(move || owned.backup().import(epoch, (&batches, Offset(log_start)))).await? > 0 {
            tracing::info!(
                "{}-{}: the records below offset {end} are restored from the bucket",
                replica.topic,
                self.id.index
            );
        }
        Ok(())
    }

    async fn export(&mut self, replica: Arc<Replica>) -> Result<(), BackupError> {
        let (node, progress) = (&self.replication.node, replica.progress());
        let size = replica.inspect_log(|log, _| log.size_bytes()).ok();
        let log = (progress.log_start, progress.high_watermark, size);
        if let Some(uploaded) = self.uploaded.as_ref().filter(|uploaded| uploaded.log == log) {
            match self.bucket.get_range(&keys::partition_backup(self.id), 0..uploaded.head.len() as u64).await
            {
                Ok(head) if head == uploaded.head => return Ok(()),
                Err(error) if !matches!(error.kind, StoreErrorKind::NotFound | StoreErrorKind::Invalid) => {
                    return Err(error.into());
                }
                // An operator has deleted it, or another owner has replaced it.
                _ => self.uploaded = None,
            }
        }
        let mut own = PartitionBackup::default();
        (own.losses, own.leader_epoch, own.created_ms) =
            (self.bucket.losses(&node.image()), self.epoch.0, node.runtime.clock.wall_ms());
        let version = match self.uploaded.take() {
            Some(uploaded) => Some(uploaded.version),
            None => self.replaceable_version(&own, &replica).await?,
        };
        let name = format!("{}-{}", replica.topic, self.id.index);
        let encode = move || {
            let Some((batches, end)) = replica.backup().export(PartitionBackup::LOG_BYTES_MAX)? else {
                return Ok(None);
            };
            (own.batches, own.log_start, own.end) = (batches.into(), progress.log_start.0, end.0);
            Ok(Some(own.to_object()))
        };
        let object = self.run_blocking(encode).await?.ok_or_else(|| {
            self.duty.unusable(&format!(
                "{name} exceeds {} MiB. Lower segment.ms, so that it is compacted earlier, or remove {}",
                PartitionBackup::LOG_BYTES_MAX >> 20,
                QUORATE_TIERED_BACKUP_ENABLE.name
            ))
        })?;
        let head = object.iter().take(HEAD_BYTES).copied().collect();
        self.uploaded = Some(Uploaded { version: self.duty.replace(version, object).await?, log, head });
        Ok(())
    }

    /// Returns `None` for a missing object.
    async fn replaceable_version(
        &self,
        own: &PartitionBackup,
        replica: &Arc<Replica>,
    ) -> Result<Option<Version>, BackupError> {
        let (progress, Some(object)) = (replica.progress(), self.duty.read().await?) else { return Ok(None) };
        match PartitionBackup::from_object(&object.bytes) {
            Ok(stored) if (stored.losses, stored.leader_epoch) > (own.losses, own.leader_epoch) => {
                return Err(self.duty.superseded());
            }
            Ok(stored) if progress.high_watermark < progress.log_end.min(Offset(stored.end)) => {
                return Err(BackupError::Unavailable("the followers have yet to copy the log".to_owned()));
            }
            Ok(stored) if stored.losses < generation::losses(&self.replication.node.image()) => {
                let replica = replica.clone();
                if !self.run_blocking(move || replica.backup().is_continued(&stored.batches)).await? {
                    return Err(self.duty.unusable(
                        "it has records from before the restore that the log lacks. Restore onto empty disks again to get them, \
                         or delete the object to give them up",
                    ));
                }
            }
            Ok(_) => {}
            Err(error) => self.duty.may_replace(&error)?,
        }
        Ok(Some(object.version))
    }
}
