//! The additional clients of a run with tiered storage.

mod operator;
mod reader;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId};

use super::{ClusterClient, SharedHistory, admin::Admin};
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

/// Sets configs on a healthy cluster. The result is stored when a broker has responded, and is true if it has accepted them.
pub(crate) fn configure(
    shared: &Shared,
    history: &SharedHistory,
    resource: (i8, &'static str),
    configs: Vec<(&'static str, String)>,
) -> Arc<OnceLock<bool>> {
    let mut admin = Admin::new(Vec::new(), ClusterClient::new(shared, "operator260", 260), history.clone());
    let result = Arc::new(OnceLock::new());
    let stored = result.clone();
    shared.tasks.spawn(async move {
        let configs = Vec::from_iter(configs.iter().map(|(key, value)| (*key, value.as_str())));
        let _ = stored.set(admin.alter_configs(resource, &configs).await.is_some());
    });
    result
}

pub(crate) fn start_readers(shared: &Shared, topics: &[Topic], history: &SharedHistory) {
    for (number, topic) in (200..).zip(topics.iter().filter(|topic| **topic != LATEST)) {
        let client = ClusterClient::new(shared, &format!("reader{number}"), number);
        shared.tasks.spawn(reader::Reader::new(*topic, client, history.clone()).run());
    }
}
