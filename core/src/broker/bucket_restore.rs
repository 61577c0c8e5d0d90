//! Reads from a bucket what the restore of a whole cluster needs. It loads no segment, and writes nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::{
    bucket::{
        Bucket,
        backups::{self, BackupError},
        load::{LoadError, load_head},
    },
    metadata_log::commands::CommandError,
};
use crate::{
    ids::{LeaderEpoch, NodeId, Offset, PartitionId, base64_id},
    metadata::{
        Image,
        backup::{self, Backup},
        configs::keys::QUORATE_TIERED_URL,
        generation::Generation,
        recovery::NewLog,
        tiered::cluster_restore::{self, Found},
    },
    tiered::{
        backup::{MetadataBackup, OffsetsBackup},
        keys,
        manifest::Revision,
        marker::{self, ClusterMarker},
        store::{Depth, StoreError},
    },
};

/// Limits the manifests in memory. The bucket limits the requests in flight.
const CONCURRENT_READS_MAX: usize = 64;

/// The state of a cluster in its bucket.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BucketBackup {
    /// The image, with the time of its upload.
    pub metadata: Backup,
    /// The number of SCRAM users, delegation tokens and secret configs that the image lacks.
    pub omitted_credentials: u64,
    /// The partitions of the tiered topics, as far as they have a manifest.
    pub partitions: BTreeMap<PartitionId, UploadedLog>,
    /// The offsets of groups, by shard.
    pub offsets: BTreeMap<i32, OffsetsBackup>,
    /// The prefixes of topics and partitions that the image lacks, each with the name of its topic if a manifest has it.
    pub unknown: BTreeMap<String, Option<String>>,
    /// The losses and the index of the object `backup/metadata`, which may be later than `metadata`.
    position: (u64, u64),
}

/// The head of a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UploadedLog {
    /// The tiered end offset.
    pub end: Offset,
    /// The time of the last uploaded record, in ms since the Unix epoch; `None` without segments.
    pub newest_ms: Option<i64>,
    revision: Revision,
}

impl BucketBackup {
    /// Reads the backups and the heads of all manifests. The image of `file` replaces that in the bucket.
    ///
    /// # Errors
    /// If the bucket is unavailable or not that of the image, or an object is damaged.
    pub async fn read(bucket: &Bucket, file: Option<Backup>) -> Result<Self, CommandError> {
        let object = backups::find(bucket, keys::METADATA_BACKUP)
            .await
            .map_err(|error| unavailable(bucket, &error))?;
        let stored = object.map(|object| MetadataBackup::decode(&object.bytes));
        let head = stored.clone().and_then(Result::ok).unwrap_or_default();
        let (metadata, omitted_credentials) = match (file, stored) {
            (Some(file), _) => (file, 0),
            (None, None) => return Err(no_backup(bucket)),
            (None, Some(Err(error))) => return Err(unreadable_metadata(bucket, &error)),
            (None, Some(Ok(_))) => {
                let decoded =
                    backup::decode(&head.file).map_err(|error| unreadable_metadata(bucket, &error))?;
                (decoded, head.omitted_credentials)
            }
        };
        let image = &metadata.image;
        check_claim(bucket, image).await?;
        let offsets = backups::load_all_offsets(bucket, image).await.map_err(|error| match error {
            BackupError::Unavailable(error) => unavailable(bucket, &error),
            BackupError::Unusable(message) => CommandError::Refused(message),
        })?;
        let partitions = read_manifests(bucket, image).await?;
        let unknown = find_unknown(bucket, image).await.map_err(|error| unavailable(bucket, &error))?;
        Ok(Self {
            metadata,
            omitted_credentials,
            partitions,
            offsets,
            unknown,
            position: (head.losses, head.index),
        })
    }

    /// Returns the generation that continues the backup, and its origin. `number` replaces the default.
    ///
    /// # Errors
    /// If the cluster may have used `number`.
    pub fn plan(
        &self,
        log: NewLog,
        absent: BTreeSet<NodeId>,
        number: Option<u64>,
    ) -> Result<(Generation, Arc<Image>), CommandError> {
        let (image, mut found) = (&self.metadata.image, Found::default());
        let head = |log: &UploadedLog| -> (Offset, LeaderEpoch) { (log.end, log.revision.leader_epoch) };
        found.manifests = self.partitions.iter().map(|(id, log)| (*id, head(log))).collect();
        found.losses = self.offsets.values().map(|shard| shard.writer.losses).fold(self.position.0, u64::max);
        let restores = image.tiered.restores.values().map(|restore| restore.id);
        found.imported =
            restores.filter(|id| self.offsets.values().all(|shard| shard.restores.contains(id))).collect();
        let lowest = found.lowest_generation(image);
        if let Some(number) = number.filter(|number| *number < lowest) {
            return Err(CommandError::Refused(format!(
                "the bucket has leader epochs or backups that generation {number} would not exceed: use --generation {lowest} or \
                 a higher one, or leave the option out"
            )));
        }
        Ok(cluster_restore::plan(image, &found, log, absent, number)?)
    }

    /// Returns the key of an object that was written since `earlier` was read.
    #[must_use]
    pub fn changed_since(&self, earlier: &Self) -> Option<String> {
        if self.position != earlier.position {
            return Some(keys::METADATA_BACKUP.to_owned());
        }
        let shard = self.offsets.iter().find(|(shard, now)| earlier.offsets.get(*shard) != Some(*now));
        let partition = self.partitions.iter().find(|(id, now)| earlier.partitions.get(*id) != Some(*now));
        let manifest =
            |id: PartitionId| Some(keys::manifest(id, self.metadata.image.tiered.epoch(id.topic)?));
        shard.map(|(shard, _)| keys::offsets_backup(*shard)).or_else(|| manifest(*partition?.0))
    }
}

/// The restored nodes would not use a bucket with another claim.
async fn check_claim(bucket: &Bucket, image: &Image) -> Result<(), CommandError> {
    let (location, cluster) = (bucket.location(), image.bootstrap.map(|one| one.cluster).unwrap_or_default());
    let object = backups::find(bucket, keys::CLUSTER).await.map_err(|error| unavailable(bucket, &error))?;
    let expected = image.tiered.bucket.map(|claim| ClusterMarker::new(cluster, claim.id));
    let fault = match object.map(|object| marker::decode(&object.bytes)) {
        Some(Ok(found)) if Some(found) == expected => return Ok(()),
        Some(Ok(found)) => {
            return Err(CommandError::Refused(format!(
                "{location} is claimed by cluster {}, and the backup, of cluster {}, lacks that claim: use a later backup of \
                 that cluster, or correct {}",
                base64_id(found.cluster),
                base64_id(cluster),
                QUORATE_TIERED_URL.name
            )));
        }
        Some(Err(error)) => error.to_string(),
        None => "the object is missing".to_owned(),
    };
    Err(CommandError::Refused(format!(
        "{} in {location} cannot be read: {fault}. Copy one of the objects below probes/ to that key",
        keys::CLUSTER
    )))
}

async fn read_manifests(
    bucket: &Bucket,
    image: &Image,
) -> Result<BTreeMap<PartitionId, UploadedLog>, CommandError> {
    let mut reads = Vec::new();
    for (topic, tiered_epoch) in image.tiered.enabled() {
        let count = image.topics.get(&topic).map_or(0, |topic| topic.partitions.len());
        reads.extend(
            (0..)
                .take(count)
                .map(|index| read_manifest(bucket, image, PartitionId { topic, index }, tiered_epoch)),
        );
    }
    let logs: Vec<_> = stream::iter(reads).buffer_unordered(CONCURRENT_READS_MAX).try_collect().await?;
    Ok(logs.into_iter().flatten().collect())
}

async fn read_manifest(
    bucket: &Bucket,
    image: &Image,
    id: PartitionId,
    tiered_epoch: u32,
) -> Result<Option<(PartitionId, UploadedLog)>, CommandError> {
    let manifest = load_head(bucket, id, tiered_epoch).await.map_err(|error| match error {
        LoadError::Store(error) => unavailable(bucket, &error),
        error => CommandError::Refused(format!(
            "{error}. Put an intact version back into {}, or move all objects below {} away to restore {}-{} empty",
            bucket.location(),
            keys::partition_prefix(id, tiered_epoch),
            image.topics.get(&id.topic).map_or("", |topic| &*topic.name),
            id.index
        )),
    })?;
    Ok(manifest.map(|head| {
        (id, UploadedLog { end: head.end(), newest_ms: head.newest_ms(), revision: head.revision() })
    }))
}

async fn find_unknown(
    bucket: &Bucket,
    image: &Image,
) -> Result<BTreeMap<String, Option<String>>, StoreError> {
    let topics = bucket.list_all(keys::TOPICS, Depth::Children).await?.prefixes;
    let searches = Vec::from_iter(topics.iter().map(|topic| find_unknown_below(bucket, image, topic)));
    let found: Vec<_> = stream::iter(searches).buffer_unordered(CONCURRENT_READS_MAX).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

async fn find_unknown_below(
    bucket: &Bucket,
    image: &Image,
    topic_prefix: &str,
) -> Result<Vec<(String, Option<String>)>, StoreError> {
    let mut unknown = Vec::new();
    for prefix in bucket.list_all(topic_prefix, Depth::Children).await?.prefixes {
        let Some((topic, epoch)) = keys::parse_topic_prefix(&prefix) else { continue };
        if !image.tiered.has_prefix(topic, epoch) {
            // The name is only a hint, so a damaged manifest is no error here.
            let head = load_head(bucket, PartitionId { topic, index: 0 }, epoch).await.ok().flatten();
            unknown.push((prefix, head.map(|head| head.topic_name().to_owned())));
        } else if let Some(known) =
            image.topics.get(&topic).filter(|_| image.tiered.epoch(topic) == Some(epoch))
        {
            let index = |child: &str| child.strip_prefix(&prefix)?.trim_end_matches('/').parse().ok();
            let children = bucket.list_all(&prefix, Depth::Children).await?.prefixes.into_iter();
            let added =
                children.filter(|child| index(child).is_some_and(|index| known.partition(index).is_none()));
            unknown.extend(added.map(|child| (child, Some(known.name.to_string()))));
        }
    }
    Ok(unknown)
}

fn unavailable(bucket: &Bucket, error: &dyn std::fmt::Display) -> CommandError {
    CommandError::Unavailable(format!("{} cannot be read: {error}", bucket.location()))
}

fn no_backup(bucket: &Bucket) -> CommandError {
    CommandError::Refused(format!(
        "{} has no object {}: set {} to the bucket and prefix of the lost cluster",
        bucket.location(),
        keys::METADATA_BACKUP,
        QUORATE_TIERED_URL.name
    ))
}

fn unreadable_metadata(bucket: &Bucket, error: &dyn std::fmt::Display) -> CommandError {
    CommandError::Refused(format!(
        "{} in {} cannot be read: {error}. Put an intact version back, or take the metadata from a file: 'quorate consensus \
         restore --from-bucket BACKUP FILE'",
        keys::METADATA_BACKUP,
        bucket.location()
    ))
}
