//! The child processes of `quorate dev`: nodes and a private etcd.

use std::{fs, io, path::Path, process::ExitStatus, process::Stdio, time::Duration};

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use quorate_consensus::runtime::Clock;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use super::{
    etcd,
    plan::{NodePlan, Plan},
};
use crate::config;

/// A process that does not exit within this time after SIGTERM is killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessRole {
    Node(i32),
    /// The private etcd.
    Etcd,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Child {
    pub(crate) role: ProcessRole,
    pub(crate) pid: u32,
}

/// A child that has exited, and the description of its exit status.
#[derive(Debug)]
pub(crate) struct ExitedChild {
    pub(crate) child: Child,
    pub(crate) exit_status: String,
}

/// All children. They are killed on drop, and by the kernel when this process exits.
#[derive(Default)]
pub(crate) struct Children {
    running: Vec<Child>,
    exits: FuturesUnordered<BoxFuture<'static, ExitedChild>>,
}

impl Children {
    /// Starts a node.
    ///
    /// # Errors
    /// If the process or its log file cannot be created.
    pub(crate) fn start_node(&mut self, program: &Path, node: &NodePlan) -> io::Result<u32> {
        let mut command = Command::new(program);
        command.args(["server", "--parent", &std::process::id().to_string()]).arg(node.properties());
        self.start(ProcessRole::Node(i32::from(node.node)), command, &node.log())
    }

    /// Starts the private etcd at `binary`.
    ///
    /// # Errors
    /// If the process or its log file cannot be created.
    pub(crate) fn start_etcd(&mut self, program: &Path, binary: &Path, plan: &Plan) -> io::Result<u32> {
        let mut command = Command::new(program);
        command.args(["exec-child", "--parent", &std::process::id().to_string()]).arg(binary);
        command.args(etcd::arguments(plan));
        // etcd reads ETCD_* for every flag that is not given.
        for (name, _) in config::environment().iter().filter(|(name, _)| name.starts_with("ETCD_")) {
            command.env_remove(name);
        }
        self.start(ProcessRole::Etcd, command, &plan.etcd_log())
    }

    fn start(&mut self, role: ProcessRole, mut command: Command, log: &Path) -> io::Result<u32> {
        let log = fs::OpenOptions::new().create(true).append(true).open(log)?;
        let is_config =
            |name: &str| config::variables::PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        for (name, _) in config::environment().iter().filter(|(name, _)| is_config(name)) {
            command.env_remove(name);
        }
        // With its own process group, Ctrl-C reaches this process only, which then stops the children one by one.
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0).kill_on_drop(true);
        let mut process = command.spawn()?;
        let pid = process.id().ok_or_else(|| io::Error::other("the process has exited already"))?;
        let child = Child { role, pid };
        self.running.push(child);
        self.exits.push(Box::pin(async move {
            let exit_status = match process.wait().await {
                Ok(status) => describe(status),
                Err(error) => format!("exited with an unknown status: {error}"),
            };
            ExitedChild { child, exit_status }
        }));
        Ok(pid)
    }

    /// Waits for the next child to exit. Cancel safe.
    pub(crate) async fn next_exit(&mut self) -> ExitedChild {
        match self.exits.next().await {
            Some(exited) => {
                self.running.retain(|child| child.pid != exited.child.pid);
                exited
            }
            None => std::future::pending().await,
        }
    }

    pub(crate) fn is_running(&self, role: ProcessRole) -> bool {
        self.running.iter().any(|child| child.role == role)
    }

    pub(crate) fn pid(&self, role: ProcessRole) -> Option<u32> {
        self.running.iter().find(|child| child.role == role).map(|child| child.pid)
    }

    pub(crate) fn running(&self) -> Vec<Child> {
        self.running.clone()
    }

    /// Sends SIGTERM to a child and waits for it to exit; kills it after a timeout. Returns the description of its exit status,
    /// or `None` if it was not running.
    pub(crate) async fn stop(&mut self, role: ProcessRole) -> Option<String> {
        self.signal(role, Signal::TERM);
        let clock = Clock::system();
        let deadline = clock.now().plus(SHUTDOWN_TIMEOUT);
        let mut killed = false;
        while self.is_running(role) {
            tokio::select! { biased;
                exited = self.next_exit() => {
                    if exited.child.role == role {
                        if exited.exit_status == TERMINATED {
                            // etcd does not handle SIGTERM to exit with code 0.
                            return Some(STOPPED.to_owned());
                        }
                        let late = if killed { ": it did not stop in time" } else { "" };
                        return Some(exited.exit_status + late);
                    }
                }
                () = clock.sleep_until(deadline), if !killed => {
                    killed = true;
                    self.signal(role, Signal::KILL);
                }
            }
        }
        None
    }

    /// Kills all children and waits for them to exit.
    pub(crate) async fn kill_all(&mut self) {
        for child in self.running() {
            self.signal(child.role, Signal::KILL);
        }
        while !self.running.is_empty() {
            self.next_exit().await;
        }
    }

    fn signal(&self, role: ProcessRole, signal: Signal) {
        let pid = self.pid(role).and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // An error means that the process has exited, which `next_exit` reports.
            let _ = kill_process(pid, signal);
        }
    }
}

/// The description of exit code 0.
pub(crate) const STOPPED: &str = "stopped";

/// The description of a process without a handler for SIGTERM.
const TERMINATED: &str = "killed by signal 15 (TERM)";

fn describe(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt as _;
    match (status.code(), status.signal()) {
        (Some(0), _) => STOPPED.to_owned(),
        (Some(code), _) => format!("exited with code {code}"),
        (None, Some(9)) => "killed by signal 9 (KILL)".to_owned(),
        (None, Some(15)) => TERMINATED.to_owned(),
        (None, Some(signal)) => format!("killed by signal {signal}"),
        (None, None) => status.to_string(),
    }
}
