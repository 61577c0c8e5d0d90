//! Reads and replaces the objects below `backup/`, and tracks the age of those that this node writes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use thiserror::Error;
use uuid::Uuid;

use super::Bucket;
use crate::{
    metadata::{
        Image,
        configs::{items, keys::QUORATE_TIERED_DRILL_IMPORTS},
        generation,
        internal_topics::CONSUMER_OFFSETS,
    },
    runtime::{Backoff, Moment},
    tiered::{
        backup::{BYTES_MAX, OffsetsBackup},
        envelope::FormatError,
        keys,
        store::{Condition, Depth, Object, StoreError, StoreErrorKind, Version},
    },
};

/// The pauses between the attempts of a backup or an import.
pub(in crate::broker) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(4));

/// The backups that a node writes. An age is the time for which a backup may have lacked changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupStatus {
    /// `None` unless the node is the active controller.
    pub metadata_age: Option<Duration>,
    /// The largest age among the node's group coordinators; `None` if it has none.
    pub offsets_age: Option<Duration>,
    /// The same for the partitions with `quorate.tiered.backup.enable` that the node leads.
    pub topics_age: Option<Duration>,
    /// The reason why a backup needs the operator. A problem of the whole bucket is not repeated here.
    pub problem: Option<String>,
}

/// A backup was not read or written.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum BackupError {
    /// A retry may succeed. The bucket and the coordinators report their own outages.
    #[error("{0}")]
    Unavailable(String),
    /// The message has the remedy.
    #[error("{0}")]
    Unusable(String),
}

/// The state of each [`Duty`], by its key.
#[derive(Default)]
pub(super) struct Duties(Mutex<BTreeMap<String, DutyState>>);

struct DutyState {
    /// `None` while the object has all changes.
    outdated_since: Option<Moment>,
    problem: Option<String>,
}

/// An object that this node keeps current, until this is dropped.
pub(in crate::broker) struct Duty {
    bucket: Arc<Bucket>,
    key: String,
}

impl From<StoreError> for BackupError {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error.message)
    }
}

impl Duty {
    pub(in crate::broker) fn new(bucket: &Arc<Bucket>, key: String, now: Moment) -> Self {
        bucket.duties.0.lock().insert(key.clone(), DutyState { outdated_since: Some(now), problem: None });
        Self { bucket: bucket.clone(), key }
    }

    /// Returns `None` for a missing object.
    pub(in crate::broker) async fn read(&self) -> Result<Option<Object>, BackupError> {
        if !self.bucket.is_readable() {
            self.bucket.check().map_err(BackupError::Unavailable)?;
        }
        Ok(find(&self.bucket, &self.key).await?)
    }

    /// Writes the object if it still has the version that was read. After an error it must be read again.
    pub(in crate::broker) async fn replace(
        &self,
        read: Option<Version>,
        bytes: Bytes,
    ) -> Result<Version, BackupError> {
        self.bucket.check().map_err(BackupError::Unavailable)?;
        if bytes.len() as u64 > BYTES_MAX {
            return Err(self.unusable(&format!("it would exceed {} MiB", BYTES_MAX >> 20)));
        }
        Ok(self.bucket.put(&self.key, bytes, read.map_or(Condition::Absent, Condition::Matches)).await?)
    }

    /// Decides about an object that cannot be decoded. A damaged one is replaced, because the cluster has its content.
    pub(in crate::broker) fn may_replace(&self, error: &FormatError) -> Result<(), BackupError> {
        if let FormatError::NewerRelease(_) = error {
            return Err(self.unusable(&format!("{error}: upgrade this node, or delete the object")));
        }
        tracing::warn!("{} in {} is replaced, because {error}", self.key, self.bucket.location());
        Ok(())
    }

    /// The error for an object of a later writer.
    pub(in crate::broker) fn superseded(&self) -> BackupError {
        self.unusable("a successor of this node has written it. If this lasts, delete the object")
    }

    pub(in crate::broker) fn unusable(&self, reason: &str) -> BackupError {
        BackupError::Unusable(format!("{} in {} is not replaced: {reason}", self.key, self.bucket.location()))
    }

    /// Records the time from which the object may lack changes; `None` if it has all.
    pub(in crate::broker) fn record_success(&self, outdated_since: Option<Moment>) {
        self.record(outdated_since, None);
    }

    /// As [`Self::record_success`], for an object that needs the operator nevertheless.
    pub(in crate::broker) fn record(&self, outdated_since: Option<Moment>, problem: Option<String>) {
        let state = DutyState { outdated_since, problem: problem.clone() };
        let before = self.bucket.duties.0.lock().insert(self.key.clone(), state);
        if let Some(problem) = problem.filter(|_| before.is_none_or(|before| before.problem.is_none())) {
            tracing::warn!("{problem}");
        }
    }

    /// Logs an error, unless it repeats the last one.
    pub(in crate::broker) fn record_failure(&self, error: BackupError) {
        let BackupError::Unusable(problem) = error else {
            return tracing::debug!("{} is not uploaded yet: {error}", self.key);
        };
        let mut duties = self.bucket.duties.0.lock();
        let known = duties.get_mut(&self.key).and_then(|state| state.problem.replace(problem.clone()));
        drop(duties);
        if known.as_ref() != Some(&problem) {
            tracing::warn!("{problem}");
        }
    }
}

impl Drop for Duty {
    fn drop(&mut self) {
        self.bucket.duties.0.lock().remove(&self.key);
    }
}

impl Bucket {
    /// The losses by which this cluster's backups supersede those of every earlier owner.
    pub(in crate::broker) fn losses(&self, image: &Image) -> u64 {
        generation::losses(image).max(self.ownership().losses)
    }

    pub(in crate::broker) fn backup_status(&self, now: Moment) -> BackupStatus {
        let mut status = BackupStatus::default();
        for (key, state) in &*self.duties.0.lock() {
            let age = match key.as_str() {
                keys::METADATA_BACKUP => &mut status.metadata_age,
                key if key.starts_with(keys::TOPIC_BACKUPS) => &mut status.topics_age,
                _ => &mut status.offsets_age,
            };
            *age = (*age).max(Some(now.since(state.outdated_since.unwrap_or(now))));
            status.problem = status.problem.or_else(|| state.problem.clone());
        }
        status
    }
}

/// Returns `None` for a missing object.
pub(in crate::broker) async fn find(bucket: &Bucket, key: &str) -> Result<Option<Object>, StoreError> {
    match bucket.get(key, BYTES_MAX).await {
        Err(error) if error.kind == StoreErrorKind::NotFound => Ok(None),
        object => object.map(Some),
    }
}

/// Returns the shards that may have an object. An image may be from before the creation of `__consumer_offsets`.
pub(in crate::broker) async fn shards(bucket: &Bucket, image: &Image) -> Result<Vec<i32>, StoreError> {
    if let Some(topic) = image.topic(CONSUMER_OFFSETS) {
        return Ok((0..).take(topic.partitions.len()).collect());
    }
    let listed = bucket.list_all(keys::OFFSETS_BACKUPS, Depth::Children).await?.keys;
    Ok(listed.iter().filter_map(|key| key.strip_prefix(keys::OFFSETS_BACKUPS)?.parse().ok()).collect())
}

/// Returns `None` if the shard has no object.
pub(in crate::broker) async fn load_offsets(
    bucket: &Bucket,
    shard: i32,
) -> Result<Option<OffsetsBackup>, BackupError> {
    let object = find(bucket, &keys::offsets_backup(shard)).await?;
    let decoded = object.map(|object| OffsetsBackup::decode(&object.bytes)).transpose();
    decoded.map_err(|error| unreadable_offsets(bucket, shard, &error))
}

/// Returns the objects of all shards.
pub(in crate::broker) async fn load_all_offsets(
    bucket: &Bucket,
    image: &Image,
) -> Result<BTreeMap<i32, OffsetsBackup>, BackupError> {
    let shards = shards(bucket, image).await?;
    let loads: Vec<_> = shards.iter().map(|shard| load_offsets(bucket, *shard)).collect();
    let loaded = shards.iter().copied().zip(try_join_all(loads).await?);
    Ok(loaded.filter_map(|(shard, backup)| Some((shard, backup?))).collect())
}

/// The item of `quorate.tiered.drill.imports` for a shard that has imported the offsets of a restore.
pub(in crate::broker) fn import_item(restore: Uuid, shard: i32) -> String {
    format!("{:08x}:{shard}", restore.as_fields().0)
}

pub(in crate::broker) fn is_imported_in_drill(image: &Image, restore: Uuid, shard: i32) -> bool {
    let imports = image.cluster_configs.get(QUORATE_TIERED_DRILL_IMPORTS.name);
    imports.is_some_and(|imports| items(imports).contains(&&*import_item(restore, shard)))
}

/// The error for offsets that a restore needs.
pub(in crate::broker) fn unreadable_offsets(bucket: &Bucket, shard: i32, error: &FormatError) -> BackupError {
    BackupError::Unusable(format!(
        "{} in {} cannot be read: {error}. Put an intact version back, or delete it to restore without the offsets of the groups \
         in {CONSUMER_OFFSETS}-{shard}",
        keys::offsets_backup(shard),
        bucket.location()
    ))
}

/// The error for the backup of a partition that a restore needs.
pub(in crate::broker) fn unreadable_partition(
    bucket: &Bucket,
    key: &str,
    error: &FormatError,
) -> BackupError {
    BackupError::Unusable(format!(
        "{key} in {} cannot be read: {error}. Put an intact version back, or delete it to continue without its records",
        bucket.location()
    ))
}
