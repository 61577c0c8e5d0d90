//! The balancer of the active controller: it replaces the replicas of lost brokers, relieves filling disks, and evens out the load.
//!
//! ```text
//!   situation ──a goal is due──► request replicas ──reports──► plan ──► queue ──a few at a time──► reassignments
//!       ▲                                                                │
//!       └──────────────── a change of the brokers drops it ──────────────┘
//! ```
//! It decides from the state, not from events, and stores no plan. Its timers start with the controller's epoch.
//!
//! Each broker measures its replicas on a thread of its own (`broker::replication::load`). Its heartbeats carry the time of
//! its syncs and the space of its disks. They carry the sizes and rates of all replicas only when the controller is about to
//! plan. The crate `quorate-planner` then plans on a pooled thread.
//!
//! - An unknown load is not zero. In an automatic plan, a broker without a fresh report receives nothing, and a partition
//!   without a size does not move.
//! - The image marks each automatic move (`metadata::balancer`). The mark is committed before the reassignment, and no
//!   request of an operator is committed between them. So a move is checked against every earlier request.
//! - Preferred elections avoid a *demoted* broker: one with a slow or full disk. A full disk demotes it only for the replicas
//!   on that disk.

mod absences;
#[cfg(test)]
mod balancer_test;
mod planning;
mod queue;
mod recent_moves;
mod reports;
mod situation;
mod slow_disks;
mod status;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::{
    ids::{BrokerEpoch, NodeId},
    runtime::Moment,
};
use quorate_metadata::{
    Image,
    balancer::{self, AutomaticMove, Blocker, Mode, Settings},
    tally::Tally,
    version,
};
use quorate_planner::{Broker, Goals, Move, Placer, Reason};

use self::{
    absences::Absences,
    recent_moves::RecentMoves,
    reports::{FRESH_INTERVALS, Reports},
    situation::Situation,
};
pub use self::{
    planning::{Planned, Planning},
    queue::Batch,
    slow_disks::SlowDisks,
};

/// A plan in progress is made again after as many intervals, with new sizes.
const PLAN_INTERVALS: u32 = 60;
/// The intervals between two plans for a balance.
const BALANCE_INTERVALS: u32 = 12;
/// The pause after a plan, as a multiple of its time.
const REST_FACTOR: u32 = 20;

#[derive(Debug, Default)]
pub struct Balancer {
    reports: Reports,
    situation: Situation,
    /// The last change of the situation, or request of an operator.
    changed_at: Moment,
    absences: Absences,
    demoted_since: BTreeMap<NodeId, Moment>,
    recent: RecentMoves,
    /// The brokers that the last plan was to relieve.
    relieved: BTreeSet<NodeId>,
    planned_at: Option<Moment>,
    /// The least time between two plans for the same goals.
    rest: Duration,
    /// No plan begins before this time, because an operator may send further requests.
    yields_until: Moment,
    queue: Vec<Move>,
    blockers: Vec<Blocker>,
    balances_leaders: bool,
}

impl Balancer {
    /// `balances_leaders` is `auto.leader.rebalance.enable`.
    #[must_use]
    pub fn new(now: Moment, balances_leaders: bool) -> Self {
        Self { changed_at: now, balances_leaders, ..Self::default() }
    }

    /// Records the encoded summary of a broker's load, and its full report.
    pub fn record_load(
        &mut self,
        broker: (NodeId, BrokerEpoch),
        summary: Bytes,
        full: Option<Bytes>,
        now: Moment,
    ) {
        self.reports.record(broker, summary, full, now);
    }

    /// Returns whether a broker should send its full report.
    #[must_use]
    pub fn needs_replicas(&self, node: NodeId) -> bool {
        self.reports.is_requesting(node)
    }

    /// Drops the plan, because an operator has requested a reassignment. The next one waits for further requests.
    pub fn yield_to_operator(&mut self, image: &Image, now: Moment) {
        self.yields_until = now.plus(Settings::of(image).interval);
        self.drop_plan(now);
    }

    fn drop_plan(&mut self, now: Moment) {
        (self.changed_at, self.planned_at) = (now, None);
        self.queue.clear();
    }

    /// Returns the brokers for new partitions, with their loads.
    #[must_use]
    pub fn placer(&self, tally: &Tally, now: Moment) -> Placer {
        let mut placer = Placer::default();
        for (node, broker) in self.reports.brokers(tally.image(), now) {
            let counts = tally.broker(node);
            placer.add(node, broker, counts.replicas as usize, counts.preferred_leaders as usize);
        }
        placer
    }

    /// Follows the cluster. Returns the input of a plan if one is due, whose result goes to [`Balancer::accept`].
    pub fn observe(&mut self, tally: &Tally, now: Moment, wall_ms: i64) -> Option<Planning> {
        let (image, settings) = (tally.image(), Settings::of(tally.image()));
        let mut brokers = self.reports.brokers(image, now);
        self.absences.observe(tally, balancer::is_enabled(image, wall_ms), now);
        self.recent.observe(image, now);
        let mut situation = Situation::new(image, &brokers, &self.absences.away(), wall_ms);
        if self.situation.mass_failure.is_some() && situation.mass_failure.is_none() {
            self.absences.grant_probation(&settings);
            situation = Situation::new(image, &brokers, &self.absences.away(), wall_ms);
        }
        if situation != self.situation {
            let since = |node: &NodeId| (*node, self.demoted_since.get(node).copied().unwrap_or(now));
            self.demoted_since = situation.slow.iter().map(since).collect();
            self.situation = situation;
            self.drop_plan(now);
        }
        if has_operator_moves(image) {
            self.changed_at = now;
        }
        let goals = self.goals(tally, &brokers, now);
        if goals == Goals::default() && AutomaticMove::all(image).next().is_none() {
            self.reports.cancel_request();
            self.blockers.clear();
            return None;
        }
        if !self.is_plan_due(&goals, &settings, now) {
            return None;
        }
        let mut reports =
            self.reports.collect(self.situation.active.keys().copied(), settings.interval, now)?;
        reports.retain(|node, _| brokers.get(node).is_some_and(|broker| broker.space.is_some()));
        (self.planned_at, self.relieved) = (Some(now), goals.relieve.clone());
        brokers.iter_mut().for_each(|(node, broker)| broker.is_slow |= self.absences.is_flapping(*node));
        Some(Planning { image: image.clone(), brokers, reports, goals })
    }

    fn goals(&self, tally: &Tally, brokers: &BTreeMap<NodeId, Broker>, now: Moment) -> Goals {
        let (mut goals, situation, image) = (Goals::default(), &self.situation, tally.image());
        if situation.mode == Mode::Off || situation.mass_failure.is_some() {
            return goals;
        }
        (goals.evacuate, goals.abandon) = (situation.lost.clone(), situation.stalled.clone());
        let failed = self.reports.offline_disks(image, now).filter(|(node, time)| {
            *time >= Settings::of(image).broker_timeout && tally.broker(*node).out_of_sync > 0
        });
        // Without this feature, the empty destination could be elected while that disk has the last copy.
        goals.replace_offline =
            failed.filter(|_| version::has_mirror_version(image)).map(|(node, _)| node).collect();
        let slow = self
            .demotions(image, now)
            .filter(|(node, rest)| rest.is_zero() && tally.broker(*node).out_of_sync > 0);
        goals.replace_slow = slow.map(|(node, _)| node).collect();
        let filling = brokers.iter().filter(|(node, broker)| {
            broker.space.is_some_and(|space| space.needs_relief())
                && (broker.is_disk_full || !self.recent.has_given(**node))
        });
        let queued = self.queue.iter().filter(|one| one.reason == Reason::DiskSpace);
        let relieving = queued.flat_map(|one| one.from.iter().filter(|node| !one.to.contains(node)));
        let relieving = relieving.filter(|node| self.relieved.contains(node));
        goals.relieve = filling.map(|(node, _)| node).chain(relieving).copied().collect();
        if self.balance_wait(image, now).is_none() {
            let open = brokers.values().filter(|broker| broker.is_running && !broker.is_cordoned);
            let racks = BTreeSet::from_iter(open.map(|broker| &broker.rack)).len();
            let spread = balancer::lost_racks(image).filter(|(_, count)| *count <= racks);
            goals.spread = spread.map(|(topic, _)| topic.name.clone()).collect();
            goals.balances_replicas = situation.mode == Mode::Balance;
            goals.balances_leaders = goals.balances_replicas && self.balances_leaders;
            goals.continues_balance = self.queue.iter().any(|one| one.reason == Reason::Bytes);
        }
        goals
    }

    /// Iterates over the running demoted brokers, and the times until their replicas are replaced. Such a replica may fall behind without
    /// a limit. A demotion outlasts the slowness by a probation.
    fn demotions(&self, image: &Image, now: Moment) -> impl Iterator<Item = (NodeId, Duration)> {
        let settings = Settings::of(image);
        let timeout = settings.broker_timeout.saturating_add(settings.probation);
        let running = self.demoted_since.iter().filter(|(node, _)| image.is_active(**node));
        running.map(move |(node, since)| (*node, timeout.saturating_sub(now.since(*since))))
    }

    /// Describes the condition that a balance waits for.
    fn balance_wait(&self, image: &Image, now: Moment) -> Option<String> {
        let rest = Settings::of(image).probation.saturating_sub(now.since(self.changed_at));
        if let Some(node) = self.absences.away().keys().chain(&self.situation.slow).next() {
            Some(format!("the balance waits for broker {node}"))
        } else if has_operator_moves(image) {
            Some("the balance waits for the reassignments of an operator".to_owned())
        } else {
            (!rest.is_zero())
                .then(|| format!("the balance waits {} s for the cluster to stay unchanged", seconds(rest)))
        }
    }

    fn is_plan_due(&self, goals: &Goals, settings: &Settings, now: Moment) -> bool {
        let is_repair =
            [&goals.evacuate, &goals.replace_offline, &goals.replace_slow, &goals.relieve, &goals.abandon]
                .iter()
                .any(|nodes| !nodes.is_empty());
        let pause = match self.queue.is_empty() {
            true if is_repair => settings.interval * FRESH_INTERVALS,
            true if self.recent.is_empty() => settings.interval * BALANCE_INTERVALS,
            _ => settings.interval * PLAN_INTERVALS,
        };
        let has_rested = self.planned_at.is_none_or(|at| now.since(at) >= pause.max(self.rest));
        now >= self.yields_until && (has_rested || !goals.relieve.is_subset(&self.relieved))
    }

    /// Replaces the queue, unless an operator's request has outdated the plan.
    pub fn accept(&mut self, planned: Planned, now: Moment) {
        if let Some(begun) = self.planned_at {
            self.rest = now.since(begun) * REST_FACTOR;
            (self.queue, self.blockers) = (planned.moves, planned.blockers);
        }
    }

    #[must_use]
    pub fn has_queued_moves(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Takes the moves that may start now.
    pub fn take_due(&mut self, image: &Image, now: Moment) -> Batch {
        let batch = queue::take_due(&mut self.queue, image, &self.reports.brokers(image, now), &self.recent);
        for (id, one) in &batch.0 {
            self.recent.record(*id, [&one.from, &one.to], one.load.unwrap_or_default().bytes, now);
        }
        batch
    }

    /// Returns whether taken moves may still start.
    #[must_use]
    pub fn is_plan_valid(&self, image: &Image, wall_ms: i64) -> bool {
        balancer::is_enabled(image, wall_ms) && self.situation.describes(image)
    }

    pub fn blockers(&self) -> impl Iterator<Item = Blocker> {
        self.situation.blockers().chain(self.blockers.iter().cloned())
    }
}

fn has_operator_moves(image: &Image) -> bool {
    image.reassignments.keys().any(|id| AutomaticMove::of(image, *id).is_none())
}

fn seconds(duration: Duration) -> u128 {
    duration.as_millis().div_ceil(1000)
}
