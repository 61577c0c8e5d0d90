//! Reads and writes single brokers and partitions in the draft of the next image.

use std::sync::Arc;

use quorate_consensus::ids::{BrokerEpoch, NodeId, PartitionId};

use super::{mirror_draft, outcome::Rejection};
use crate::{
    election::Change,
    image::{BrokerRegistration, Image, Partition, Topic},
};

/// Returns a broker if `epoch` is that of its current registration.
pub(super) fn current_broker(
    draft: &Image,
    node: NodeId,
    epoch: i64,
) -> Result<BrokerRegistration, Rejection> {
    let broker = draft.brokers.get(&node).ok_or(Rejection::UnknownBroker(node))?;
    if broker.epoch != BrokerEpoch(epoch) {
        return Err(Rejection::StaleBrokerEpoch { node, present: broker.epoch });
    }
    Ok(BrokerRegistration::clone(broker))
}

pub(super) fn find(draft: &Image, id: PartitionId) -> Option<(Arc<Topic>, &Partition)> {
    let topic = draft.topics.get(&id.topic)?;
    Some((topic.clone(), topic.partition(id.index)?))
}

pub(super) fn store(draft: &mut Image, id: PartitionId, change: Change) {
    draft.unclean_elections = draft.unclean_elections.saturating_add(u64::from(change.unclean));
    if !change.after.recovering {
        mirror_draft::end_truncation(draft, id);
    }
    let (Some(topic), Ok(index)) = (draft.topics.get_mut(&id.topic), usize::try_from(id.index)) else {
        return;
    };
    if topic.partitions.get(index).is_some_and(|partition| *partition != change.after) {
        Arc::make_mut(topic).partitions.set(index, change.after);
    }
}
