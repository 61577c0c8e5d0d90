//! The additional clients of a run with tiered storage.

mod operator;
mod reader;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId};

use super::{ClusterClient, SharedHistory};
use crate::{
    node::Shared,
    topics::{LATEST, RESTORED, TRIMMED, Topic},
};

/// Special timestamps of ListOffsets.
const LATEST_OFFSET: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;

#[derive(Default)]
pub(crate) struct TieringHistory {
    /// The clients that have work left after the faults.
    pub(crate) running: BTreeSet<String>,
    /// The responses since the last check.
    pub(crate) reads: Vec<Read>,
    /// The highest offset in a request of DeleteRecords.
    pub(crate) deleted_below: BTreeMap<PartitionId, Offset>,
}

/// A response of the leader of one epoch.
pub(crate) struct Read {
    pub(crate) id: PartitionId,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) response: Response,
}

pub(crate) enum Response {
    /// For an offset below the last stable offset.
    OutOfRange(Offset),
    /// With `read_committed`, `committed` has the base offsets of the transactional batches that a consumer returns.
    Fetched { from: Offset, bytes: Bytes, committed: Option<BTreeSet<Offset>> },
    /// The offset and the time that ListOffsets has found. `stable` is an earlier last stable offset.
    Listed { timestamp: i64, found: Option<(Offset, i64)>, stable: Offset },
}

pub(super) fn start(shared: &Shared, topics: &[Topic], history: &SharedHistory) {
    start_readers(shared, topics, history);
    for (number, topic) in (250..).zip([TRIMMED, RESTORED]).filter(|(_, topic)| topics.contains(topic)) {
        let client = ClusterClient::new(shared, &format!("operator{number}"), number);
        shared.tasks.spawn(operator::Operator::new(topic, client, history.clone()).run());
    }
}

pub(crate) fn start_readers(shared: &Shared, topics: &[Topic], history: &SharedHistory) {
    for (number, topic) in (200..).zip(topics.iter().filter(|topic| **topic != LATEST)) {
        let client = ClusterClient::new(shared, &format!("reader{number}"), number);
        shared.tasks.spawn(reader::Reader::new(*topic, client, history.clone()).run());
    }
}
