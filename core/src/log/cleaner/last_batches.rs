//! The batches from which a replica that copies the log rebuilds the state of each live producer: the last one with data of its
//! current epoch has its sequence number, and the last marker its epoch. Outside of a transaction, the producer may still retry each
//! batch of its state.

use std::collections::BTreeMap;

use quorate_protocol::batch::BatchHeader;

use crate::{
    ids::{Offset, ProducerId},
    log::producer_states::{ProducerState, ProducerStates},
};

pub(super) struct LastBatches(BTreeMap<ProducerId, LastOffsets>);

/// The last offsets of a producer's batches; `None` if they are unknown.
struct LastOffsets {
    epoch: i16,
    /// The oldest batch of the producer's state.
    first_retained: Option<Offset>,
    data: Option<Offset>,
    marker: Option<Offset>,
}

impl LastBatches {
    /// Batches from `stable_end` on do not count: a power cut or a truncation may remove them.
    pub(super) fn new(producers: &ProducerStates, stable_end: Offset) -> Self {
        let last_offsets = |(id, producer): (ProducerId, &ProducerState)| {
            let stable = producer.batches().map(|batch| batch.last_offset).filter(|last| *last < stable_end);
            let first_retained = producer.batches().next().map(|batch| batch.last_offset);
            (id, LastOffsets { epoch: producer.epoch, first_retained, data: stable.last(), marker: None })
        };
        Self(producers.iter().map(last_offsets).collect())
    }

    /// Adds a dirty batch. The state of a busy producer may have no stable batch, and each new epoch begins without any.
    pub(super) fn add(&mut self, header: &BatchHeader) {
        if let Some(last) = self.0.get_mut(&header.producer_id) {
            let known = if header.attributes.is_control() { &mut last.marker } else { &mut last.data };
            *known = (*known).max(Some(header.last_offset()));
        }
    }

    /// True if the batch may be the last one of its kind, or may be retried.
    pub(super) fn contains(&self, header: &BatchHeader) -> bool {
        let Some(last) = self.0.get(&header.producer_id) else { return false };
        if !header.attributes.is_transactional()
            && last.first_retained.is_some_and(|first| header.last_offset() >= first)
        {
            return true;
        }
        // The coordinator has fenced the earlier epochs of a transactional producer, so no truncation revives them.
        let is_fenced = header.attributes.is_transactional() && header.producer_epoch != last.epoch;
        let known = match header.attributes.is_control() {
            true => last.marker.max(last.data),
            false if is_fenced => return false,
            false => last.data,
        };
        known.map_or(!is_fenced, |known| header.last_offset() >= known)
    }
}
