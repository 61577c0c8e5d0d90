//! The state of brokers and partitions in the first image after a loss of metadata.
//!
//! The lost entries may have changed any leader and ISR, so the image does not show which replicas are complete. Their logs
//! do: the leader that wrote the latest leader epoch had all earlier acknowledged records. So each partition starts without
//! a leader, and elects the [longest log](super::longest_log) when all replicas that are present have reported.
//!
//! Below `min.insync.replicas` the high watermark does not advance: the last records would stay invisible, and coordinators
//! could neither load offsets nor complete transactions. If too few replicas are present, the absent ones become the adding
//! replicas of a [reassignment](super::reassignment), which do not raise the minimum before they have caught up.

use std::sync::Arc;

use quorate_consensus::ids::{NodeId, PartitionId};

use super::{
    configs::keys::QUORATE_LOG_CLEANUP_PAUSED,
    generation::Loss,
    image::{BrokerRegistration, Image, Nodes, Partition, Topic},
    mirror::{Halt, MirroredTopic},
    reassignment::Reassignment,
    settings,
    version::{self, MetadataVersion},
};

/// Returns `image` without the state that lost entries may have outdated.
pub(super) fn reset(image: &Image, loss: &Loss) -> Image {
    let mut next = image.clone();
    // Elections and adoptions need these rules. The controller would not raise the version while an absent node is registered.
    let level = version::of(image).max(MetadataVersion::Adoptions).level();
    next.features.insert(version::FEATURE.into(), level);
    // The lost entries may have raised a retention, disabled compaction, or created topics.
    Arc::make_mut(&mut next.cluster_configs).insert(QUORATE_LOG_CLEANUP_PAUSED.name.into(), "true".into());
    for broker in image.brokers.values() {
        next.brokers.insert(broker.node, Arc::new(fenced(broker, loss)));
    }
    for topic in image.topics.values() {
        let min_isr = settings::min_isr(image, topic);
        let is_tiered = image.tiered.epoch(topic.id).is_some();
        let partitions = (0..).zip(&topic.partitions).map(|(index, before)| {
            let mut partition = without_leader(before, loss);
            // A sole replica that may be empty must recover from the bucket before it leads.
            partition.elr.retain(|node| !is_tiered || loss.survivors.contains(node));
            let id = PartitionId { topic: topic.id, index };
            if let Some(reassignment) = add_absent(&mut partition, image.reassignments.get(&id), min_isr) {
                next.reassignments.insert(id, reassignment);
            }
            partition
        });
        let partitions = partitions.collect();
        next.topics.insert(topic.id, Arc::new(Topic { partitions, ..Topic::clone(topic) }));
        if let Some(copy) = image.mirrors.topics.get(&topic.id).filter(|mirrored| mirrored.state().is_copy())
        {
            Arc::make_mut(&mut next.mirrors).topics.insert(topic.id, Arc::new(halted(topic, copy)));
        }
    }
    next
}

/// The lost entries may have promoted a copy, so that it has records which the source lacks.
fn halted(topic: &Topic, copy: &MirroredTopic) -> MirroredTopic {
    let mut halted = copy.clone();
    for index in (0..).take(topic.partitions.len()) {
        let partition = halted.partitions.entry(index).or_default();
        (partition.halt, partition.truncate_to) = (Some(Halt::after_loss()), None);
    }
    halted
}

/// The operator has accepted the loss of all log directories except the survivors', so the others may register with any.
fn fenced(broker: &BrokerRegistration, loss: &Loss) -> BrokerRegistration {
    let mut fenced = BrokerRegistration { fenced: true, ..broker.clone() };
    if !loss.survivors.contains(&broker.node) {
        fenced.directories.clear();
    }
    fenced
}

fn without_leader(before: &Partition, loss: &Loss) -> Partition {
    let replicas = || before.replicas.iter().copied();
    let is_sole = before.replicas.len() == 1;
    // An empty replica does not lead while an absent one may return with the only records.
    let has_records = replicas().any(|node| loss.may_have_records(node));
    Partition {
        leader: NodeId::NONE,
        leader_epoch: before.leader_epoch,
        partition_epoch: before.partition_epoch,
        replicas: before.replicas.clone(),
        added_replicas: before.added_replicas,
        elr: replicas().filter(|node| is_sole && before.is_complete(*node)).collect(),
        lost_logs: replicas().filter(|node| has_records && loss.absent.contains(node)).collect(),
        log_summaries: (!is_sole).then(Vec::new),
        is_isr_unknown: !is_sole,
        ..Partition::default()
    }
}

/// Returns the reassignment that adds the absent replicas, if the others are fewer than the minimum of the ISR.
pub(super) fn add_absent(
    partition: &mut Partition,
    ongoing: Option<&Reassignment>,
    min_isr: usize,
) -> Option<Reassignment> {
    let present: Nodes =
        partition.replicas.iter().copied().filter(|node| !partition.has_lost_log(*node)).collect();
    if present.len() >= min_isr.min(partition.replication_factor()) {
        return None;
    }
    partition.added_replicas = partition.lost_logs.len().try_into().ok()?;
    let target = ongoing.map_or(&partition.replicas, |ongoing| &ongoing.target).clone();
    Some(Reassignment { original: present, target })
}

impl Loss {
    /// Returns whether a node is present, and not known to be empty.
    #[must_use]
    pub fn may_have_records(&self, node: NodeId) -> bool {
        // A restore asks no node, so it lists no survivors.
        let is_unknown = self.is_from_backup && self.survivors.is_empty();
        self.survivors.contains(&node) || (is_unknown && !self.absent.contains(&node))
    }
}
