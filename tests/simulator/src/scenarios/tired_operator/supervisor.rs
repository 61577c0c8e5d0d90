//! The service manager of each machine: it restarts whatever exits, with the same arguments.

use std::{cell::Cell, collections::BTreeMap, time::Duration};

use quorate_consensus::{
    NodeId,
    runtime::{Disk as _, Moment, simulated::Crash},
};
use quorate_core::broker::metadata_log::commands::CommandError;
use tokio::sync::oneshot::error::TryRecvError;

use crate::{
    Violation,
    cluster::SimulatedCluster,
    commands::{Command, Outcome, Terminal},
    faults::STEP,
    invariants::{succession::Succession, surviving_records::SurvivingRecords},
    logs::StoreBackup,
    node::METADATA,
};

const RESTART_DELAY: Duration = Duration::from_secs(1);
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// The operator interrupts a command after this time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(12);

/// A cluster whose history may fork, with the checks that hold nevertheless.
pub(super) struct Supervisor<'a> {
    pub(super) cluster: &'a mut SimulatedCluster,
    pub(super) records: SurvivingRecords,
    succession: Succession,
    /// The services that the operator has not stopped.
    services: BTreeMap<NodeId, Service>,
}

#[derive(Default)]
struct Service {
    has_recovery_flag: bool,
    next_start: Moment,
    /// The last reason of an exit. Repetitions are not noted.
    exit: Option<String>,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(cluster: &'a mut SimulatedCluster) -> Self {
        let services = cluster.nodes().into_iter().map(|node| (node, Service::default())).collect();
        Self { cluster, records: SurvivingRecords::default(), succession: Succession::default(), services }
    }

    pub(super) async fn advance(&mut self, time: Duration) -> Result<(), Violation> {
        self.advance_until(time, |_| false).await.map(drop)
    }

    /// Returns false if the condition does not hold after `timeout`.
    pub(super) async fn advance_until(
        &mut self,
        timeout: Duration,
        mut condition: impl FnMut(&SimulatedCluster) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.cluster.shared.clock.now().plus(timeout);
        while !condition(self.cluster) {
            if self.cluster.shared.clock.now() >= end {
                return Ok(false);
            }
            self.cluster.sleep(STEP).await;
            self.check()?;
            for node in self.cluster.nodes() {
                self.supervise(node).await?;
            }
        }
        Ok(true)
    }

    /// Starts a node, unless it runs.
    pub(super) async fn start(&mut self, node: NodeId, has_recovery_flag: bool) -> Result<(), Violation> {
        if !self.is_running(node) {
            self.cluster.note(format!("node {node} is started, with --recovery: {has_recovery_flag}"));
            self.services.insert(node, Service { has_recovery_flag, ..Service::default() });
        }
        self.supervise(node).await
    }

    /// Stops a node with SIGTERM.
    pub(super) async fn stop(&mut self, node: NodeId) -> Result<(), Violation> {
        self.services.remove(&node);
        let machine = self.cluster.machines.get_mut(&node).filter(|machine| machine.process.is_some());
        let Some(mut stopped) = machine.map(|machine| machine.begin_stop()) else { return Ok(()) };
        self.advance_until(STOP_TIMEOUT, |_| stopped.try_recv() != Err(TryRecvError::Empty)).await?;
        self.cluster.note(format!("node {node} is stopped"));
        self.end_process(node, Crash::Process).await
    }

    /// The node stays down.
    pub(super) async fn crash(&mut self, node: NodeId, crash: Crash) -> Result<(), Violation> {
        self.services.remove(&node);
        self.cluster.note(format!("node {node} crashes: {crash:?}"));
        self.end_process(node, crash).await
    }

    /// The node stays down.
    pub(super) async fn replace_disk(&mut self, node: NodeId) -> Result<(), Violation> {
        self.crash(node, Crash::Process).await?;
        self.records.lose_disk(self.cluster, node);
        self.succession.forget(node);
        self.cluster.replace_disk(node);
        Ok(())
    }

    /// The node keeps its records, and stays down.
    pub(super) async fn lose_metadata(&mut self, node: NodeId) -> Result<(), Violation> {
        self.crash(node, Crash::Process).await?;
        let Some(machine) = self.cluster.machines.get(&node) else { return Ok(()) };
        if machine
            .disk
            .remove_dir_all(METADATA.as_ref())
            .and_then(|()| machine.disk.sync_dir("/data".as_ref()))
            .is_ok()
        {
            self.succession.forget(node);
            self.cluster.shared.logs.forget_files(node);
            self.cluster.note(format!("node {node} has lost its metadata directory"));
        }
        Ok(())
    }

    /// Rewinds the store to a backup, or empties it.
    pub(super) fn restore_store(&mut self, backup: Option<&StoreBackup>) -> Result<(), Violation> {
        self.check()?;
        self.cluster.shared.logs.restore_store(backup.unwrap_or(&StoreBackup::default()));
        self.cluster.note(if backup.is_some() { "the store is rewound" } else { "the store is emptied" });
        if backup.is_some() {
            self.succession.fork.get_or_insert(self.cluster.shared.clock.now());
        }
        Ok(())
    }

    pub(super) fn cut_off(&mut self, node: NodeId, reaches_store: bool) -> Result<(), Violation> {
        match reaches_store {
            true => self.cluster.cut_links(node),
            false => self.cluster.cut_off(node),
        }
        self.succession.is_cut = true;
        self.check()
    }

    pub(super) fn heal_links(&mut self) -> Result<(), Violation> {
        self.check()?;
        self.cluster.heal_links();
        if std::mem::take(&mut self.succession.is_cut) {
            self.cluster.note("all links are healed");
        }
        Ok(())
    }

    /// Runs a command on a stopped node.
    pub(super) async fn run(
        &mut self,
        node: NodeId,
        command: &Command,
    ) -> Result<Result<Outcome, CommandError>, Violation> {
        let (terminal, clock) = (Terminal::open(self.cluster, node), self.cluster.shared.clock.clone());
        let has_ended = Cell::new(false);
        let running = async {
            let result = clock.timeout(COMMAND_TIMEOUT, async { terminal?.run(command).await }).await;
            has_ended.set(true);
            result.unwrap_or_else(|_| Err(CommandError::Unavailable("interrupted".to_owned())))
        };
        let (result, checked) =
            tokio::join!(biased; running, self.advance_until(COMMAND_TIMEOUT, |_| has_ended.get()));
        let counts = &mut self.cluster.counts;
        match (command, &result) {
            (_, Err(_)) => counts.failed_commands += 1,
            (Command::AcceptRestore, Ok(Outcome::Prepared(_))) => counts.acceptances += 1,
            (Command::Rejoin, Ok(Outcome::Joined(_))) => counts.rejoins += 1,
            _ => {}
        }
        let output = result.as_ref().map_or_else(|error| format!("fails: {error}"), Outcome::to_string);
        self.cluster.note(format!("node {node}: {command}: {output}"));
        checked.map(|_| result)
    }

    pub(super) fn is_running(&self, node: NodeId) -> bool {
        self.cluster.machines.get(&node).is_some_and(|machine| machine.process.is_some())
    }

    pub(super) fn check(&mut self) -> Result<(), Violation> {
        self.records.observe(self.cluster);
        self.succession.check(self.cluster)
    }

    /// Reads the disks after an action of the operator.
    pub(super) fn observe_disks(&mut self) {
        self.records.observe_disks(self.cluster, self.succession.fork);
    }

    async fn supervise(&mut self, node: NodeId) -> Result<(), Violation> {
        let (Some(machine), Some(service)) = (self.cluster.machines.get_mut(&node), self.services.get(&node))
        else {
            return Ok(());
        };
        let mut exit = machine.fatal();
        if machine.process.is_none() && self.cluster.shared.clock.now() >= service.next_start {
            machine.starts_for_recovery = service.has_recovery_flag;
            exit = self.cluster.start(node).await.err();
        }
        let Some(reason) = exit else { return Ok(()) };
        self.end_process(node, Crash::Process).await?;
        if let Some(service) = self.services.get_mut(&node) {
            service.next_start = self.cluster.shared.clock.now().plus(RESTART_DELAY);
            if service.exit.replace(reason.clone()).as_ref() != Some(&reason) {
                self.cluster.note(format!("node {node} exits: {reason}"));
            }
        }
        self.succession.check_exit(self.cluster, node, &reason)
    }

    async fn end_process(&mut self, node: NodeId, crash: Crash) -> Result<(), Violation> {
        self.check()?;
        if let Some(machine) = self.cluster.machines.get_mut(&node) {
            self.cluster.counts.crashes += u64::from(machine.process.is_some());
            machine.kill(&self.cluster.shared);
            machine.lose_power(crash);
        }
        self.cluster.drop_killed_tasks().await;
        Ok(())
    }
}
