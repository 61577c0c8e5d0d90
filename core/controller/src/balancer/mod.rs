//! The balancer of the active controller: it replaces the replicas of lost brokers, relieves filling disks, and evens out the load.
//!
//! ```text
//!   situation ──a goal is due──► request replicas ──reports──► plan ──► queue ──a few at a time──► reassignments
//!       ▲                                                                │
//!       └──────────────── a change of the brokers drops it ──────────────┘
//! ```
//! It decides from the state, not from events, and stores no plan. Its timers start with the controller's epoch.

#[cfg(test)]
mod balancer_test;
mod planning;
mod queue;
mod reports;
mod situation;
mod slow_disks;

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
    balancer::{self, AutomaticMove, BalancerStatus, Blocker, Mode, MoveStatus, Settings},
    configs::{Values, keys},
    settings::is_cleanup_paused,
    tally::Tally,
};
use quorate_planner::{Broker, Goals, Move, Placer, Reason};

pub use self::{
    planning::{Planned, Planning},
    queue::Batch,
    slow_disks::SlowDisks,
};
use self::{
    reports::{FRESH_INTERVALS, Reports},
    situation::Situation,
};

/// A plan in progress is made again after as many intervals, with new sizes.
const PLAN_INTERVALS: u32 = 60;
/// The pause after a plan, as a multiple of its time.
const REST_FACTOR: u32 = 20;

#[derive(Debug, Default)]
pub struct Balancer {
    reports: Reports,
    situation: Situation,
    /// The last change of the situation, or request of an operator.
    changed_at: Moment,
    away_since: BTreeMap<NodeId, Moment>,
    /// The last time at which an automatic move was taking a replica from each broker.
    gave_at: BTreeMap<NodeId, Moment>,
    /// The brokers that the last plan was to relieve.
    relieved: BTreeSet<NodeId>,
    planned_at: Option<Moment>,
    rest_until: Moment,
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
        self.rest_until = self.rest_until.max(now.plus(Settings::of(image).interval));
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
        let brokers = self.reports.brokers(image, now);
        let away = tally.brokers_with_replicas().filter(|node| !image.is_active(*node));
        self.away_since =
            away.map(|node| (node, self.away_since.get(&node).copied().unwrap_or(now))).collect();
        let situation = Situation::new(tally, &brokers, &self.away_since, (now, wall_ms));
        if situation != self.situation {
            (self.situation, self.blockers) = (situation, Vec::new());
            self.drop_plan(now);
        }
        for (id, _) in AutomaticMove::all(image) {
            let moving = image.reassignments.get(&id).zip(image.partition(id));
            self.gave_at
                .extend(moving.iter().flat_map(|(one, state)| one.removing(state)).map(|node| (node, now)));
        }
        self.gave_at.retain(|_, at| now.since(*at) < settings.settling_time());
        let goals = self.goals(image, &brokers, now);
        if goals == Goals::default() {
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
        Some(Planning { image: image.clone(), brokers, reports, goals })
    }

    fn goals(&self, image: &Image, brokers: &BTreeMap<NodeId, Broker>, now: Moment) -> Goals {
        let (mut goals, situation) = (Goals::default(), &self.situation);
        if situation.mode == Mode::Off || situation.mass_failure.is_some() {
            return goals;
        }
        (goals.evacuate, goals.abandon) = (situation.lost.clone(), situation.stalled.clone());
        // Deleted files keep their space for a while.
        let filling = brokers.iter().filter(|(node, broker)| {
            broker.space.is_some_and(|space| space.needs_relief())
                && (broker.is_disk_full || !self.gave_at.contains_key(node))
        });
        let queued = self.queue.iter().filter(|one| one.reason == Reason::DiskSpace);
        let relieving = queued.flat_map(|one| one.from.iter().filter(|node| !one.to.contains(node)));
        let relieving = relieving.filter(|node| self.relieved.contains(node));
        goals.relieve = filling.map(|(node, _)| node).chain(relieving).copied().collect();
        goals.balances_replicas = situation.mode == Mode::Balance && self.balance_wait(image, now).is_none();
        goals.balances_leaders = goals.balances_replicas && self.balances_leaders;
        goals
    }

    /// Describes the condition that a balance waits for.
    fn balance_wait(&self, image: &Image, now: Moment) -> Option<String> {
        let rest = Settings::of(image).probation.saturating_sub(now.since(self.changed_at));
        if let Some(node) = self.away_since.keys().chain(&self.situation.slow).next() {
            Some(format!("the balance waits for broker {node}"))
        } else if image.reassignments.len() > AutomaticMove::all(image).count() {
            Some("the balance waits for the reassignments of an operator".to_owned())
        } else {
            (!rest.is_zero())
                .then(|| format!("the balance waits {} s for the cluster to stay unchanged", seconds(rest)))
        }
    }

    fn is_plan_due(&self, goals: &Goals, settings: &Settings, now: Moment) -> bool {
        let is_repair = !(goals.evacuate.is_empty() && goals.relieve.is_empty() && goals.abandon.is_empty());
        let pause = match self.queue.is_empty() {
            _ if !goals.relieve.is_subset(&self.relieved) => Duration::ZERO,
            false => settings.interval * PLAN_INTERVALS,
            true if is_repair => settings.interval * FRESH_INTERVALS,
            true if self.gave_at.is_empty() => settings.settling_time(),
            true => return false,
        };
        now >= self.rest_until && self.planned_at.is_none_or(|at| now.since(at) >= pause)
    }

    /// Replaces the queue, unless an operator's request has outdated the plan.
    pub fn accept(&mut self, planned: Planned, now: Moment) {
        if let Some(begun) = self.planned_at {
            self.rest_until = now.plus(now.since(begun) * REST_FACTOR);
            (self.queue, self.blockers) = (planned.moves, planned.blockers);
        }
    }

    #[must_use]
    pub fn has_queued_moves(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Takes the moves that may start now.
    pub fn take_due(&mut self, image: &Image, now: Moment) -> Batch {
        queue::take_due(&mut self.queue, image, &self.reports.brokers(image, now))
    }

    /// Returns whether taken moves may still start.
    #[must_use]
    pub fn is_plan_valid(&self, image: &Image, wall_ms: i64) -> bool {
        balancer::is_enabled(image, wall_ms) && self.situation.describes(image)
    }

    pub fn blockers(&self) -> impl Iterator<Item = Blocker> {
        self.situation.blockers().chain(self.blockers.iter().cloned())
    }

    #[must_use]
    pub fn status(&self, image: &Image, now: Moment, wall_ms: i64) -> BalancerStatus {
        let (mut status, settings) = (BalancerStatus::default(), Settings::of(image));
        status.is_mode_unset = balancer::is_mode_unset(image);
        let mode = Values::of(&image.cluster_configs).get(keys::QUORATE_BALANCER_MODE);
        status.mode = if status.is_mode_unset { "off".to_owned() } else { mode };
        status.held_until_ms = Some(settings.hold_until_ms).filter(|until| *until > wall_ms);
        status.demoted = balancer::demoted(image).collect();
        status.moves.extend(AutomaticMove::all(image).filter_map(|(id, mark)| {
            let (mut one, moving) = (MoveStatus::default(), image.reassignments.get(&id)?);
            (one.topic, one.index) = (image.topics.get(&id.topic)?.name.to_string(), id.index);
            (one.reason, one.bytes) = (mark.reason, mark.bytes * moving.adding().count() as u64);
            [one.from, one.to] =
                [&moving.original, &moving.target].map(|nodes| nodes.iter().map(|node| node.0).collect());
            Some(one)
        }));
        status.queued_moves = self.queue.len() as u64;
        status.queued_bytes = self.queue.iter().filter_map(Move::bytes).sum();
        status.blockers = self.blockers().collect();
        if settings.mode != Mode::Off && is_cleanup_paused(image) {
            status.waits.push("no move starts until 'quorate consensus resume-cleanup'".to_owned());
        }
        for (node, since) in self.away_since.iter().filter(|_| self.situation.mode != Mode::Off) {
            let rest = seconds(settings.broker_timeout.saturating_sub(now.since(*since)));
            status.waits.extend(
                (rest > 0).then(|| format!("broker {node} is away: its replicas are replaced in {rest} s")),
            );
        }
        status.waits.extend(self.balance_wait(image, now).filter(|_| self.situation.mode == Mode::Balance));
        status
    }
}

fn seconds(duration: Duration) -> u128 {
    duration.as_millis().div_ceil(1000)
}
