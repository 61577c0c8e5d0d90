//! The states of the brokers that a plan depends on. Any change drops the plan.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::ids::{BrokerEpoch, NodeId};
use quorate_metadata::{
    Image,
    balancer::{self, AutomaticMove, Blocker, Mode, Settings},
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
    /// The brokers to which automatic moves do not complete.
    pub(super) stalled: BTreeSet<NodeId>,
    /// Describes an outage that is more likely that of a network or a zone. Copies would only burden the remaining brokers.
    pub(super) mass_failure: Option<String>,
}

impl Situation {
    /// `away` has the brokers with replicas that are not active, and their times.
    pub(super) fn new(
        image: &Image,
        brokers: &BTreeMap<NodeId, Broker>,
        away: &BTreeMap<NodeId, Duration>,
        wall_ms: i64,
    ) -> Self {
        let settings = Settings::of(image);
        if !balancer::is_enabled(image, wall_ms) {
            return Self::default();
        }
        let select = |applies: fn(&Broker) -> bool| {
            brokers.iter().filter(move |(_, one)| applies(one)).map(|(node, _)| *node)
        };
        let is_away_for = |node: &NodeId, time: Duration| away.get(node) >= Some(&time);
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
            cordoned: select(|broker| broker.is_cordoned).collect(),
            lost: away.keys().copied().filter(|node| is_away_for(node, settings.broker_timeout)).collect(),
            stalled: stalled.collect(),
            mass_failure: mass_failure(brokers, away),
        }
    }

    /// Returns whether the same brokers are active and demoted in a later image.
    pub(super) fn describes(&self, image: &Image) -> bool {
        let active = image.brokers.values().filter(|broker| broker.is_active());
        active.map(|broker| (&broker.node, &broker.epoch)).eq(&self.active)
            && image.brokers.keys().filter(|node| balancer::is_demoted(image, **node)).eq(&self.slow)
    }

    pub(super) fn blockers(&self) -> impl Iterator<Item = Blocker> {
        self.mass_failure.iter().filter(|_| !self.lost.is_empty()).map(|outage| {
            let text =
                format!("no replica is replaced while {outage}: start them, or run 'quorate broker drain'");
            Blocker::new("many-down", text)
        })
    }
}

/// One broker is no mass failure, even if it is a whole rack.
fn mass_failure(brokers: &BTreeMap<NodeId, Broker>, away: &BTreeMap<NodeId, Duration>) -> Option<String> {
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
