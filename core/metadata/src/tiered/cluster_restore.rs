//! The image in the bucket, and the generation that continues it when a cluster is restored from there.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_consensus::ids::{LeaderEpoch, NodeId, Offset, PartitionId};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use super::{PendingRestore, is_backed_up, ownership};
use crate::{
    balancer::{NEW_CLUSTER, STATE_NODE},
    configs::{Configs, Key, broker_key, listener_key},
    diff::{self, TopicChange},
    generation,
    generation::Generation,
    image::{Endpoint, Image, Topic},
    internal_topics::is_internal,
    recovery::{self, GENERATIONS_SINCE_BACKUP, NewLog, RecoveryError},
    restore::EPOCH_GAP,
    security::SecurityMetadata,
    snapshot,
};

/// The other objects of a bucket, as far as they decide a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// The end offset and the leader epoch of each manifest, and of each backup of a partition.
    pub manifests: BTreeMap<PartitionId, (Offset, LeaderEpoch)>,
    /// The most losses in the history of a backup's writer.
    pub losses: u64,
    /// The restores in the image that every shard with offsets has imported.
    pub imported: BTreeSet<Uuid>,
}

/// Returns whether a restore from `before` would lose a change. Leaders, ISRs, registrations and producer ids do not count.
#[must_use]
pub fn needs_backup(before: &Image, after: &Image) -> bool {
    let has_changed = |change: TopicChange<'_>| match change {
        TopicChange::Created(_) | TopicChange::Deleted(_) => true,
        TopicChange::Changed { before, after } => {
            let mut partitions = diff::partitions(before, after);
            (&before.name, &before.configs) != (&after.name, &after.configs)
                || partitions.any(|(_, old, new)| old.is_none_or(|old| old.replicas != new.replicas))
        }
    };
    before.bootstrap != after.bootstrap
        || before.features != after.features
        || before.tiered != after.tiered
        || before.security.version != after.security.version
        || before.mirrors != after.mirrors
        || before.cluster_configs != after.cluster_configs
        || before.broker_configs != after.broker_configs
        || before.group_configs != after.group_configs
        || before.client_metrics_configs != after.client_metrics_configs
        || before.reassignments != after.reassignments
        || !endpoints(before).eq(endpoints(after))
        || diff::topics(before, after).any(has_changed)
}

fn endpoints(image: &Image) -> impl Iterator<Item = (&NodeId, &Vec<Endpoint>)> {
    image.brokers.iter().map(|(node, broker)| (node, &broker.endpoints))
}

/// Returns the image without SCRAM users, delegation tokens and secret configs, and their number. A cluster that starts from it
/// applies `quorate.first.users.file` again.
#[must_use]
pub fn without_credentials(image: &Image) -> (Image, usize) {
    let SecurityMetadata { version, acls, users, tokens, quotas, secret: _, has_first_users: _ } =
        &*image.security;
    let mut omitted = users.names().len() + tokens.len();
    let mut public = |configs: &Configs| {
        let mut kept = configs.clone();
        kept.retain(|name, _| [ownership::TOKENS, NEW_CLUSTER].contains(&name.as_str()) || !is_secret(name));
        omitted += configs.len() - kept.len();
        Arc::new(kept)
    };
    let cluster_configs = public(&image.cluster_configs);
    let broker_configs = image
        .broker_configs
        .iter()
        .filter(|(node, _)| **node != STATE_NODE)
        .map(|(node, configs)| (*node, public(configs)));
    let broker_configs = broker_configs.filter(|(_, configs)| !configs.is_empty()).collect();
    let (version, acls, quotas) = (*version, acls.clone(), quotas.clone());
    let security = Arc::new(SecurityMetadata { version, acls, quotas, ..SecurityMetadata::default() });
    (Image { cluster_configs, broker_configs, security, ..image.clone() }, omitted)
}

/// A key that this release does not know may be a secret.
fn is_secret(name: &str) -> bool {
    broker_key(name).ok().or_else(|| Some(listener_key(name)?.1)).is_none_or(Key::is_sensitive)
}

/// Returns the generation that continues `backup`, and its origin, in which all topics wait for the offsets of their groups.
/// As [`recovery::plan_restore`], it depends on no node's state.
///
/// # Errors
/// [`RecoveryError::Image`].
pub fn plan(
    backup: &Image,
    found: &Found,
    log: NewLog,
    absent: BTreeSet<NodeId>,
    number: Option<u64>,
) -> Result<(Generation, Arc<Image>), RecoveryError> {
    let number =
        number.unwrap_or_else(|| found.lowest_generation(backup).saturating_add(GENERATIONS_SINCE_BACKUP));
    let hash = Sha256::new_with_prefix(backup.chain.0).chain_update(number.to_be_bytes()).finalize();
    let id = Uuid::from_bytes(hash.first_chunk().copied().unwrap_or_default());
    let mut origin = backup.clone();
    let topics = backup.topics.values().filter(|topic| !is_internal(&topic.name));
    Arc::make_mut(&mut origin.tiered).restores =
        topics.map(|topic| (topic.id, PendingRestore::new(id, found.ends(backup, topic)))).collect();
    // A node may have the image of the backup, and must not take it for the origin. Controllers that have read different objects
    // get different generations.
    let chain = backup.chain.link(backup.epoch, &snapshot::hash(&Arc::new(origin.clone())));
    let origin = Arc::new(Image { chain, ..origin });
    Ok((recovery::plan_restore(&origin, log, absent, Some(number))?, origin))
}

impl Found {
    /// Returns the lowest generation whose epochs exceed all in the bucket. An earlier restore may have written manifests and
    /// offsets, but no metadata.
    #[must_use]
    pub fn lowest_generation(&self, backup: &Image) -> u64 {
        let gaps = self.manifests.iter().filter_map(|(id, (_, epoch))| {
            let ahead = i64::from(epoch.0) - i64::from(backup.partition(*id)?.leader_epoch.0);
            u64::try_from((ahead + i64::from(EPOCH_GAP / 2)) / i64::from(EPOCH_GAP)).ok()
        });
        let losses = generation::losses(backup).saturating_add(gaps.max().unwrap_or(0)).max(self.losses);
        // A restored generation has one loss less than its number.
        generation::next_number(backup).max(losses.saturating_add(2))
    }

    /// Returns the offsets that limit those of the topic's groups; none for a topic that returns empty.
    #[must_use]
    pub fn ends(&self, backup: &Image, topic: &Topic) -> Vec<Offset> {
        if backup.tiered.epoch(topic.id).is_none() && !is_backed_up(backup, topic) {
            return Vec::new();
        }
        // Some backed-up offsets may still count records that the earlier restore has lost.
        let unfinished = backup.tiered.restores.get(&topic.id).filter(|one| !self.imported.contains(&one.id));
        let end = |index| {
            let manifest = self.manifests.get(&PartitionId { topic: topic.id, index });
            let end = manifest.map_or(Offset(0), |(end, _)| *end);
            unfinished.map_or(end, |restore| restore.end(index).min(end))
        };
        (0..).take(topic.partitions.len()).map(end).collect()
    }
}

impl PendingRestore {
    /// Returns the end offset of a partition at the restore.
    #[must_use]
    pub fn end(&self, index: i32) -> Offset {
        usize::try_from(index).ok().and_then(|index| self.ends.get(index)).copied().unwrap_or(Offset(0))
    }
}

#[cfg(test)]
#[path = "cluster_restore_test.rs"]
mod tests;
