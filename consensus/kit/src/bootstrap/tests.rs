//! Checks the bootstrap protocol in every order of messages, crashes and lost disks, and its durable state.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use quorate_consensus::{
    LogId,
    ids::{DirectoryId, NodeId},
    runtime::simulated::Crash,
};
use uuid::Uuid;

use super::{Bootstrap, BootstrapConfig, InitialCluster, NodeInfo, Phase, StateMachine};
use crate::testing::Machine;

fn endpoints(nodes: i32) -> BTreeMap<NodeId, String> {
    (0..nodes).map(|node| (NodeId(node), format!("n{node}:9"))).collect()
}

/// Returns empty endpoints: the exploration copies very many states.
fn empty_endpoints(nodes: i32) -> BTreeMap<NodeId, String> {
    (0..nodes).map(|node| (NodeId(node), String::new())).collect()
}

fn directory_id(node: i32, wipes: u8) -> DirectoryId {
    DirectoryId(Uuid::from_bytes([u8::try_from(node).unwrap() * 16 + wipes + 1; 16]))
}

/// The state of all nodes, and of one message that arrives late.
#[derive(Clone, Hash)]
struct Cluster {
    nodes: Vec<StateMachine>,
    wipes: Vec<u8>,
    /// The number of cluster ids in use.
    ids: u8,
    delayed: Option<(usize, NodeInfo)>,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    /// The first node sends its state to the second.
    Send(usize, usize),
    /// The same, but the message is delivered later.
    Delay(usize, usize),
    Deliver,
    Crash(usize),
    /// The node restarts with an empty disk.
    Wipe(usize),
}

impl Cluster {
    fn new(nodes: i32) -> Self {
        let new = |node| {
            StateMachine::new(NodeId(node), directory_id(node, 0), empty_endpoints(nodes), Phase::Empty)
        };
        let wipes = (0..nodes).map(|_| 0).collect();
        Self { nodes: (0..nodes).map(new).collect(), wipes, ids: 0, delayed: None }
    }

    fn receive(&mut self, node: usize, info: NodeInfo) {
        self.nodes[node].handle_peer(info);
        self.advance(node);
    }

    fn advance(&mut self, node: usize) {
        while let Some(phase) = self.nodes[node].next_phase(LogId([self.ids + 1; 16])) {
            if let Phase::Prepared(cluster) = &phase {
                self.ids = self.ids.max(cluster.log_id.0[0]);
            }
            self.nodes[node].enter(phase);
        }
    }

    fn restart(&mut self, node: usize, phase: Phase) {
        let id = i32::try_from(node).unwrap();
        let endpoints = empty_endpoints(i32::try_from(self.nodes.len()).unwrap());
        self.nodes[node] =
            StateMachine::new(NodeId(id), directory_id(id, self.wipes[node]), endpoints, phase);
        self.advance(node);
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Send(from, to) => self.receive(to, self.nodes[from].info().clone()),
            Action::Delay(from, to) => self.delayed = Some((to, self.nodes[from].info().clone())),
            Action::Deliver => {
                if let Some((to, info)) = self.delayed.take() {
                    self.receive(to, info);
                }
            }
            Action::Crash(node) => self.restart(node, self.nodes[node].info().phase.clone()),
            Action::Wipe(node) => {
                self.wipes[node] += 1;
                self.restart(node, Phase::Empty);
            }
        }
    }

    fn actions(&self, wipes_max: u8, delays: bool) -> Vec<Action> {
        let mut actions = Vec::new();
        for from in 0..self.nodes.len() {
            for to in (0..self.nodes.len()).filter(|to| *to != from) {
                actions.push(Action::Send(from, to));
                if delays && self.delayed.is_none() {
                    actions.push(Action::Delay(from, to));
                }
            }
            actions.push(Action::Crash(from));
            if self.wipes.iter().sum::<u8>() < wipes_max {
                actions.push(Action::Wipe(from));
            }
        }
        if self.delayed.is_some() {
            actions.push(Action::Deliver);
        }
        actions
    }

    fn prepared_or_complete(&self) -> usize {
        self.nodes.iter().filter(|node| node.info().phase != Phase::Empty).count()
    }

    fn complete(&self) -> impl Iterator<Item = (usize, &InitialCluster)> {
        self.nodes.iter().enumerate().filter_map(|(node, machine)| match &machine.info().phase {
            Phase::Complete(cluster) => Some((node, cluster)),
            Phase::Empty | Phase::Prepared(_) => None,
        })
    }

    /// Checks the invariants.
    fn check(&self) {
        for (node, cluster) in self.complete() {
            let voter = &cluster.voters[&NodeId(i32::try_from(node).unwrap())];
            assert_eq!(
                voter.directory_id,
                self.nodes[node].info().directory_id,
                "a wiped node is not a voter"
            );
            for (other, another) in self.complete() {
                assert_eq!(cluster.log_id, another.log_id, "nodes {node} and {other} are in two clusters");
            }
        }
    }

    /// Returns whether all nodes complete the bootstrap once all messages arrive.
    fn can_complete(&self) -> bool {
        let mut cluster = self.clone();
        cluster.delayed = None;
        for _ in 0..6 {
            for from in 0..cluster.nodes.len() {
                for to in (0..cluster.nodes.len()).filter(|to| *to != from) {
                    cluster.perform(Action::Send(from, to));
                }
            }
        }
        cluster.complete().count() == cluster.nodes.len()
    }
}

/// Checks every reachable state. Returns the number of states.
fn explore(nodes: i32, wipes_max: u8, delays: bool) -> usize {
    let mut seen = BTreeSet::new();
    let mut first = Cluster::new(nodes);
    first.advance(0);
    let mut unexplored = vec![first];
    while let Some(cluster) = unexplored.pop() {
        cluster.check();
        if cluster.wipes.iter().all(|wipes| *wipes == 0) {
            assert!(cluster.can_complete(), "without a lost disk every bootstrap completes");
        }
        for action in cluster.actions(wipes_max, delays) {
            let mut next = cluster.clone();
            next.perform(action);
            let mut hasher = DefaultHasher::new();
            next.hash(&mut hasher);
            if seen.insert(hasher.finish()) {
                unexplored.push(next);
            }
        }
    }
    seen.len()
}

#[test]
fn a_single_voter_completes_the_bootstrap_alone() {
    let mut cluster = Cluster::new(1);
    cluster.advance(0);
    assert_eq!(cluster.complete().count(), 1);
}

#[test]
fn no_order_of_messages_crashes_and_lost_disks_forms_two_clusters() {
    let mut states = 0;
    for (nodes, wipes_max, delays) in [(2, 2, true), (3, 0, false), (3, 1, false)] {
        let found = explore(nodes, wipes_max, delays);
        println!("{nodes} nodes, {wipes_max} lost disks, delays {delays}: {found} states");
        states += found;
    }
    assert!(states > 1000);
}

#[test]
fn random_runs_with_more_lost_disks_form_no_second_cluster() {
    let rng = quorate_consensus::runtime::Rng::seeded(11);
    for _ in 0..300 {
        let mut cluster = Cluster::new(3);
        for _ in 0..120 {
            let actions = cluster.actions(4, true);
            let action = actions[usize::try_from(rng.below(actions.len() as u64)).unwrap()];
            cluster.perform(action);
            cluster.check();
        }
    }
}

#[test]
fn two_wiped_nodes_of_three_form_no_cluster() {
    let mut cluster = Cluster::new(3);
    for (from, to) in [(1, 0), (2, 0), (0, 1), (0, 2), (1, 0), (2, 0), (0, 1), (0, 2)] {
        cluster.perform(Action::Send(from, to));
    }
    assert_eq!(cluster.complete().count(), 3);
    cluster.perform(Action::Wipe(0));
    cluster.perform(Action::Wipe(1));
    assert!(!cluster.can_complete());
    assert_eq!(cluster.prepared_or_complete(), 1);
}

#[test]
fn another_list_of_voters_and_a_copied_directory_block_the_bootstrap() {
    let mut cluster = Cluster::new(2);
    let mut other_list = cluster.nodes[1].info().clone();
    other_list.listed.insert(NodeId(7));
    cluster.receive(0, other_list);
    assert_eq!(cluster.prepared_or_complete(), 0);
    let mut copy = cluster.nodes[1].info().clone();
    copy.directory_id = cluster.nodes[0].info().directory_id;
    cluster.receive(0, copy);
    assert_eq!(cluster.prepared_or_complete(), 0);
    cluster.perform(Action::Send(1, 0));
    assert_eq!(cluster.prepared_or_complete(), 1);
}

fn config(node: i32) -> BootstrapConfig {
    BootstrapConfig {
        node: NodeId(node),
        directory_id: directory_id(node, 0),
        voters: endpoints(2),
        path: "/data/raft/founding".into(),
    }
}

/// Exchanges the state of two nodes until both have completed. Returns false if the disk of the first one fails.
async fn exchange(first: &Bootstrap, second: &Bootstrap) -> bool {
    for _ in 0..6 {
        if first.handle_peer(second.info()).await.is_err() {
            return false;
        }
        second.handle_peer(first.info()).await.unwrap();
    }
    true
}

#[tokio::test(start_paused = true)]
async fn a_power_loss_at_each_write_and_sync_of_the_bootstrap_leaves_one_cluster() {
    let mut power_losses = 0;
    for (victim, crash) in [
        (0, Crash::PowerLoss),
        (0, Crash::PowerLossDuringWriteback),
        (1, Crash::PowerLoss),
        (1, Crash::PowerLossDuringWriteback),
    ] {
        for operations in 0.. {
            let machines = [Machine::new(operations), Machine::new(operations + 1000)];
            let processes = machines.each_ref().map(Machine::process);
            machines[victim].disk.cut_power_after(operations);
            let open = |node: usize, process| Bootstrap::open(config(i32::try_from(node).unwrap()), process);
            let survivor = open(1 - victim, &processes[1 - victim]).unwrap();
            let is_complete = match open(victim, &processes[victim]) {
                Ok(bootstrap) => exchange(&bootstrap, &survivor).await,
                Err(_) => false,
            };
            machines[victim].crash(&processes[victim], crash);
            let process = machines[victim].process();
            let restarted = open(victim, &process).unwrap();
            assert!(exchange(&restarted, &survivor).await);
            let [id, other] = [&restarted, &survivor].map(|node| node.initial_cluster().expect("complete").0);
            assert_eq!(id, other);
            if is_complete {
                break;
            }
            power_losses += 1;
        }
    }
    println!("cut the power at {power_losses} writes and syncs");
    assert!(power_losses > 30);
}

#[tokio::test(start_paused = true)]
async fn the_status_of_a_wiped_voter_names_the_cluster_that_it_was_in() {
    let machines = [Machine::new(1), Machine::new(2)];
    let processes = machines.each_ref().map(Machine::process);
    let first = Bootstrap::open(config(0), &processes[0]).unwrap();
    let second = Bootstrap::open(config(1), &processes[1]).unwrap();
    assert!(exchange(&first, &second).await);
    let wiped = BootstrapConfig { directory_id: directory_id(1, 1), ..config(1) };
    let wiped = Bootstrap::open(wiped, &Machine::new(3).process()).unwrap();
    wiped.handle_peer(first.info()).await.unwrap();
    assert_eq!(wiped.initial_cluster(), None);
    let status = wiped.status().to_string();
    assert!(status.contains("node 0 at n0:9") && status.contains("in which node 1 is a voter"), "{status}");
}
