//! Derives the events that `quorate dev` prints from exited processes and `/readyz`: stopped nodes, elections, and the time
//! without an active controller. A pure state machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::runtime::Moment;

use crate::health::readiness::Readiness;

/// The time without an active controller after which it is reported.
const LEADERLESS_REPORT_DELAY: Duration = Duration::from_secs(5);

/// The time after which a node that is no child of this process counts as stopped when it does not respond.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct ClusterMonitor {
    node_count: usize,
    stopped: BTreeSet<i32>,
    /// Running nodes that are no children of this process, with the time of their last response.
    external: BTreeMap<i32, Moment>,
    controller: Option<Controller>,
    /// Stopped nodes whose effect on the active controller is not reported yet.
    unreported: Vec<StoppedNode>,
    leaderless_since: Option<Moment>,
    is_leaderless_reported: bool,
}

/// The active controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Controller {
    node: i32,
    epoch: u64,
}

#[derive(Clone, Copy, Debug)]
struct StoppedNode {
    node: i32,
    at: Moment,
    was_controller: bool,
}

impl ClusterMonitor {
    pub(crate) fn new(node_count: usize) -> Self {
        Self {
            node_count,
            stopped: BTreeSet::new(),
            external: BTreeMap::new(),
            controller: None,
            unreported: Vec::new(),
            leaderless_since: None,
            is_leaderless_reported: false,
        }
    }

    /// The last known active controller.
    pub(crate) fn controller(&self) -> Option<i32> {
        self.controller.map(|controller| controller.node)
    }

    /// Returns true while a duration is measured, for which the nodes must be polled often.
    pub(crate) fn is_measuring(&self) -> bool {
        !self.unreported.is_empty() || self.leaderless_since.is_some()
    }

    /// Records that the process of `node` has exited.
    pub(crate) fn node_stopped(&mut self, node: i32, now: Moment) {
        let was_controller = self.controller() == Some(node);
        self.stopped.insert(node);
        self.unreported.push(StoppedNode { node, at: now, was_controller });
        if was_controller {
            self.controller = None;
            self.leaderless_since = Some(now);
        }
    }

    /// Processes the responses of all nodes that have responded to a poll, and returns the lines to print.
    pub(crate) fn update(&mut self, responses: &BTreeMap<i32, Readiness>, now: Moment) -> Vec<String> {
        let mut lines = Vec::new();
        for (node, response) in responses {
            if let Some(last) = self.external.get_mut(node) {
                *last = now;
            }
            if self.stopped.remove(node) {
                self.external.insert(*node, now);
                self.unreported.retain(|stopped| stopped.node != *node);
                lines.push(format!(
                    "node {node} was started again outside of 'quorate dev' (pid {})",
                    response.pid
                ));
            }
        }
        let is_unresponsive = |last: &Moment| now.since(*last) >= UNRESPONSIVE_TIMEOUT;
        let external = self.external.iter().filter(|(_, last)| is_unresponsive(last));
        let unresponsive: Vec<i32> = external.map(|(node, _)| *node).collect();
        for node in unresponsive {
            self.external.remove(&node);
            let role = if self.controller() == Some(node) { ", the active controller," } else { "" };
            lines.push(format!(
                "node {node}{role} has stopped: it was started outside of 'quorate dev' and does not respond any more"
            ));
            self.node_stopped(node, now);
        }
        match self.latest_controller(responses) {
            Some(controller) => self.controller_found(controller, now, &mut lines),
            None => self.controller_missing(responses, now, &mut lines),
        }
        lines
    }

    /// The active controller of the latest epoch in `responses`, unless it has stopped.
    fn latest_controller(&self, responses: &BTreeMap<i32, Readiness>) -> Option<Controller> {
        let controllers = responses
            .values()
            .filter_map(|response| Some(Controller { node: response.leader?, epoch: response.epoch }));
        let latest = controllers.max_by_key(|controller| controller.epoch);
        latest.filter(|controller| !self.stopped.contains(&controller.node))
    }

    fn controller_found(&mut self, controller: Controller, now: Moment, lines: &mut Vec<String>) {
        let gap = self.leaderless_since.take().map(|since| now.since(since).as_millis());
        let previous = self.controller.replace(controller);
        let stopped = std::mem::take(&mut self.unreported);
        let Controller { node, epoch } = controller;
        let has_controller_stopped = stopped.iter().any(|stopped| stopped.was_controller);
        if has_controller_stopped || (gap.is_some() && self.is_leaderless_reported) {
            let gap = gap.unwrap_or_default();
            lines.push(format!("active controller: node {node} (epoch {epoch}), after {gap} ms without one"));
        } else if previous.is_some_and(|previous| previous.node != node) {
            lines.push(format!("active controller: node {node} (epoch {epoch})"));
        } else if let Some(waited) = stopped.iter().map(|stopped| now.since(stopped.at).as_millis()).max() {
            lines.push(format!("active controller: still node {node} (epoch {epoch}) after {waited} ms"));
        }
        self.is_leaderless_reported = false;
    }

    fn controller_missing(
        &mut self,
        responses: &BTreeMap<i32, Readiness>,
        now: Moment,
        lines: &mut Vec<String>,
    ) {
        self.controller = None;
        let since = *self.leaderless_since.get_or_insert(now);
        let gap = now.since(since);
        if gap < LEADERLESS_REPORT_DELAY || self.is_leaderless_reported {
            return;
        }
        self.is_leaderless_reported = true;
        let reason = responses.values().find_map(|response| response.reason.clone());
        let reason = reason.unwrap_or_else(|| "no node responds".to_owned());
        let running = self.node_count.saturating_sub(self.stopped.len());
        lines.push(format!(
            "no active controller for {} ms; {running} of {} nodes are running; {reason}",
            gap.as_millis(),
            self.node_count
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::readiness::{Progress, readiness};
    use quorate_consensus::ids::NodeId;

    fn at(ms: u64) -> Moment {
        Moment(ms * 1_000_000)
    }

    fn responses(nodes: &[(i32, Option<i32>, u64)]) -> BTreeMap<i32, Readiness> {
        let response = |(node, leader, epoch): &(i32, Option<i32>, u64)| {
            let mut response = readiness(NodeId(*node), &Progress::default());
            (response.leader, response.epoch) = (*leader, *epoch);
            response.reason = Some("waiting for an election".to_owned());
            (*node, response)
        };
        nodes.iter().map(response).collect()
    }

    fn three_nodes_with_controller_1() -> ClusterMonitor {
        let mut monitor = ClusterMonitor::new(3);
        assert!(monitor.update(&responses(&[(1, Some(1), 4), (2, Some(1), 4)]), at(0)).is_empty());
        monitor
    }

    #[test]
    fn the_time_without_an_active_controller_is_reported_after_the_election() {
        let mut monitor = three_nodes_with_controller_1();
        monitor.node_stopped(1, at(1000));
        assert!(monitor.is_measuring());
        assert!(
            monitor.update(&responses(&[(2, Some(1), 4), (3, Some(1), 4)]), at(1100)).is_empty(),
            "stale responses"
        );
        assert!(monitor.update(&responses(&[(2, None, 5), (3, Some(1), 4)]), at(1300)).is_empty());
        let lines = monitor.update(&responses(&[(2, Some(3), 5), (3, Some(3), 5)]), at(1800));
        assert_eq!(lines, ["active controller: node 3 (epoch 5), after 800 ms without one"]);
        assert!(!monitor.is_measuring());
    }

    #[test]
    fn the_active_controller_is_confirmed_after_another_node_has_stopped() {
        let mut monitor = three_nodes_with_controller_1();
        monitor.node_stopped(2, at(1000));
        let lines = monitor.update(&responses(&[(1, Some(1), 4), (3, Some(1), 4)]), at(1010));
        assert_eq!(lines, ["active controller: still node 1 (epoch 4) after 10 ms"]);
    }

    #[test]
    fn the_loss_of_the_majority_is_reported_once_with_its_reason() {
        let mut monitor = three_nodes_with_controller_1();
        monitor.node_stopped(1, at(0));
        monitor.node_stopped(2, at(100));
        let cut = responses(&[(3, None, 4)]);
        assert!(monitor.update(&cut, at(200)).is_empty());
        let lost = ["no active controller for 5000 ms; 1 of 3 nodes are running; waiting for an election"];
        assert_eq!(monitor.update(&cut, at(5000)), lost);
        assert!(monitor.update(&cut, at(9000)).is_empty());
        let lines = monitor.update(&responses(&[(2, Some(3), 6), (3, Some(3), 6)]), at(9500));
        let restarted =
            format!("node 2 was started again outside of 'quorate dev' (pid {})", std::process::id());
        assert_eq!(
            lines,
            [restarted.as_str(), "active controller: node 3 (epoch 6), after 9500 ms without one"]
        );
    }

    #[test]
    fn a_node_started_outside_of_dev_counts_as_stopped_when_it_does_not_respond() {
        let mut monitor = three_nodes_with_controller_1();
        monitor.node_stopped(2, at(0));
        monitor.update(&responses(&[(1, Some(1), 4)]), at(10));
        assert_eq!(monitor.update(&responses(&[(1, Some(1), 4), (2, Some(1), 4)]), at(5000)).len(), 1);
        let alone = responses(&[(1, Some(1), 4)]);
        assert!(monitor.update(&alone, at(5900)).is_empty(), "it may respond late");
        let lines = monitor.update(&alone, at(6000));
        assert_eq!(
            lines[0],
            "node 2 has stopped: it was started outside of 'quorate dev' and does not respond any more"
        );
        assert!(lines[1].starts_with("active controller: still node 1"), "{lines:?}");
        assert!(monitor.update(&alone, at(9000)).is_empty());
    }

    #[test]
    fn a_change_of_the_active_controller_is_reported() {
        let mut monitor = three_nodes_with_controller_1();
        let lines = monitor.update(&responses(&[(1, Some(2), 5)]), at(10));
        assert_eq!(lines, ["active controller: node 2 (epoch 5)"]);
    }
}
