//! The latest load reports of the brokers. A summary arrives at each interval, and the replicas only on request.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use prost::Message as _;
use quorate_consensus::{
    ids::{BrokerEpoch, NodeId},
    runtime::Moment,
};
use quorate_metadata::{Image, balancer, cordon::is_cordoned};
use quorate_planner::{Broker, LoadReport, Space};

/// A report is fresh for as many intervals, and a plan waits as long for the replicas of all brokers.
pub(super) const FRESH_INTERVALS: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Reports {
    summaries: BTreeMap<NodeId, Summary>,
    /// The time of the request for replicas, and the encoded reports with them.
    requested: Option<(Moment, BTreeMap<NodeId, Bytes>)>,
}

#[derive(Clone, Copy, Debug)]
struct Summary {
    epoch: BrokerEpoch,
    received: Moment,
    space: Space,
    is_disk_full: bool,
    disk_moves: u64,
    /// The first of the reports with an offline disk.
    offline_since: Option<Moment>,
}

impl Reports {
    pub(super) fn record(
        &mut self,
        (node, epoch): (NodeId, BrokerEpoch),
        summary: Bytes,
        full: Option<Bytes>,
        now: Moment,
    ) {
        let Ok(report) = LoadReport::decode(summary) else { return };
        let offline_since =
            self.summaries.get(&node).and_then(|earlier| earlier.offline_since).unwrap_or(now);
        let summary = Summary {
            epoch,
            received: now,
            space: report.space(),
            is_disk_full: report.has_full_disk(),
            disk_moves: report.disk_moves,
            offline_since: report.has_offline_disk.then_some(offline_since),
        };
        self.summaries.insert(node, summary);
        if let (Some((_, reports)), Some(full)) = (&mut self.requested, full) {
            reports.insert(node, full);
        }
    }

    /// Describes the registered brokers. Only a fresh report of the present process counts.
    pub(super) fn brokers(&self, image: &Image, now: Moment) -> BTreeMap<NodeId, Broker> {
        let age_max = balancer::Settings::of(image).interval * FRESH_INTERVALS;
        let brokers = image.brokers.iter().map(|(node, registered)| {
            let summary = self.summaries.get(node).filter(|summary| {
                registered.is_active()
                    && summary.epoch == registered.epoch
                    && now.since(summary.received) <= age_max
            });
            let mut broker = Broker::default();
            broker.rack.clone_from(&registered.rack);
            (broker.is_running, broker.is_cordoned) = (registered.is_active(), is_cordoned(image, *node));
            broker.is_slow = balancer::is_demoted(image, *node);
            broker.is_disk_full = summary.is_some_and(|summary| summary.is_disk_full);
            broker.space = summary.map(|summary| summary.space);
            (*node, broker)
        });
        brokers.collect()
    }

    /// Iterates over the brokers with automatic moves between their disks, and their numbers.
    pub(super) fn disk_moves(&self, image: &Image) -> impl Iterator<Item = (NodeId, u64)> {
        let counts = self.summaries.iter().map(|(node, summary)| (*node, summary.disk_moves));
        counts.filter(|(node, count)| *count > 0 && image.is_active(*node))
    }

    /// Iterates over the running brokers with an offline disk, and the times since its failure.
    pub(super) fn offline_disks(
        &self,
        image: &Image,
        now: Moment,
    ) -> impl Iterator<Item = (NodeId, Duration)> {
        let running = self.summaries.iter().filter(|(node, _)| image.is_active(**node));
        running.filter_map(move |(node, summary)| Some((*node, now.since(summary.offline_since?))))
    }

    pub(super) fn is_requesting(&self, node: NodeId) -> bool {
        self.requested.as_ref().is_some_and(|(_, reports)| !reports.contains_key(&node))
    }

    pub(super) fn cancel_request(&mut self) {
        self.requested = None;
    }

    /// Requests the replicas of `nodes`, and returns the reports once all have arrived or the time is up.
    pub(super) fn collect(
        &mut self,
        mut nodes: impl Iterator<Item = NodeId>,
        interval: Duration,
        now: Moment,
    ) -> Option<BTreeMap<NodeId, Bytes>> {
        let (since, reports) = self.requested.get_or_insert_with(|| (now, BTreeMap::new()));
        let is_over =
            now.since(*since) >= interval * FRESH_INTERVALS || nodes.all(|node| reports.contains_key(&node));
        self.requested.take_if(|_| is_over).map(|(_, reports)| reports)
    }
}
