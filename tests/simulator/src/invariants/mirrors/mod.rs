//! Invariants of mirrors, one file for each. They read the logs and images of both clusters, and use nothing that a mirror
//! reports about itself.

pub(crate) mod access;
pub(crate) mod content;
mod epochs;
mod history;
pub(crate) mod offsets;
pub(crate) mod producers;
mod promotion;
pub(crate) mod share_groups;

use std::collections::BTreeSet;

use quorate_consensus::ids::PartitionId;
use quorate_core::metadata::{
    Image,
    mirror::{Halt, HaltReason},
};

use super::{Violation, ensure, scan::LogScan};
use crate::{
    cluster::SimulatedCluster,
    faults::STEP,
    losses::Lost,
    mirrors::{Side, Sites, State},
};

/// Number of observations for each scan of the leaders' logs.
const STEPS_PER_SCAN: u64 = 40;

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    access: access::Observed,
    history: history::Observed,
    pub(crate) offsets: offsets::Observed,
    pub(crate) producers: producers::Observed,
    /// The target of a planned promotion, from its beginning until the source is written again.
    pub(crate) planned: Option<Side>,
    /// A promotion waits for the consumers of its source.
    pub(crate) stops_consumers: bool,
    /// The reasons for which the run has given a cause.
    pub(crate) caused_halts: BTreeSet<HaltReason>,
    pub(crate) events: BTreeSet<String>,
    /// The history of one cluster may fork from now on, so the two are no longer compared.
    pub(crate) may_fork: bool,
    /// A failover has preceded the first import of the share group, which starts as a new one.
    pub(crate) misses_share_group: bool,
    violation: Option<Violation>,
}

impl Observed {
    /// Keeps the first violation for [`run`].
    pub(crate) fn report(&mut self, result: Result<(), Violation>) {
        self.violation = self.violation.take().or(result.err());
    }

    pub(crate) fn record_event(&mut self, event: &str) {
        if !self.events.contains(event) {
            self.events.insert(event.to_owned());
        }
    }
}

/// Runs until an invariant is violated.
pub(crate) async fn run(sites: &Sites) -> Result<(), Violation> {
    let mut steps: u64 = 0;
    loop {
        sites.clock.sleep(STEP).await;
        steps += 1;
        let mut state = sites.observe();
        if state.observed.may_fork {
            continue;
        }
        state.observed.violation.take().map_or(Ok(()), Err)?;
        check_halts(&mut state)?;
        promotion::check_committed(&state)?;
        if sites.copies_access {
            access::check(&mut state)?;
        }
        if steps.is_multiple_of(STEPS_PER_SCAN) {
            scan(&mut state)?;
        }
    }
}

/// Takes the newest images, and checks the new batches of all replicas.
pub(crate) fn observe(state: &mut State) {
    for side in Side::BOTH {
        let cluster = state.clusters.of_mut(side);
        let newest =
            cluster.brokers.values().map(|broker| broker.image_arc()).max_by_key(|image| image.index);
        if let Some(newest) = newest.filter(|newest| newest.index > cluster.image.index) {
            cluster.image = newest;
        }
    }
    let result = history::follow(state);
    state.observed.report(result);
}

/// Passes the losses of a cluster to the checks of the mirror, and the skips of the mirror to the checks of the cluster.
pub(super) fn exchange(cluster: &mut SimulatedCluster) {
    let Some(site) = &cluster.shared.site else { return };
    let mut state = site.sites.observe();
    let lost = cluster.expected.lossy().iter().map(|id| (*id, cluster.expected.losses.of(*id).clone()));
    state.clusters.of_mut(site.side).lost = lost.collect();
    let skipped = state.observed.history.skipped.iter().filter(|(side, ..)| *side == site.side);
    skipped.for_each(|(_, id, end)| cluster.expected.permit_skip(*id, *end));
}

/// The leader of a partition of a mirror, and that of the same partition in the other cluster.
struct Pair {
    name: String,
    side: Side,
    id: PartitionId,
    scan: LogScan,
    other: Option<LogScan>,
    /// `None` without an unclean election.
    lost: Option<Lost>,
    other_lost: Option<Lost>,
}

/// Reads the logs of all leaders from start to end.
pub(crate) fn scan(state: &mut State) -> Result<(), Violation> {
    for side in Side::BOTH {
        for pair in pairs(state, side)? {
            content::check_caught_up(state, &pair)?;
            promotion::check_kept(state, &pair)?;
            producers::check(state, &pair)?;
        }
    }
    promotion::check_ends(state)
}

fn pairs(state: &State, side: Side) -> Result<Vec<Pair>, Violation> {
    let (own, other) = (state.clusters.of(side), state.clusters.of(side.other()));
    let mut pairs = Vec::new();
    for topic in own.image.mirrors.topics.keys().filter_map(|id| own.image.topics.get(id)) {
        for (index, _) in (0..).zip(topic.partitions.iter()) {
            let id = PartitionId { topic: topic.id, index };
            let Some(scan) = own.leader(id).map_or(Ok(None), |leader| LogScan::of(&leader))? else {
                continue;
            };
            let other_id = other.partition_id(&topic.name, index);
            let other_leader = other_id.and_then(|id| other.leader(id));
            pairs.push(Pair {
                name: format!("{}-{index} in the {side}", topic.name),
                side,
                id,
                scan,
                other: other_leader.map_or(Ok(None), |leader| LogScan::of(&leader))?,
                lost: own.lost.get(&id).cloned(),
                other_lost: other_id.and_then(|id| other.lost.get(&id)).cloned(),
            });
        }
    }
    Ok(pairs)
}

/// Returns the halted partitions of a cluster with the names of their topics.
pub(crate) fn halts(image: &Image) -> impl Iterator<Item = (&str, i32, &Halt)> {
    let topics = image.mirrors.topics.iter().filter(|(_, mirrored)| mirrored.state().is_copy());
    let named = topics.filter_map(|(id, mirrored)| Some((&*image.topics.get(id)?.name, mirrored)));
    named.flat_map(|(name, mirrored)| {
        let partitions = mirrored.partitions.iter();
        partitions.filter_map(move |(index, partition)| Some((name, *index, partition.halt.as_ref()?)))
    })
}

/// Crashes, elections and partitions of the network halt no mirror.
fn check_halts(State { clusters, observed, .. }: &mut State) -> Result<(), Violation> {
    for side in Side::BOTH {
        let (image, source) = (&clusters.of(side).image, clusters.of(side.other()));
        for (topic, index, halt) in halts(image) {
            let reason = halt.reason();
            let has_lost = source.partition_id(topic, index).is_some_and(|id| source.lost.contains_key(&id));
            let has_cause =
                observed.caused_halts.contains(&reason) || (reason == HaltReason::Diverged && has_lost);
            ensure!(60, has_cause, "{topic}-{index} in the {side} has halted without a cause: {halt:?}");
            observed.record_event(&format!("{reason:?}"));
        }
        for topic in image.mirrors.topics.values() {
            observed.record_event(topic.state().name());
            if topic.partitions.values().any(|partition| partition.skipped.is_some()) {
                observed.record_event("skipped");
            }
        }
    }
    Ok(())
}
