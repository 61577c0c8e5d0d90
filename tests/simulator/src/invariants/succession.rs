//! Invariants of the generations that follow a loss of the metadata log. They hold also if the history forks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_consensus::{Epoch, LogId, NodeId, runtime::Moment};
use quorate_core::{broker::metadata_log::stopped_node, metadata::generation::Generation};
use uuid::Uuid;

use super::{Violation, ensure};
use crate::{cluster::SimulatedCluster, logs::Location, node::METADATA};

/// The longest round of discovery. A link that was healed later may have failed its requests.
const ROUND_TIMEOUT: Duration = Duration::from_millis(3200);
/// Longer than a round without faults. A node that has not changed for this time has responded in its current state.
const ROUND_DURATION: Duration = Duration::from_millis(200);
/// The words before the number of the generation in the message of a rejected node.
const REJECTION: &str = "has started generation ";

/// State of the checks.
#[derive(Default)]
pub(crate) struct Succession {
    /// Some link is cut now.
    pub(crate) is_cut: bool,
    last_cut: Option<Moment>,
    /// The state of each running node, and the time since which it has that.
    nodes: BTreeMap<NodeId, (NodeState, Moment)>,
    /// The generations that nodes have begun, with the erasures of logs before that.
    begun: BTreeMap<Uuid, (Arc<Generation>, u64)>,
    /// The logs that have had an image, with their generations.
    served: BTreeMap<LogId, Arc<Generation>>,
    /// The first time at which a rival has served, or the store was rewound.
    pub(crate) fork: Option<Moment>,
    /// The pairs of rivals of which the later one could find the other, with the place.
    contacts: Vec<(Uuid, Uuid, String)>,
    /// The logs in which nodes were rejected.
    rejected: BTreeSet<(NodeId, LogId)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct NodeState {
    process_number: u64,
    cluster: Option<Uuid>,
    /// The id of the generation in its report, which may be prepared.
    generation: Option<Uuid>,
    /// The epoch of its active controller. A round asks only controllers, so a broker has none.
    epoch: Option<Epoch>,
}

impl Succession {
    pub(crate) fn check(&mut self, cluster: &mut SimulatedCluster) -> Result<(), Violation> {
        self.observe_nodes(cluster)?;
        for (time, generation) in cluster.shared.logs.begun() {
            if !self.begun.contains_key(&generation.id) {
                self.check_beginning(cluster, time, &generation)?;
                self.begun.insert(generation.id, (generation, cluster.shared.logs.erasures()));
            }
        }
        for (one, other, place) in &self.contacts {
            let is_split = self.has_served(*one) && self.has_served(*other);
            ensure!(51, !is_split, "the rivals {one} and {other} have both served, despite {place}");
        }
        Ok(())
    }

    /// Checks the reason why a node has exited.
    pub(crate) fn check_exit(
        &mut self,
        cluster: &mut SimulatedCluster,
        node: NodeId,
        reason: &str,
    ) -> Result<(), Violation> {
        let number =
            reason.split_once(REJECTION).and_then(|(_, rest)| rest.split(' ').next()?.parse::<u64>().ok());
        let (Some(number), Some(machine)) = (number, cluster.machines.get(&node)) else { return Ok(()) };
        let stored = stopped_node::newest_image(&machine.runtime(&cluster.shared), METADATA.as_ref());
        let log_id = stored.ok().filter(|image| image.bootstrap.is_some()).map(|image| image.log_id);
        self.check(cluster)?;
        cluster.counts.rejections +=
            u64::from(log_id.is_some_and(|log_id| self.rejected.insert((node, log_id))));
        // A claim in the registry is final: every node can start that generation from there.
        let is_final = |id: &Uuid| self.has_served(*id) || cluster.shared.logs.location == Location::Store;
        let has_served = self.begun.iter().any(|(id, (record, _))| record.number == number && is_final(id));
        ensure!(49, has_served, "generation {number} has never served, and node {node} exits: {reason}");
        Ok(())
    }

    /// Forgets the rejections of a node that has lost its metadata directory.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.rejected.retain(|(rejected, _)| *rejected != node);
    }

    fn has_served(&self, id: Uuid) -> bool {
        self.served.values().any(|record| record.id == id)
    }

    fn observe_nodes(&mut self, cluster: &mut SimulatedCluster) -> Result<(), Violation> {
        let (now, before) = (cluster.shared.clock.now(), std::mem::take(&mut self.nodes));
        if self.is_cut {
            self.last_cut = Some(now);
        }
        for machine in cluster.machines.values() {
            let (node, Some(process)) = (machine.node, &machine.process) else { continue };
            let (image, Some(report)) = (process.broker.image(), process.broker.generation_report()) else {
                continue;
            };
            if let Some(record) =
                image.generation.as_ref().filter(|_| !self.served.contains_key(&image.log_id))
            {
                if self.served.values().any(|other| other.losses == record.losses) {
                    self.fork.get_or_insert(now);
                }
                self.served.insert(image.log_id, record.clone());
                let is_restore = record.loss.as_ref().is_some_and(|loss| loss.is_from_backup);
                *if is_restore { &mut cluster.counts.restores } else { &mut cluster.counts.recoveries } += 1;
            }
            if image.bootstrap.is_some() && self.rejected.contains(&(node, image.log_id)) {
                let leads = process.broker.partitions.all().iter().any(|replica| replica.progress().leads);
                ensure!(
                    48,
                    report.controller.is_none() && !leads,
                    "node {node} was rejected, and serves: {report:?}"
                );
            }
            let state = NodeState {
                process_number: machine.process_number,
                cluster: Uuid::from_slice(&report.cluster).ok(),
                generation: report.generation.map(|record| record.id),
                epoch: report.controller.filter(|_| report.is_controller).map(|_| image.epoch),
            };
            let since = before.get(&node).filter(|(last, _)| *last == state).map_or(now, |(_, since)| *since);
            self.nodes.insert(node, (state, since));
        }
        Ok(())
    }

    /// Compares a generation that has begun at `time` with all that its node could find.
    fn check_beginning(
        &mut self,
        cluster: &SimulatedCluster,
        time: Moment,
        new: &Generation,
    ) -> Result<(), Violation> {
        let rivals =
            self.begun.values().filter(|(old, _)| (old.cluster, old.losses) == (new.cluster, new.losses));
        let is_connected = self.last_cut.is_none_or(|cut| cut.plus(ROUND_TIMEOUT) <= time);
        let reachable = self.nodes.iter().filter(|(_, (state, since))| {
            is_connected && since.plus(ROUND_DURATION) <= time && state.cluster == Some(new.cluster)
        });
        for (rival, erasures) in rivals {
            let logs = &cluster.shared.logs;
            let node = reachable.clone().find(|(_, (state, _))| state.generation == Some(rival.id));
            let registry =
                (logs.location == Location::Store && logs.erasures() == *erasures).then_some("the registry");
            let place =
                node.map(|(node, _)| format!("the report of node {node}")).or(registry.map(str::to_owned));
            self.contacts.extend(place.map(|place| (rival.id, new.id, place)));
        }
        for (node, (state, _)) in reachable {
            ensure!(
                49,
                state.epoch.is_none() || state.generation == Some(new.id),
                "generation {} ({}) begins while node {node} has an active controller",
                new.number,
                new.id
            );
        }
        Ok(())
    }
}
