//! Consumers that commit positions in `orders` with their leader epochs, and a client that reads these commits in both clusters.

use quorate_core::protocol::{
    bodies::text,
    client::Client,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
};

use crate::{
    client::{ClusterClient, REQUEST_TIMEOUT},
    invariants::mirrors::offsets,
    mirrors::Site,
    topics::ORDERS,
};

/// Moves with the application.
pub(super) const MOVING: &str = "moving";
/// Commits only in the first cluster.
pub(super) const STAYING: &str = "staying";
/// Commits in the target before the promotion, and in the source too.
pub(super) const EARLY: &str = "early";

pub(super) struct Committer {
    pub(super) client: ClusterClient,
    pub(super) site: Site,
    pub(super) group: &'static str,
}

impl Committer {
    /// Runs until `count` commits are acknowledged.
    pub(super) async fn run(mut self, count: usize) {
        for _ in 0..count {
            self.client.pause().await;
            while self.commit().await.is_none() {
                self.client.pause().await;
            }
        }
    }

    /// Commits a position near the high watermark, which may be lower than the previous one.
    async fn commit(&mut self) -> Option<()> {
        let (coordinator, side) = (self.client.group_coordinator(MOVING).await?, self.site.side);
        let (index, lag) = (self.client.any_partition(&ORDERS), self.client.rng.below(3).cast_signed());
        let (number, offset, leader_epoch) = {
            let mut state = self.site.sites.observe();
            let cluster = state.clusters.of(side);
            let id = cluster.partition_id(ORDERS.name, index)?;
            let leader = cluster.leader(id)?;
            let offset = leader.progress().high_watermark.0 - lag;
            let epochs = leader.with_log(|log, _| log.epochs().entries().to_vec());
            let last = epochs.iter().rfind(|entry| entry.start.0 < offset);
            let epoch = last.filter(|_| !offsets::are_consumers_stopped(&state, side))?.epoch;
            (state.observed.offsets.begin(side, id.topic, offset, self.client.clock.now()), offset, epoch.0)
        };
        let metadata = Some(text(number.to_string()));
        commit(&coordinator, self.group, OffsetCommitPartition { index, offset, leader_epoch, metadata })
            .await?;
        let mut state = self.site.sites.observe();
        offsets::acknowledge(&mut state, side, (self.group, index), number);
        state.clusters.of(side).history.lock().commits += 1;
        Some(())
    }
}

pub(super) async fn inspect(mut client: ClusterClient, site: Site) {
    loop {
        client.pause().await;
        fetch(&mut client, &site).await;
    }
}

async fn fetch(client: &mut ClusterClient, site: &Site) -> Option<()> {
    let floors = site.sites.lock().observed.offsets.floors();
    // A resync may replace the topic, and a response has no id.
    let brokers = Vec::from_iter(site.sites.lock().clusters.of(site.side).brokers.values().cloned());
    let known =
        Vec::from_iter(brokers.into_iter().filter_map(|broker| Some(broker.image().topic(ORDERS.name)?.id)));
    // All groups have the same coordinator.
    let coordinator = client.group_coordinator(MOVING).await?;
    // A replaced coordinator would return old commits. A write excludes it.
    let probe = OffsetCommitPartition { index: 0, offset: 0, leader_epoch: -1, metadata: None };
    commit(&coordinator, "inspector", probe).await?;
    let names = [MOVING, STAYING, EARLY];
    let group = |name| {
        let topics = Some(vec![(TopicRef::Name(text(ORDERS.name)), (0..ORDERS.partitions).collect())]);
        OffsetFetchGroup { group: text(name), member: None, member_epoch: -1, topics }
    };
    let request = OffsetFetchRequest { groups: names.map(group).into(), require_stable: false };
    let response = coordinator.fetch_offsets(&request, REQUEST_TIMEOUT).await.ok()?;
    let mut state = site.sites.observe();
    let current = state.clusters.of(site.side).partition_id(ORDERS.name, 0);
    if current.is_some_and(|current| known.iter().any(|id| *id != current.topic)) {
        return None;
    }
    for (name, group) in names.into_iter().zip(&response.groups).filter(|(_, group)| group.error.is_none()) {
        let partitions = group.topics.iter().flat_map(|(_, partitions)| partitions);
        for fetched in partitions.filter(|fetched| fetched.error.is_none()) {
            let result = offsets::check(&state, (site.side, name), fetched, &floors);
            state.observed.report(result);
        }
    }
    if response.groups.iter().all(|group| group.error.is_none())
        && offsets::are_equal(&floors, &state.observed.offsets.floors())
    {
        state.observed.offsets.inspections.insert(site.side);
    }
    Some(())
}

async fn commit(coordinator: &Client, group: &str, partition: OffsetCommitPartition) -> Option<()> {
    let request = OffsetCommitRequest {
        group: text(group),
        generation: -1,
        member: text(""),
        instance: None,
        retention_ms: -1,
        topics: vec![(TopicRef::Name(text(ORDERS.name)), vec![partition])],
    };
    let response = coordinator.commit_offsets(&request, REQUEST_TIMEOUT).await.ok()?;
    response.topics.first()?.1.first().filter(|(_, error)| error.is_none()).map(drop)
}
