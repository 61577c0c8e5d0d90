//! The markers that a shard has decided in one leader epoch.

use std::{collections::VecDeque, sync::Arc};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};

use crate::{
    broker::transactions::TransactionClient,
    coordinator::PendingMarkers,
    ids::{LeaderEpoch, Offset},
};

/// Markers from their decision until all partitions have committed them: at most one entry for each transactional id.
///
/// The shard's task polls the sends itself. So no completion passes through a queue that may be full, and dropping this
/// value cancels them all.
#[derive(Default)]
pub(super) struct OutgoingMarkers {
    /// With the end of the records that decide them. They have no timeout, because the records stay in the log.
    uncommitted: VecDeque<(Offset, PendingMarkers)>,
    in_flight: FuturesUnordered<BoxFuture<'static, PendingMarkers>>,
}

impl OutgoingMarkers {
    /// Holds markers back until the records below `end` are committed.
    pub(super) fn push(&mut self, mut markers: PendingMarkers, end: Offset, epoch: LeaderEpoch) {
        markers.marker.coordinator_epoch = epoch.0;
        self.uncommitted.push_back((end, markers));
    }

    pub(super) fn has_uncommitted(&self) -> bool {
        !self.uncommitted.is_empty()
    }

    /// Begins to send the markers whose decision is committed.
    pub(super) fn send_committed<F>(&mut self, high_watermark: Offset, send: impl Fn(&PendingMarkers) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        while self.uncommitted.front().is_some_and(|(end, _)| *end <= high_watermark)
            && let Some((_, markers)) = self.uncommitted.pop_front()
        {
            let sent = send(&markers);
            self.in_flight.push(sent.map(|()| markers).boxed());
        }
    }

    /// Waits until the markers of a transaction are written; `None` if none are in flight. Cancellation loses nothing.
    pub(super) async fn written(&mut self) -> Option<PendingMarkers> {
        self.in_flight.next().await
    }
}

/// Sends markers to the leaders of their partitions until all have committed them.
pub(super) fn send(
    client: &Arc<TransactionClient>,
    markers: &PendingMarkers,
) -> impl Future<Output = ()> + use<> {
    let (client, marker) = (client.clone(), markers.marker);
    let topics = markers.partitions.iter();
    let partitions = topics.flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)));
    let partitions = partitions.collect();
    async move { client.send_markers(marker, partitions).await }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use quorate_protocol::transaction::{Marker, TransactionResult, TransactionVersion};

    use super::*;
    use crate::ids::ProducerId;

    #[tokio::test]
    async fn markers_wait_for_their_decision_and_complete_once() {
        let mut outgoing = OutgoingMarkers::default();
        for (id, end) in [("first", 5), ("second", 6)] {
            let marker = Marker {
                producer: ProducerId(1),
                producer_epoch: 0,
                coordinator_epoch: 0,
                result: TransactionResult::Commit,
                version: TransactionVersion::V2,
            };
            let markers = PendingMarkers { transactional_id: id.into(), marker, partitions: Vec::new() };
            outgoing.push(markers, Offset(end), LeaderEpoch(7));
        }
        let send = |markers: &PendingMarkers| {
            assert_eq!(markers.marker.coordinator_epoch, 7);
            ready(())
        };
        for (high_watermark, expected) in [(4, None), (5, Some("first")), (5, None), (6, Some("second"))] {
            outgoing.send_committed(Offset(high_watermark), send);
            assert_eq!(outgoing.written().await.map(|markers| markers.transactional_id).as_deref(), expected);
        }
    }
}
