//! The states of the brokers that a plan depends on. Any change drops the plan.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::{
    ids::{BrokerEpoch, NodeId},
    runtime::Moment,
};
use quorate_metadata::{
    Image,
    balancer::{self, AutomaticMove, Blocker, Mode, Settings},
    tally::Tally,
};
use quorate_planner::Broker;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Situation {
    /// `Off` during a hold too.
    pub(super) mode: Mode,
    pub(super) active: BTreeMap<NodeId, BrokerEpoch>,
    cordoned: BTreeSet<NodeId>,
    pub(super) slow: BTreeSet<NodeId>,
    /// The brokers whose replicas are replaced.
    pub(super) lost: BTreeSet<NodeId>,
    /// The lost brokers that an operator is draining.
    draining: BTreeSet<NodeId>,
    /// The brokers to which automatic moves do not complete.
    pub(super) stalled: BTreeSet<NodeId>,
    /// Describes an outage that is more likely that of a network or a zone. Copies would only burden the remaining brokers.
    pub(super) mass_failure: Option<String>,
    has_timed_out: bool,
}

impl Situation {
    /// `away_since` has the brokers with replicas that are not active.
    pub(super) fn new(
        tally: &Tally,
        brokers: &BTreeMap<NodeId, Broker>,
        away_since: &BTreeMap<NodeId, Moment>,
        (now, wall_ms): (Moment, i64),
    ) -> Self {
        let (image, settings) = (&**tally.image(), Settings::of(tally.image()));
        if !balancer::is_enabled(image, wall_ms) {
            return Self::default();
        }
        let select = |applies: fn(&Broker) -> bool| {
            brokers.iter().filter(move |(_, one)| applies(one)).map(|(node, _)| *node)
        };
        let is_away_for = |node: &NodeId, time: Duration| {
            away_since.get(node).is_some_and(|since| now.since(*since) >= time)
        };
        let cordoned = BTreeSet::from_iter(select(|broker| broker.is_cordoned));
        let timed_out = away_since.keys().filter(|node| is_away_for(node, settings.broker_timeout));
        let (draining, lost): (BTreeSet<_>, BTreeSet<_>) =
            timed_out.partition(|node| cordoned.contains(*node) && is_being_drained(image, **node));
        let adding = AutomaticMove::all(image)
            .filter_map(|(id, _)| image.reassignments.get(&id))
            .flat_map(|one| one.adding());
        let stalled = adding.filter(|node| {
            is_away_for(node, settings.probation.min(settings.broker_timeout))
                || brokers.get(node).is_some_and(|broker| broker.is_disk_full)
        });
        Self {
            mode: settings.mode,
            active: select(|broker| broker.is_running).map(|node| (node, image.broker_epoch(node))).collect(),
            slow: select(|broker| broker.is_slow).collect(),
            has_timed_out: !(lost.is_empty() && draining.is_empty()),
            stalled: stalled.collect(),
            mass_failure: mass_failure(brokers, away_since),
            cordoned,
            lost,
            draining,
        }
    }

    /// Returns whether the same brokers are active and demoted in a later image.
    pub(super) fn describes(&self, image: &Image) -> bool {
        let active = image.brokers.values().filter(|broker| broker.is_active());
        active.map(|broker| (&broker.node, &broker.epoch)).eq(&self.active)
            && image.brokers.keys().filter(|node| balancer::is_demoted(image, **node)).eq(&self.slow)
    }

    pub(super) fn blockers(&self) -> impl Iterator<Item = Blocker> {
        let outage = self.mass_failure.iter().filter(|_| self.has_timed_out).map(|outage| {
            let text =
                format!("no replica is replaced while {outage}: start them, or run 'quorate broker drain'");
            Blocker::new("many-down", text)
        });
        outage.chain(self.draining.iter().map(|node| {
            Blocker::new(
                "operator",
                format!("the lost broker {node} is left to its drain: repeat that if it was interrupted"),
            )
        }))
    }
}

fn is_being_drained(image: &Image, node: NodeId) -> bool {
    let mut removing = image
        .reassignments
        .iter()
        .filter(|(_, one)| one.original.contains(&node) && !one.target.contains(&node));
    removing.any(|(id, _)| AutomaticMove::of(image, *id).is_none())
}

/// One broker is no mass failure, even if it is a whole rack.
fn mass_failure(brokers: &BTreeMap<NodeId, Broker>, away: &BTreeMap<NodeId, Moment>) -> Option<String> {
    let running = || brokers.values().filter(|broker| broker.is_running);
    let total = running().count() + away.len();
    if away.len() > 1 && away.len() * 3 > total {
        return Some(format!("{} of {total} brokers are away", away.len()));
    }
    let racks = || away.keys().filter_map(|node| brokers.get(node)?.rack.as_ref());
    let is_down = |rack: &&String| {
        racks().filter(|other| other == rack).count() > 1
            && running().all(|broker| broker.rack.as_ref() != Some(rack))
    };
    racks().find(is_down).map(|rack| format!("all brokers of the rack {rack:?} are away"))
}
