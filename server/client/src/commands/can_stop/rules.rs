//! Decides whether nodes can stop, from a description of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::terminal::{plural::plural, table::list};

/// Partitions that a sentence names.
const NAMES_MAX: usize = 5;

pub(super) struct State {
    pub(super) nodes: BTreeSet<i32>,
    pub(super) partitions: Vec<Partition>,
    pub(super) quorum: Quorum,
}

pub(super) struct Partition {
    pub(super) name: String,
    /// Without the replicas that a reassignment adds.
    pub(super) replication_factor: usize,
    pub(super) isr: Vec<i32>,
    pub(super) min_isr: usize,
}

pub(super) struct Quorum {
    /// With an external store, the running controllers.
    pub(super) voters: BTreeMap<i32, Voter>,
    /// The number of controllers in the configuration.
    pub(super) listed: usize,
    /// The quorum is that of the store, so one controller is enough.
    pub(super) is_external: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Voter {
    CaughtUp,
    Lagging,
    Down,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// Reasons to wait.
    pub(super) obstacles: Vec<String>,
    /// Outages that no wait prevents.
    pub(super) warnings: Vec<String>,
}

impl State {
    /// Checks several stops, each of nodes that are down at the same time.
    pub(super) fn check(&self, stops: &[BTreeSet<i32>]) -> Verdict {
        let mut verdict = Verdict::default();
        let (avoidable, unavoidable): (Vec<_>, Vec<_>) =
            self.endangered(stops).partition(|one| one.is_redundant());
        verdict.obstacles.extend(describe(&avoidable, "would be below min.insync.replicas"));
        let outage =
            "cannot take writes during the stop, as there are no more replicas than min.insync.replicas";
        verdict.warnings.extend(describe(&unavoidable, outage));
        let quorum = &self.quorum;
        for stop in stops.iter().filter(|stop| quorum.needs(stop)) {
            let outage = format!("no controller could be active without node {}", list(stop));
            if quorum.has_spare_controller() {
                verdict.obstacles.push(format!("{outage}: {}", quorum.describe()));
            } else {
                verdict.warnings.push(format!("{outage}, as the cluster has too few of them"));
            }
        }
        verdict
    }

    /// Iterates over the partitions that one of the stops leaves below their minimum ISR.
    pub(super) fn endangered(&self, stops: &[BTreeSet<i32>]) -> impl Iterator<Item = &Partition> {
        self.partitions.iter().filter(move |one| stops.iter().any(|stop| one.needs(stop)))
    }
}

impl Partition {
    /// Returns whether a complete ISR has a replica to spare.
    pub(super) fn is_redundant(&self) -> bool {
        self.replication_factor > self.min_isr
    }

    fn needs(&self, stop: &BTreeSet<i32>) -> bool {
        let remaining = self.isr.iter().filter(|node| !stop.contains(node)).count();
        remaining < self.isr.len() && remaining < self.min_isr.min(self.replication_factor)
    }
}

fn describe(partitions: &[&Partition], consequence: &str) -> Option<String> {
    let name = |one: &&Partition| format!("{} (isr {}, minimum {})", one.name, list(&one.isr), one.min_isr);
    let names: Vec<String> = partitions.iter().take(NAMES_MAX).map(name).collect();
    let more = if partitions.len() > NAMES_MAX { " and others" } else { "" };
    (!names.is_empty()).then(|| {
        format!("{} {consequence}: {}{more}", plural(partitions.len(), "partition"), names.join(", "))
    })
}

impl Quorum {
    fn required(&self) -> usize {
        if self.is_external { 1 } else { self.voters.len() / 2 + 1 }
    }

    pub(super) fn needs(&self, stop: &BTreeSet<i32>) -> bool {
        let remaining =
            self.voters.iter().filter(|(node, state)| **state == Voter::CaughtUp && !stop.contains(node));
        self.voters.iter().any(|(node, state)| *state != Voter::Down && stop.contains(node))
            && remaining.count() < self.required()
    }

    /// Two voters of three that are listed are in the middle of a replacement.
    fn has_spare_controller(&self) -> bool {
        (self.is_external || self.voters.len() > 1) && self.voters.len().max(self.listed) > self.required()
    }

    fn describe(&self) -> String {
        let states = self.voters.iter().map(|(node, state)| match state {
            Voter::CaughtUp => format!("{node} is running"),
            Voter::Lagging => format!("{node} lags"),
            Voter::Down => format!("{node} does not respond"),
        });
        let states = states.collect::<Vec<_>>().join(", ");
        match self.is_external {
            true => format!("one must remain, and controller {states}"),
            false => format!("{} must remain, and voter {states}", plural(self.required(), "voter")),
        }
    }
}
