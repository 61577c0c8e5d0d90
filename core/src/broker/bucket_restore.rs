//! Reads from a bucket what the restore of a whole cluster needs, and repairs its manifests.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::{
    bucket::{
        Bucket,
        backups::{self, BackupError},
        inspection::{Inspection, Purpose},
        load::load_head,
    },
    lost_configs,
    metadata_log::commands::CommandError,
};
use crate::{
    ids::{LeaderEpoch, NodeId, Offset, PartitionId, base64_id},
    metadata::{
        Image,
        backup::{self, Backup},
        configs::keys::{QUORATE_TIERED_DRILL, QUORATE_TIERED_URL},
        generation::Generation,
        image::BrokerRegistration,
        recovery::NewLog,
        tiered::{
            cluster_restore::{self, Found},
            is_backed_up,
        },
    },
    runtime::Runtime,
    tiered::{
        backup::{MetadataBackup, OffsetsBackup, PartitionBackup},
        keys,
        manifest::Owner,
        marker::{self, ClusterMarker},
        ownership::Challenge,
        store::{Depth, StoreError},
    },
};

/// Limits the manifests in memory. The bucket limits the requests in flight.
const CONCURRENT_READS_MAX: usize = 64;

/// The same for backups of partitions.
const CONCURRENT_BACKUPS_MAX: usize = 4;

/// The state of a cluster in its bucket.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BucketBackup {
    /// The image, with the time of its upload.
    pub metadata: Backup,
    /// The number of SCRAM users, delegation tokens and secret configs that the image lacks.
    pub omitted_credentials: u64,
    /// The partitions that have a manifest, segments or a backup.
    pub partitions: BTreeMap<PartitionId, UploadedLog>,
    /// The partitions of the tiered topics.
    pub inspections: Vec<Inspection>,
    /// The offsets of groups, by shard.
    pub offsets: BTreeMap<i32, OffsetsBackup>,
    /// The prefixes of topics and partitions that the image lacks, each with the name of its topic if a manifest has it.
    pub unknown: BTreeMap<String, Option<String>>,
    /// The losses and the index of the object `backup/metadata`, which may be later than `metadata`.
    position: (u64, u64),
    /// Those of the object `owner`.
    owner_losses: u64,
}

/// The head of a manifest, or of the backup of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UploadedLog {
    /// The tiered end offset.
    pub end: Offset,
    /// The time of the last uploaded record, in ms since the Unix epoch; `None` without segments.
    pub newest_ms: Option<i64>,
    leader_epoch: LeaderEpoch,
}

impl BucketBackup {
    /// Reads the backups, and compares all manifests with their segments. The image of `file` replaces that in the bucket.
    ///
    /// # Errors
    /// If the bucket is unavailable or not that of the image, or an object is damaged.
    pub async fn read(bucket: &Bucket, file: Option<Backup>) -> Result<Self, CommandError> {
        let mut backup = Self::read_backups(bucket, file).await?;
        let Backup { image, created_ms, .. } = &backup.metadata;
        backup.inspections = inspect(bucket, image, Purpose::Restore, *created_ms).await?;
        for found in backup.inspections.iter().filter(|found| found.version.is_some() || found.needs_repair())
        {
            let Inspection { newest_ms, leader_epoch, .. } = *found;
            backup.partitions.insert(
                found.owner.partition,
                UploadedLog { end: found.offsets.end, newest_ms, leader_epoch },
            );
        }
        Ok(backup)
    }

    /// As [`BucketBackup::read`], without the tiered partitions.
    ///
    /// # Errors
    /// The same.
    pub async fn read_backups(bucket: &Bucket, file: Option<Backup>) -> Result<Self, CommandError> {
        let object = backups::find(bucket, keys::METADATA_BACKUP)
            .await
            .map_err(|error| unavailable(bucket, &error))?;
        let stored = object.map(|object| MetadataBackup::decode(&object.bytes));
        let head = stored.clone().and_then(Result::ok).unwrap_or_default();
        let (metadata, omitted_credentials) = match (file, stored) {
            (Some(mut file), _) => {
                let repeated =
                    lost_configs::repeat(bucket, Arc::make_mut(&mut file.image), file.created_ms).await;
                repeated.map_err(|error| unavailable(bucket, &error))?;
                (file, 0)
            }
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
        let partitions = read_partition_backups(bucket, image).await?.into_iter().collect();
        let owner = bucket.read_owner().await.map_err(|error| unavailable(bucket, &error))?;
        let unknown = find_unknown(bucket, image).await.map_err(|error| unavailable(bucket, &error))?;
        Ok(Self {
            metadata,
            omitted_credentials,
            partitions,
            inspections: Vec::new(),
            offsets,
            unknown,
            position: (head.losses, head.index),
            owner_losses: owner.and_then(|owner| owner.content.ok()).map_or(0, |owner| owner.losses),
        })
    }

    /// Returns the partitions of the selected compacted topics that have no backup. A leader also writes one for an empty log.
    pub fn missing_backups(&self) -> impl Iterator<Item = PartitionId> {
        backed_up(&self.metadata.image).filter(|id| !self.partitions.contains_key(id))
    }

    /// Makes the restored cluster a drill, which neither writes to the bucket nor connects to the brokers in the backup.
    pub fn make_drill(&mut self) {
        let image = Arc::make_mut(&mut self.metadata.image);
        Arc::make_mut(&mut image.cluster_configs)
            .insert(QUORATE_TIERED_DRILL.name.to_owned(), true.to_string());
        let unreachable = |broker: &BrokerRegistration| BrokerRegistration {
            endpoints: Default::default(),
            ..broker.clone()
        };
        image.brokers =
            image.brokers.iter().map(|(node, broker)| (*node, Arc::new(unreachable(broker)))).collect();
        image.controller = None;
    }

    /// Replaces the manifests that differ from their segments.
    ///
    /// # Errors
    /// If the bucket cannot be written, or a manifest has changed.
    pub async fn repair(&self, bucket: &Bucket, runtime: &Runtime) -> Result<(), CommandError> {
        let repairs = Vec::from_iter(self.inspections.iter().map(|found| found.repair(bucket, runtime)));
        let repaired: Result<(), _> =
            stream::iter(repairs).buffer_unordered(CONCURRENT_READS_MAX).try_collect().await;
        repaired.map_err(|error| {
            CommandError::Unavailable(format!("a manifest is not repaired: {error}. Repeat this command"))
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
        let head = |log: &UploadedLog| -> (Offset, LeaderEpoch) { (log.end, log.leader_epoch) };
        found.manifests = self.partitions.iter().map(|(id, log)| (*id, head(log))).collect();
        found.losses = self
            .offsets
            .values()
            .map(|shard| shard.writer.losses)
            .fold(self.position.0.max(self.owner_losses), u64::max);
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
        let mut manifests = self.inspections.iter().zip(&earlier.inspections);
        let owner = manifests.find(|(now, earlier)| now.version != earlier.version).map(|(now, _)| now.owner);
        let manifest = owner.map(|owner| keys::manifest(owner.partition, owner.tiered_epoch));
        shard.map(|(shard, _)| keys::offsets_backup(*shard)).or(manifest)
    }
}

/// Challenges the owner of a bucket, and waits for its timeout.
///
/// # Errors
/// If the owner answers, or the bucket is unavailable.
pub async fn check_owner_has_stopped(bucket: &Bucket, runtime: &Runtime) -> Result<(), CommandError> {
    let is_running = async {
        let Some(stored) = bucket.read_owner().await? else { return Ok(false) };
        bucket.challenge(Challenge::default(), runtime).await?;
        bucket.is_answered(&stored, Duration::ZERO, runtime).await
    };
    match is_running.await {
        Ok(false) => Ok(()),
        Ok(true) => Err(CommandError::Refused(format!(
            "the cluster that owns {} is running. Stop all its nodes, or add --drill to rehearse the restore beside it",
            bucket.location()
        ))),
        Err(error) => Err(CommandError::Unavailable(format!(
            "the owner of {} is not known to be stopped: {error}",
            bucket.location()
        ))),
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

/// Inspects the partitions of the tiered topics of an image, in their order.
///
/// # Errors
/// If the bucket is unavailable.
pub async fn inspect(
    bucket: &Bucket,
    image: &Image,
    purpose: Purpose,
    now_ms: i64,
) -> Result<Vec<Inspection>, CommandError> {
    let (cluster, mut inspections) = (image.bootstrap.map(|one| one.cluster).unwrap_or_default(), Vec::new());
    for (id, tiered_epoch) in image.tiered.enabled() {
        let Some(topic) = image.topics.get(&id) else { continue };
        let owners = (0..)
            .take(topic.partitions.len())
            .map(|index| Owner::new(cluster, PartitionId { topic: id, index }, tiered_epoch));
        inspections.extend(owners.map(|owner| Inspection::of(bucket, owner, &topic.name, purpose, now_ms)));
    }
    let inspected = stream::iter(inspections).buffered(CONCURRENT_READS_MAX).try_collect().await;
    inspected.map_err(|error| unavailable(bucket, &error))
}

fn backed_up(image: &Image) -> impl Iterator<Item = PartitionId> {
    let topics = image.topics.values().filter(|topic| is_backed_up(image, topic));
    topics.flat_map(|topic| {
        (0..).take(topic.partitions.len()).map(|index| PartitionId { topic: topic.id, index })
    })
}

async fn read_partition_backups(
    bucket: &Bucket,
    image: &Image,
) -> Result<Vec<(PartitionId, UploadedLog)>, CommandError> {
    let reads = Vec::from_iter(backed_up(image).map(|id| read_partition_backup(bucket, id)));
    let logs: Vec<_> = stream::iter(reads).buffer_unordered(CONCURRENT_BACKUPS_MAX).try_collect().await?;
    Ok(logs.into_iter().flatten().collect())
}

async fn read_partition_backup(
    bucket: &Bucket,
    id: PartitionId,
) -> Result<Option<(PartitionId, UploadedLog)>, CommandError> {
    let key = keys::partition_backup(id);
    let Some(object) = backups::find(bucket, &key).await.map_err(|error| unavailable(bucket, &error))? else {
        return Ok(None);
    };
    let PartitionBackup { end, created_ms, leader_epoch, .. } = PartitionBackup::from_object(&object.bytes)
        .map_err(|error| {
        CommandError::Refused(backups::unreadable_partition(bucket, &key, &error).to_string())
    })?;
    Ok(Some((
        id,
        UploadedLog {
            end: Offset(end),
            newest_ms: Some(created_ms),
            leader_epoch: LeaderEpoch(leader_epoch),
        },
    )))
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
