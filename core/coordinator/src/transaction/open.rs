//! The progress of open transactions on the leader. It follows the applied records, so a failed append changes nothing.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use quorate_consensus::runtime::Moment;
use quorate_protocol::transaction::Marker;

use super::{
    metadata::{TransactionMetadata, TransactionState, TransactionalId},
    metrics::Counters,
};
use crate::PendingMarkers;

const LOGGER: &str = "quorate_core::coordinator::transaction::open";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Ongoing { deadline: Moment },
    WritingMarkers { since: Moment },
    MarkersWritten,
}

#[derive(Debug)]
pub(super) struct OpenTransactions {
    progress: BTreeMap<TransactionalId, Progress>,
    /// Markers that the driver has not taken yet.
    markers: Vec<PendingMarkers>,
    counters: Arc<Counters>,
}

impl OpenTransactions {
    pub(super) fn new(counters: Arc<Counters>) -> Self {
        Self { progress: BTreeMap::new(), markers: Vec::new(), counters }
    }

    /// Follows a record that was just appended, or found at the election.
    pub(super) fn track(
        &mut self,
        id: &TransactionalId,
        metadata: &TransactionMetadata,
        now: Moment,
        wall_ms: i64,
    ) {
        if metadata.state == TransactionState::Ongoing {
            let deadline = now.plus(metadata.time_left(wall_ms));
            self.progress.entry(id.clone()).or_insert(Progress::Ongoing { deadline });
        } else if let Some(result) = metadata.state.prepared() {
            if self.has_timed_out(id, now) {
                self.counters.timed_out.fetch_add(1, Relaxed);
                tracing::info!(
                    target: LOGGER,
                    transactional_id = ?id,
                    "transaction aborted: producer {} has not ended it within its transaction.timeout.ms of {}",
                    metadata.producer.id,
                    metadata.timeout_ms
                );
            }
            self.progress.insert(id.clone(), Progress::WritingMarkers { since: now });
            let marker = Marker {
                producer: metadata.producer.id,
                producer_epoch: metadata.producer.epoch,
                // The driver sets it.
                coordinator_epoch: 0,
                result,
                version: metadata.version,
            };
            self.markers.push(PendingMarkers {
                transactional_id: id.clone(),
                marker,
                partitions: metadata.partitions_by_topic(),
            });
        } else {
            self.progress.remove(id);
        }
    }

    pub(super) fn take_markers(&mut self) -> Vec<PendingMarkers> {
        std::mem::take(&mut self.markers)
    }

    pub(super) fn markers_written(&mut self, markers: &PendingMarkers, now: Moment) {
        if let Some(progress) = self.progress.get_mut(&markers.transactional_id)
            && let Progress::WritingMarkers { since } = *progress
        {
            *progress = Progress::MarkersWritten;
            let counters = &self.counters;
            let ended =
                if markers.marker.result.is_commit() { &counters.committed } else { &counters.aborted };
            ended.fetch_add(1, Relaxed);
            counters.end_latency.record(now.since(since));
        }
    }

    pub(super) fn are_markers_written(&self, id: &str) -> bool {
        self.progress.get(id) == Some(&Progress::MarkersWritten)
    }

    /// The timeout of an ongoing transaction.
    pub(super) fn deadline(&self, id: &str) -> Option<Moment> {
        if let Progress::Ongoing { deadline } = self.progress.get(id)? { Some(*deadline) } else { None }
    }

    pub(super) fn has_timed_out(&self, id: &str, now: Moment) -> bool {
        self.deadline(id).is_some_and(|deadline| deadline <= now)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &TransactionalId> {
        self.progress.keys()
    }
}
