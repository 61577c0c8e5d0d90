//! Dormant replicas: they have no directory, no [`Replica`] and no place in a fetch session.
//!
//! A dormant replica equals an empty one that does not fetch, so the rules of replication apply unchanged: the high
//! watermark waits for it while it is in the ISR. It is *activated* by a request, by an announcement of its leader, or
//! [to join the ISR](super::isr_joins), and *evicted* if it is still unwritten afterwards.
//!
//! Any thread activates replicas; only the reconciler makes them dormant. It sets an image here before it applies that
//! to the running replicas, so an activated replica either starts with the image or gets it from the reconciler.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
};

use super::{Replication, load_queue::Load, loader, partitions::Partitions, reconciler::active};
use crate::{
    broker::{node::NodeContext, storage::layout::log_directory::LogDirectory},
    ids::{NodeId, PartitionId, TopicId},
    metadata::{
        Image,
        configs::keys::CORDONED_LOG_DIRS,
        mirror::MirrorState,
        version::{self, MetadataVersion},
    },
    partition::{
        replica::{MirrorPosition, PartitionMirror, Replica},
        settings::Settings,
        tier_settings::BucketUse,
    },
};

/// Limits the announcements that wait for metadata. Leaders repeat the others.
const ANNOUNCED_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct DormantReplicas {
    /// The image of the reconciler; `None` before the registration of this process.
    image: Option<Arc<Image>>,
    /// Settings of that image, which activated replicas share.
    settings: BTreeMap<TopicId, Arc<Settings>>,
    /// The log directory of each dormant replica, by topic and partition index.
    topics: BTreeMap<TopicId, Vec<Option<Arc<LogDirectory>>>>,
    /// Partitions that their leader has announced before the reconciler has added them.
    pub(super) announced: BTreeSet<PartitionId>,
}

/// Returns whether `leader` may lead partitions with dormant replicas. Their brokers keep a fetch session with it then, in
/// which it announces their first records.
pub(super) fn may_announce(image: &Image, leader: NodeId) -> bool {
    version::of(image) >= MetadataVersion::DormantReplicas && image.is_active(leader)
}

impl DormantReplicas {
    pub(super) fn set_image(&mut self, image: &Arc<Image>) {
        self.image = Some(image.clone());
        self.settings.clear();
    }

    pub(super) fn get(&self, partition: PartitionId) -> Option<&Arc<LogDirectory>> {
        self.topics.get(&partition.topic)?.get(usize::try_from(partition.index).ok()?)?.as_ref()
    }

    /// Adds a replica of a topic with `count` partitions.
    pub(super) fn insert(&mut self, partition: PartitionId, count: usize, directory: Arc<LogDirectory>) {
        self.topics.entry(partition.topic).or_default().resize(count, None);
        if let Some(slot) = self.slot(partition) {
            *slot = Some(directory);
        }
    }

    pub(super) fn remove(&mut self, partition: PartitionId) -> Option<Arc<LogDirectory>> {
        self.slot(partition)?.take()
    }

    pub(super) fn remove_topic(&mut self, topic: TopicId) {
        self.topics.remove(&topic);
    }

    fn slot(&mut self, partition: PartitionId) -> Option<&mut Option<Arc<LogDirectory>>> {
        self.topics.get_mut(&partition.topic)?.get_mut(usize::try_from(partition.index).ok()?)
    }

    /// Returns the running replica, which is created if it was dormant.
    fn activate(&mut self, replication: &Replication, partition: PartitionId) -> Option<Arc<Replica>> {
        let Some(directory) = self.get(partition).cloned() else {
            return replication.partitions.get_or_prioritize(partition);
        };
        let image = self.image.as_ref()?;
        let topic = image.topics.get(&partition.topic)?;
        let state =
            topic.partition(partition.index).filter(|state| state.has_replica(replication.node.id()))?;
        let of_topic =
            || Arc::new(Settings::of(image, topic, replication.node.id(), &replication.node.config.file));
        let settings = self.settings.entry(topic.id).or_insert_with(of_topic).clone();
        let load = Load::new(partition, topic.name.clone(), settings);
        let is_reassigned = image.reassignments.contains_key(&partition);
        let directory = replication
            .storage
            .dirs
            .place_again(directory, is_reassigned, || replication.node.value(CORDONED_LOG_DIRS));
        let replica = loader::create_in(replication, &directory, &load)?;
        replica.tiering().configure(BucketUse::of(
            image,
            topic,
            replication.node.id(),
            &replication.node.config.file,
        ));
        let demoted = crate::metadata::balancer::demoted_followers(image, topic, partition.index);
        replica.apply_with_mirror(state, PartitionMirror::of(image, partition), &demoted, active(image));
        replication.partitions.insert(replica.clone());
        self.remove(partition);
        Some(replica)
    }
}

impl Replication {
    /// Returns the replica for a request, without access to the disk. A dormant one is activated; if the log waits to be
    /// loaded, it is loaded next.
    pub(crate) fn replica(&self, partition: PartitionId) -> Option<Arc<Replica>> {
        self.partitions.get(partition).or_else(|| self.partitions.dormant.lock().activate(self, partition))
    }

    /// Returns the position from which a leader fetches from the source, without activating a dormant replica.
    pub(crate) fn mirror_position(&self, partition: PartitionId) -> Option<MirrorPosition> {
        if let Some(replica) = self.partitions.get(partition) {
            return replica.mirror().position();
        }
        let dormant = self.partitions.dormant.lock();
        let Some(image) = dormant.get(partition).and(dormant.image.clone()) else {
            drop(dormant);
            return self.partitions.get_or_prioritize(partition)?.mirror().position();
        };
        let state =
            image.partition(partition).filter(|state| state.leader == self.node.id() && !state.recovering)?;
        (image.mirrors.state(partition.topic) == Some(MirrorState::Mirroring))
            .then(|| MirrorPosition::empty(state.leader_epoch))
    }

    /// Updates the brokers whose last Fetch request shows whether their dormant followers are reachable.
    pub(super) fn expect_fetch_sessions(&self, image: &Image) {
        let announces = may_announce(image, self.node.id());
        let brokers = image.brokers.keys().copied().filter(|node| announces && image.is_active(*node));
        let (contacts, now) = (&self.partitions.first_records.contacts, self.node.runtime.clock.now());
        self.node.count(|tally| contacts.set_brokers(brokers.filter(|node| tally.is_peer(*node)), now));
    }

    /// Activates a replica that its leader has announced, now or when the reconciler adds it.
    pub(super) fn activate_announced(&self, partition: PartitionId) {
        let mut dormant = self.partitions.dormant.lock();
        if dormant.activate(self, partition).is_none() && dormant.announced.len() < ANNOUNCED_MAX {
            dormant.announced.insert(partition);
        }
    }
}

impl Partitions {
    /// Calls `visit` with topic, partition index and log directory of each dormant replica, and returns all other replicas.
    pub(crate) fn list_replicas(
        &self,
        node: &NodeContext,
        mut visit: impl FnMut(&Arc<str>, i32, &Path),
    ) -> Vec<Arc<Replica>> {
        let (topics, running) = {
            let dormant = self.dormant.lock();
            (dormant.topics.clone(), self.all())
        };
        let image = node.image_arc();
        for (id, directories) in topics {
            let Some(topic) = image.topics.get(&id) else { continue };
            for (index, directory) in (0..).zip(directories) {
                if let Some(directory) = directory {
                    visit(&topic.name, index, &directory.path);
                }
            }
        }
        running
    }
}
