//! An operator runs the commands for a loss of the metadata log at random: on any node, twice, in vain, and amid faults. The log
//! may or may not be lost. Afterwards the [runbook] must bring the cluster back, with all records that have survived on a disk.

mod mistakes;
mod runbook;
mod supervisor;

use std::{sync::Arc, time::Duration};

use quorate_consensus::{NodeId, runtime::simulated::Crash};
use quorate_core::metadata::Image;

pub use self::mistakes::Mistake;
use self::supervisor::Supervisor;
use crate::{
    Violation, client,
    cluster::SimulatedCluster,
    commands::Command,
    faults::{advance, advance_until},
    invariants::{ensure, surviving_records::is_retention_raised},
    logs::{Location, StoreBackup},
    topics::{BRIEF, ORDERS},
};

/// The faults and commands of a run.
const ACTIONS: u64 = 9;
/// Time for each step of the cluster before the first fault.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
const FAILOVER_DURATION: Duration = Duration::from_secs(2);
/// More than any command writes.
const DISK_OPERATIONS_MAX: u64 = 16;

struct TiredOperator<'a> {
    nodes: Supervisor<'a>,
    backups: Vec<Arc<Image>>,
    store_backup: StoreBackup,
    /// No fault replaces the disk of this node.
    survivor: NodeId,
}

pub(super) async fn play(cluster: &mut SimulatedCluster, first: Option<Mistake>) -> Result<(), Violation> {
    let (survivor, store_backup) = (cluster.any_voter(), StoreBackup::default());
    let mut operator =
        TiredOperator { nodes: Supervisor::new(cluster), backups: Vec::new(), store_backup, survivor };
    let first = first.or_else(|| Mistake::ALL.get(operator.below(6) as usize).copied());
    operator.set_up(first == Some(Mistake::OutdatedImage)).await?;
    match first {
        Some(mistake) => operator.make(mistake).await?,
        None => operator.lose_log().await?,
    }
    for _ in 0..ACTIONS {
        if !operator.nodes.cluster.begin_event() {
            continue;
        }
        operator.act().await?;
        operator.pause().await?;
        operator.nodes.observe_disks();
    }
    let mut nodes = operator.nodes;
    let repaired = runbook::repair(&mut nodes, &operator.backups).await;
    nodes.observe_disks();
    nodes.records.check(nodes.cluster).and(repaired)
}

impl TiredOperator<'_> {
    /// Takes backups before the topics exist and before a retention is raised. The survivor may miss that change too.
    async fn set_up(&mut self, is_survivor_down: bool) -> Result<(), Violation> {
        // The applications of a migration change the retention themselves.
        if self.nodes.cluster.shared.site.is_some() {
            crate::tiering::heal(self.nodes.cluster);
            crate::machine_faults::restore_replication(self.nodes.cluster).await?;
            self.back_up();
            return Ok(());
        }
        self.wait_for_images(|image| image.controller.is_some()).await?;
        self.back_up();
        self.wait_for_images(|image| [ORDERS, BRIEF].iter().all(|topic| image.topic(topic.name).is_some()))
            .await?;
        advance(self.nodes.cluster, Duration::from_secs(1)).await?;
        self.back_up();
        let topology = &self.nodes.cluster.shared.topology;
        if is_survivor_down && topology.voters.len() > 2 && topology.brokers.len() > 1 {
            self.nodes.cluster.crash(self.survivor, Crash::Process).await;
            self.nodes.crash(self.survivor, Crash::Process).await?;
            advance(self.nodes.cluster, FAILOVER_DURATION).await?;
        }
        client::configure(&self.nodes.cluster.shared, BRIEF, ("retention.ms", "-1"));
        self.wait_for_images(is_retention_raised).await?;
        let cluster = &mut *self.nodes.cluster;
        self.nodes.records.protect(&cluster.expected.newest(), cluster.shared.clock.now());
        advance(cluster, cluster.random_duration(500, 3000)).await
    }

    async fn wait_for_images(&mut self, condition: impl Fn(&Image) -> bool) -> Result<(), Violation> {
        let holds = |cluster: &SimulatedCluster| {
            let mut processes = cluster.machines.values().filter_map(|machine| machine.process.as_ref());
            processes.all(|process| condition(&process.broker.image()))
        };
        let is_reached = advance_until(self.nodes.cluster, SETUP_TIMEOUT, holds).await?;
        ensure!(40, is_reached, "a cluster without faults makes no progress");
        Ok(())
    }

    async fn act(&mut self) -> Result<(), Violation> {
        let (node, has_store) = (self.nodes.cluster.any_node(), self.has_store());
        match self.below(21) {
            0 => self.lose_log().await?,
            20 => {
                let nodes = self.any_nodes();
                for node in &nodes {
                    self.nodes.lose_metadata(*node).await?;
                }
                self.start(nodes).await?;
            }
            1 => self.back_up(),
            2 => self.cut_off(node)?,
            3 | 4 => self.nodes.heal_links()?,
            5 | 6 => {
                for node in self.any_nodes() {
                    self.nodes.crash(node, self.any_crash()).await?;
                }
            }
            7..=9 => self.start(self.nodes.cluster.nodes()).await?,
            10..=13 => {
                let without = if self.below(4) == 0 { vec![node.0] } else { Vec::new() };
                self.run_commands(&Command::Recover { without }, self.any_nodes()).await?;
            }
            14 | 15 => self.restore().await?,
            16 | 17 if has_store => self.run_commands(&Command::AcceptRestore, self.most_nodes()).await?,
            16 => self.make(self.nodes.cluster.any_of(&Mistake::ALL).unwrap_or(Mistake::Rivals)).await?,
            _ => self.run_commands(&Command::Rejoin, self.any_nodes()).await?,
        }
        Ok(())
    }

    /// A lost disk or two, or a store that is emptied or rewound. The remaining nodes may lose their power too.
    async fn lose_log(&mut self) -> Result<(), Violation> {
        let others = self.nodes.cluster.nodes().into_iter().filter(|node| *node != self.survivor);
        let count =
            if self.has_store() { self.below(5).saturating_sub(2) } else { self.below(4).clamp(1, 2) };
        let emptied: Vec<NodeId> = others.take(count as usize).collect();
        if self.below(2) == 0 {
            for node in self.any_nodes() {
                self.nodes.crash(node, self.any_crash()).await?;
            }
        }
        for node in &emptied {
            self.nodes.replace_disk(*node).await?;
        }
        if self.has_store() {
            self.nodes.restore_store((self.below(2) > 0).then_some(&self.store_backup))?;
        }
        self.start(emptied).await
    }

    fn back_up(&mut self) {
        let cluster = &mut *self.nodes.cluster;
        self.store_backup = cluster.shared.logs.back_up_store();
        let brokers = cluster.machines.values().filter_map(|machine| Some(&machine.process.as_ref()?.broker));
        let serving =
            brokers.filter(|broker| broker.generation_report().is_some_and(|one| one.controller.is_some()));
        let image = serving.map(|broker| broker.image_arc()).find(|image| runbook::is_own(cluster, image));
        cluster.note(format!("backups are taken, at index {:?}", image.as_ref().map(|image| image.index)));
        self.backups.extend(image);
    }

    async fn restore(&mut self) -> Result<(), Violation> {
        let Some(backup) = self.backups.get(self.below(self.backups.len() as u64) as usize).cloned() else {
            return Ok(());
        };
        let nodes = self.most_nodes();
        let others = self.nodes.cluster.nodes().into_iter().filter(|node| !nodes.contains(node));
        let without = if self.below(3) > 0 { others.map(|node| node.0).collect() } else { Vec::new() };
        let number = (self.below(3) == 0).then(|| 11 + self.below(4));
        self.run_commands(&Command::Restore { backup, without, number }, nodes).await
    }

    /// Stops these nodes or all, runs the command on each of these, and starts most of the stopped ones.
    async fn run_commands(&mut self, command: &Command, nodes: Vec<NodeId>) -> Result<(), Violation> {
        let stopped = if self.below(3) == 0 { self.nodes.cluster.nodes() } else { nodes.clone() };
        for node in &stopped {
            match self.below(3) {
                0 => self.nodes.crash(*node, self.any_crash()).await?,
                _ => self.nodes.stop(*node).await?,
            }
        }
        for node in nodes {
            for _ in 0..=self.below(5) / 4 {
                self.run_command(command, node).await?;
            }
        }
        if let Some(node) = self.nodes.cluster.any_of(&stopped).filter(|_| self.below(4) == 0) {
            self.cut_off(node)?;
        }
        self.start(stopped).await
    }

    async fn run_command(&mut self, command: &Command, node: NodeId) -> Result<(), Violation> {
        let machine = self.nodes.cluster.machines.get(&node).filter(|_| self.below(6) == 0);
        let disk = machine.map(|machine| machine.disk.clone());
        if let Some(disk) = &disk {
            disk.cut_power_after(disk.operations() + self.below(DISK_OPERATIONS_MAX));
        }
        let _ = self.nodes.run(node, command).await?;
        match disk {
            Some(_) => self.nodes.crash(node, Crash::PowerLossDuringWriteback).await,
            None => Ok(()),
        }
    }

    /// Starts most of these nodes, in any order, and with or without `--recovery`.
    async fn start(&mut self, mut nodes: Vec<NodeId>) -> Result<(), Violation> {
        while !nodes.is_empty() {
            let node = nodes.swap_remove(self.below(nodes.len() as u64) as usize);
            if self.below(6) > 0 {
                self.nodes.start(node, self.below(2) == 0).await?;
            }
            if self.below(2) == 0 {
                self.pause().await?;
            }
        }
        Ok(())
    }

    fn cut_off(&mut self, node: NodeId) -> Result<(), Violation> {
        self.nodes.cut_off(node, self.has_store() && self.below(3) > 0)
    }

    async fn pause(&mut self) -> Result<(), Violation> {
        self.nodes.advance(self.nodes.cluster.random_duration(0, 250 << self.below(5))).await
    }

    /// Returns one node in most cases, and otherwise two or all.
    fn any_nodes(&self) -> Vec<NodeId> {
        let mut nodes = self.nodes.cluster.nodes();
        let first = self.below(nodes.len() as u64) as usize;
        nodes.rotate_left(first);
        nodes.truncate(self.below(4).max(1) as usize);
        nodes
    }

    /// Returns all nodes in most cases.
    fn most_nodes(&self) -> Vec<NodeId> {
        if self.below(2) == 0 { self.nodes.cluster.nodes() } else { self.any_nodes() }
    }

    fn any_crash(&self) -> Crash {
        let crashes = [Crash::Process, Crash::PowerLoss, Crash::PowerLossDuringWriteback];
        self.nodes.cluster.any_of(&crashes).unwrap_or(Crash::Process)
    }

    fn has_store(&self) -> bool {
        self.nodes.cluster.shared.logs.location == Location::Store
    }

    fn below(&self, limit: u64) -> u64 {
        self.nodes.cluster.rng.below(limit)
    }
}
