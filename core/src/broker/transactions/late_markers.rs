//! Rejects a marker that arrives after its own retry.
//!
//! Before transaction version 2, the transactions of a producer share an epoch, so such a marker would end the next one. The retry
//! has reached either a later leader epoch, or this broker with a higher generation. A [`MarkerFence`] detects both.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use arc_swap::ArcSwap;
use quorate_protocol::{
    errors::ErrorCode,
    transaction::{Marker, TransactionVersion},
    write_txn_markers::MarkerFence,
};

use crate::{
    broker::{inter_broker::batcher::Entries, node::NodeContext},
    ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionId},
    metadata::Image,
};

/// Counts the attempts of this broker that have ended without a response. Their requests may still arrive.
#[derive(Default)]
pub(super) struct AbandonedAttempts(AtomicI64);

/// Counts as abandoned if it is dropped without a response.
pub(super) struct Attempt<'a> {
    abandoned: &'a AbandonedAttempts,
    has_response: bool,
}

impl Attempt<'_> {
    pub(super) fn end(mut self, errors: &[ErrorCode]) {
        self.has_response = !errors.contains(&ErrorCode::NETWORK_EXCEPTION);
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.has_response {
            self.abandoned.0.fetch_add(1, Ordering::Release);
        }
    }
}

impl AbandonedAttempts {
    pub(super) fn begin(&self) -> Attempt<'_> {
        Attempt { abandoned: self, has_response: false }
    }

    pub(super) fn sender_state(&self, node: &NodeContext) -> SenderState {
        let generation = (node.broker_epoch(), self.0.load(Ordering::Acquire));
        SenderState { generation, image: node.image_arc() }
    }
}

/// The source of a fence. If it were read after an attempt is abandoned, its markers would pass for those of the retry.
pub(super) struct SenderState {
    generation: (BrokerEpoch, i64),
    image: Arc<Image>,
}

impl SenderState {
    /// `None` if the producer epochs fence all markers.
    pub(super) fn fence(&self, entries: &Entries<Marker>) -> Option<MarkerFence> {
        if entries.iter().all(|(marker, _)| marker.version == TransactionVersion::V2) {
            return None;
        }
        let partitions = entries.iter().flat_map(|(_, partitions)| partitions);
        let leader_epochs = partitions.filter_map(|(topic, index)| {
            let topic = self.image.topic(topic)?;
            Some((PartitionId { topic: topic.id, index: *index }, topic.partition(*index)?.leader_epoch))
        });
        Some(MarkerFence { generation: self.generation, leader_epochs: leader_epochs.collect() })
    }
}

/// The highest generation that each registered broker has sent.
#[derive(Default)]
pub(super) struct SenderGenerations(ArcSwap<BTreeMap<NodeId, (BrokerEpoch, i64)>>);

impl SenderGenerations {
    /// Returns the leader epoch in which the markers may be appended. A sender that still waits for them retries the error.
    pub(super) fn admit(
        &self,
        image: &Image,
        (sender, fence): (NodeId, &MarkerFence),
        partition: PartitionId,
    ) -> Result<LeaderEpoch, ErrorCode> {
        if !image.brokers.contains_key(&sender) {
            return Err(ErrorCode::BROKER_ID_NOT_REGISTERED);
        }
        let highest = || self.0.load().get(&sender).copied();
        if highest() < Some(fence.generation) {
            self.0.rcu(|generations| {
                let mut generations = BTreeMap::clone(generations);
                let highest = generations.entry(sender).or_insert(fence.generation);
                *highest = fence.generation.max(*highest);
                generations
            });
        }
        if highest() > Some(fence.generation) {
            return Err(ErrorCode::REQUEST_TIMED_OUT);
        }
        let current = image.partition(partition).map(|state| state.leader_epoch);
        current
            .filter(|epoch| fence.leader_epochs.get(&partition) == Some(epoch))
            .ok_or(ErrorCode::FENCED_LEADER_EPOCH)
    }
}
