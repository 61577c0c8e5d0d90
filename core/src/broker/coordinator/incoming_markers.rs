//! Markers for a coordinator's own partition. Its task appends them, so that it remains the only writer of the log.

use std::{collections::VecDeque, sync::Arc};

use quorate_protocol::{errors::ErrorCode, transaction::Marker};
use tokio::sync::oneshot;

use crate::{
    coordinator::Shard,
    ids::{LeaderEpoch, Offset},
    partition::{replica::Replica, transactions::IdleSince},
};

/// A request to append markers.
pub(super) struct WriteMarkers {
    pub(super) markers: Vec<Marker>,
    pub(super) idle: Option<IdleSince>,
    /// Gets a code for each marker. It is dropped if this node is not the leader.
    pub(super) respond: oneshot::Sender<Vec<ErrorCode>>,
}

/// The responses that wait until their markers are committed.
#[derive(Default)]
pub(super) struct IncomingMarkers(VecDeque<Appended>);

struct Appended {
    end: Offset,
    results: Vec<ErrorCode>,
    respond: oneshot::Sender<Vec<ErrorCode>>,
}

impl IncomingMarkers {
    /// Appends markers and applies them to the shard. Returns the end of the log; `None` if the append has failed.
    pub(super) fn append(
        &mut self,
        WriteMarkers { markers, idle, respond }: WriteMarkers,
        shard: &mut impl Shard,
        replica: &Arc<Replica>,
        epoch: LeaderEpoch,
    ) -> Option<Offset> {
        let appended = match replica.append_markers_if(&markers, Some(epoch), idle) {
            Ok(appended) => appended,
            Err(error) => {
                let _ = respond.send(vec![error.error_code(); markers.len()]);
                return None;
            }
        };
        let end = appended.written.end;
        // They become visible together. A repeated marker is accepted without a write, but has nothing left to end.
        for (marker, _) in markers.iter().zip(&appended.results).filter(|(_, result)| result.is_ok()) {
            shard.apply_marker(end.plus(-1), marker.producer, marker.result);
        }
        let errors = appended.results.into_iter().map(Result::err);
        let results = errors.map(|error| error.map_or(ErrorCode::NONE, |error| error.error_code())).collect();
        self.0.push_back(Appended { end, results, respond });
        Some(end)
    }

    /// Responds for the committed markers, and forgets the requests that have timed out.
    pub(super) fn respond_to_committed(&mut self, high_watermark: Offset) {
        while self.0.front().is_some_and(|first| first.end <= high_watermark || first.respond.is_closed())
            && let Some(first) = self.0.pop_front()
        {
            let _ = first.respond.send(first.results);
        }
    }
}
