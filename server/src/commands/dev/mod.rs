//! `quorate dev`: a local cluster for development, with a process for each node.

mod banner;
mod bucket;
mod children;
mod cluster_events;
mod data_dir;
mod etcd;
mod mirror_source;
mod plan;
mod secured;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use children::{Children, ExitedChild, ProcessRole, STOPPED};
use cluster_events::ClusterMonitor;
use data_dir::{DataDir, RequestedSpec};
use futures_util::future::join_all;
use plan::Plan;
use quorate_client::terminal::signals::Signals;
use quorate_consensus::runtime::{Clock, Moment};

use super::{args::DevArgs, secure::directory::Directory};
use crate::{
    backend::selection,
    config::{
        self, ServerConfig,
        consensus::ConsensusConfig,
        consensus_keys,
        endpoints::Endpoint,
        settings::{Settings, Sources},
    },
    health::readiness::Readiness,
    http::client::get,
    network::listener,
    process::exit::Failure,
};

/// The interval of requests to `/readyz` of all nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval while the duration of a start or an election is measured.
const MEASURING_POLL_INTERVAL: Duration = Duration::from_millis(10);
const READYZ_TIMEOUT: Duration = Duration::from_millis(500);
/// The time after which it is reported why the cluster is not ready yet.
const NOT_READY_REPORT_DELAY: Duration = Duration::from_secs(5);

/// Runs the cluster until Ctrl-C.
///
/// # Errors
/// If it cannot be started, or a node exits before all are ready.
pub(crate) fn run(args: &DevArgs) -> Result<(), Failure> {
    let started = Clock::system().now();
    let (data_dir, mut plan) = prepare(args)?;
    let secrets =
        data_dir.spec.secure.then(|| secured::directory(&plan)).transpose().map_err(Failure::Failed)?;
    if let Some(secrets) = &secrets {
        plan.secure(secrets.token_secret.clone()).map_err(Failure::Config)?;
    }
    let source = mirror_source::plan(&mut plan, args.mirror.as_deref()).map_err(Failure::Config)?;
    bucket::plan(&mut plan, args.tiered).map_err(Failure::Config)?;
    validate_configs(&plan)?;
    check_ports(&plan)?;
    let system = |error| Failure::new(format!("{}: {error}", data_dir.path.display()));
    data_dir.save().map_err(system)?;
    plan.bucket.iter().try_for_each(fs::create_dir_all).map_err(system)?;
    if let Some(source) = source {
        mirror_source::write(&plan, &source).map_err(Failure::Failed)?;
    }
    match &secrets {
        Some(secrets) => secured::write_files(secrets, &plan).map_err(Failure::Failed)?,
        None => write_files(&plan).map_err(system)?,
    }
    // Single-threaded: the kernel sends the parent-death signal when the thread that has started a child ends.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::new)?;
    let outcome = runtime.block_on(Cluster::new(plan, started)?.run(secrets.as_ref()));
    drop(data_dir);
    outcome
}

/// Locks the data directory, and validates the arguments.
fn prepare(args: &DevArgs) -> Result<(DataDir, Plan), Failure> {
    let mut environment = config::environment();
    // In a developer's shell these variables configure clients.
    environment.retain(|(name, _)| !name.starts_with(config::variables::KAFKA_PREFIX));
    // A development cluster has its own addresses and directories, also in a container.
    environment.retain(|(name, _)| name != config::container::VARIABLE);
    let path = environment.iter().find(|(name, _)| name == "PATH").map(|(_, value)| value.clone());
    let sources = Sources { file: None, environment, overrides: &args.overrides };
    let settings = Settings::gather(&sources).map_err(Failure::config)?;
    let configured = settings
        .explicit(quorate_core::metadata::configs::keys::CONSENSUS.name)
        .map(|setting| setting.value.clone());
    let consensus = args.consensus.clone().or(configured);
    let requested = RequestedSpec { nodes: args.nodes, consensus, port: args.port, secure: args.secure };
    let backends = ConsensusConfig::read(&settings);
    if let Some(name) = &requested.consensus {
        selection::find(&backends, name).map_err(Failure::Config)?;
    }
    let data_dir = DataDir::open(&args.data_dir, &requested).map_err(Failure::config)?;
    let spec = &data_dir.spec;
    for note in notes(sources, &spec.consensus).as_ref().unwrap_or(&settings.notes) {
        errorln!("quorate: {note}");
    }
    let mut plan = Plan::new(&data_dir.path, spec.nodes, spec.port, &spec.consensus, &settings)
        .map_err(Failure::Config)?;
    let mut needs_etcd = args.etcd_binary.is_some();
    for node in &mut plan.nodes {
        let record = data_dir::record(&data_dir.path, node.node);
        let selected = match &record {
            Some(record) => selection::recorded(&backends, record).map_err(|problem| {
                format!(
                    "{}; repeat each --override of the last start",
                    selection::problem_of(Some(record), &problem)
                )
            }),
            None => selection::find(&backends, &spec.consensus),
        };
        let backend = backends.resolve(&selected.map_err(Failure::Config)?.name);
        needs_etcd |= backend.name == "etcd" && backend.option(consensus_keys::ETCD_ENDPOINTS).is_none();
        node.switched = record.map(|record| record.backend);
    }
    if needs_etcd && backends.option(consensus_keys::ETCD_ENDPOINTS).is_none() {
        plan.etcd = Some(etcd::find(args.etcd_binary.as_deref(), path.as_deref()).map_err(Failure::Config)?);
    } else if args.etcd_binary.is_some() {
        let problem = "--etcd-binary starts a private etcd: remove it, or consensus.etcd.endpoints";
        return Err(Failure::config(problem));
    }
    Ok((data_dir, plan))
}

/// The warnings about the settings on the backend `consensus`, which is from `--consensus` or the data directory.
fn notes(sources: Sources<'_>, consensus: &str) -> Option<Vec<String>> {
    let overrides = [sources.overrides, &[format!("consensus={consensus}")]].concat();
    let sources = Sources { file: None, environment: sources.environment, overrides: &overrides };
    Settings::gather(&sources).ok().map(|settings| settings.notes)
}

/// Validates the configuration of each node, which would otherwise fail with an error in its log.
fn validate_configs(plan: &Plan) -> Result<(), Failure> {
    for node in &plan.nodes {
        let text = plan.properties_of(node);
        let path = node.properties();
        let sources = Sources { file: Some((&path, &text)), ..Sources::default() };
        let settings = Settings::gather(&sources).map_err(Failure::config)?;
        ServerConfig::from_settings(&settings).map_err(Failure::config)?;
    }
    Ok(())
}

fn check_ports(plan: &Plan) -> Result<(), Failure> {
    let mut busy = Vec::new();
    for (port, purpose) in plan.ports() {
        let endpoint = Endpoint { host: "127.0.0.1".to_owned(), port };
        if let Err(error) = listener::bind_endpoint(&purpose, &endpoint) {
            busy.push(error.to_string());
        }
    }
    if busy.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "{}\nno node was started: free the port, or choose other ports with --port",
        busy.join("\n")
    )))
}

fn write_files(plan: &Plan) -> std::io::Result<()> {
    for node in &plan.nodes {
        fs::create_dir_all(&node.dir)?;
        fs::write(node.properties(), plan.properties_of(node))?;
    }
    Ok(())
}

struct Cluster {
    plan: Plan,
    program: PathBuf,
    started: Moment,
    clock: Clock,
    children: Children,
    monitor: ClusterMonitor,
}

enum Event {
    ChildExited(ExitedChild),
    /// TERM, INT or HUP.
    Signal,
    Poll,
}

impl Cluster {
    fn new(plan: Plan, started: Moment) -> Result<Self, Failure> {
        let program = std::env::current_exe().map_err(Failure::new)?;
        let monitor = ClusterMonitor::new(plan.nodes.len());
        Ok(Self { plan, program, started, clock: Clock::system(), children: Children::default(), monitor })
    }

    async fn run(mut self, secrets: Option<&Directory>) -> Result<(), Failure> {
        let mut signals = Signals::new().map_err(Failure::new)?;
        if let Err(error) = self.start_all() {
            self.children.kill_all().await;
            return Err(Failure::new(error));
        }
        output!("{}", banner::started(&self.plan, &self.program, |role| self.children.pid(role)));
        output!("{}", secrets.map(secured::client_settings).unwrap_or_default());
        let ready = self.wait_ready(&mut signals).await;
        if !matches!(ready, Ok(true)) {
            self.stop_all(&mut signals).await;
            return ready.map(drop);
        }
        let took = self.clock.now().since(self.started);
        output!(
            "{}",
            banner::ready(
                &self.plan,
                &self.program,
                secrets.map(secured::command_config).as_deref(),
                quorate_client::config::has_implicit_profile(),
                took
            )
        );
        self.watch(&mut signals).await;
        self.stop_all(&mut signals).await;
        Ok(())
    }

    fn start_all(&mut self) -> std::io::Result<()> {
        if let Some(etcd) = self.plan.etcd.clone() {
            self.children.start_etcd(&self.program, &etcd, &self.plan)?;
        }
        for node in &self.plan.nodes {
            self.children.start_node(&self.program, node)?;
        }
        Ok(())
    }

    /// Waits until all nodes are ready. Returns false if a signal was received first.
    async fn wait_ready(&mut self, signals: &mut Signals) -> Result<bool, Failure> {
        let mut reported = String::new();
        loop {
            match self.next_event(signals, MEASURING_POLL_INTERVAL).await {
                Event::Signal => return Ok(false),
                Event::ChildExited(exited) => return Err(self.start_failure(&exited)),
                Event::Poll => {}
            }
            let responses = self.poll_nodes().await;
            self.monitor.update(&responses, self.clock.now());
            let ready = responses.values().filter(|response| response.ready).count();
            if ready == self.plan.nodes.len() {
                return Ok(true);
            }
            let waited = self.clock.now().since(self.started);
            let reason = responses.values().find_map(|response| response.reason.clone());
            let reason = reason.unwrap_or_else(|| "no node responds yet".to_owned());
            if waited >= NOT_READY_REPORT_DELAY && reason != reported {
                outputln!("not ready after {} ms: {reason}", waited.as_millis());
                reported = reason;
            }
        }
    }

    fn start_failure(&self, exited: &ExitedChild) -> Failure {
        let (name, log) = self.describe(exited.child.role);
        let tail = last_lines(&log, 12);
        Failure::Failed(format!(
            "{name} (pid {}) {} before the cluster was ready; last lines of {}:\n{tail}",
            exited.child.pid,
            exited.exit_status,
            log.display()
        ))
    }

    /// Reports events of the cluster until a signal is received.
    async fn watch(&mut self, signals: &mut Signals) {
        loop {
            let interval = if self.monitor.is_measuring() { MEASURING_POLL_INTERVAL } else { POLL_INTERVAL };
            match self.next_event(signals, interval).await {
                Event::Signal => return,
                Event::ChildExited(exited) => self.report_exit(&exited),
                Event::Poll => {
                    let responses = self.poll_nodes().await;
                    for line in self.monitor.update(&responses, self.clock.now()) {
                        outputln!("{line}");
                    }
                }
            }
        }
    }

    fn report_exit(&mut self, exited: &ExitedChild) {
        let (name, log) = self.describe(exited.child.role);
        let was_controller =
            matches!(exited.child.role, ProcessRole::Node(node) if self.monitor.controller() == Some(node));
        let role = if was_controller { ", the active controller," } else { "" };
        let status = if exited.exit_status == STOPPED { "exited with code 0" } else { &exited.exit_status };
        outputln!("{name} (pid {}){role} has stopped: {status}; log: {}", exited.child.pid, log.display());
        match exited.child.role {
            ProcessRole::Node(number) => {
                self.monitor.node_stopped(number, self.clock.now());
                if let Some(node) = self.plan.nodes.iter().find(|node| i32::from(node.node) == number) {
                    outputln!("  restart it: {}", banner::restart(&self.program, node));
                }
            }
            ProcessRole::Etcd => outputln!(
                "  etcd is not restarted. Records can still be produced and consumed; topics, leaders and ISRs cannot change \
                   until 'quorate dev' is restarted"
            ),
        }
    }

    fn describe(&self, role: ProcessRole) -> (String, PathBuf) {
        match role {
            ProcessRole::Etcd => ("etcd".to_owned(), self.plan.etcd_log()),
            ProcessRole::Node(number) => {
                let node = self.plan.nodes.iter().find(|node| i32::from(node.node) == number);
                (format!("node {number}"), node.map(plan::NodePlan::log).unwrap_or_default())
            }
        }
    }

    async fn next_event(&mut self, signals: &mut Signals, poll_interval: Duration) -> Event {
        tokio::select! { biased;
            _ = signals.next() => Event::Signal,
            exited = self.children.next_exit() => Event::ChildExited(exited),
            () = self.clock.sleep(poll_interval) => Event::Poll,
        }
    }

    /// Requests `/readyz` from all nodes. Returns the responses by node.
    async fn poll_nodes(&self) -> BTreeMap<i32, Readiness> {
        let requests = self.plan.nodes.iter().map(|node| async {
            let address = node.http();
            let page = self.clock.timeout(READYZ_TIMEOUT, get(&address, "/readyz")).await.ok()?.ok()?;
            // Any other response comes from another program on this port.
            let is_readiness = matches!(page.code, 200 | 503);
            let response: Readiness =
                is_readiness.then(|| serde_json::from_slice(&page.body).ok()).flatten()?;
            (response.node == i32::from(node.node)).then_some((response.node, response))
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Stops the nodes one after the other, the active controller last, then etcd. A second signal kills all that are left.
    async fn stop_all(&mut self, signals: &mut Signals) {
        let mut order: Vec<ProcessRole> = self.children.running().iter().map(|child| child.role).collect();
        let controller = self.monitor.controller().map(ProcessRole::Node);
        order.sort_by_key(|role| (*role == ProcessRole::Etcd, Some(*role) == controller));
        for role in order {
            let (name, _) = self.describe(role);
            let stopped = tokio::select! { biased;
                () = signals.wait_for_shutdown() => None,
                stopped = self.children.stop(role) => Some(stopped),
            };
            match stopped {
                Some(status) => outputln!("{name}: {}", status.unwrap_or_else(|| STOPPED.to_owned())),
                None => {
                    outputln!("second signal: killing the remaining processes");
                    return self.children.kill_all().await;
                }
            }
        }
        outputln!("all stopped; the data is in {}", self.plan.dir.display());
    }
}

fn last_lines(path: &Path, count: usize) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines.get(lines.len().saturating_sub(count)..).unwrap_or_default().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_of_the_selected_backend_cause_no_warning() {
        let overrides = ["consensus.plugin.store=/shared".to_owned()];
        let on =
            |consensus| notes(Sources { overrides: &overrides, ..Sources::default() }, consensus).unwrap();
        assert_eq!(on("plugin:/x.so"), [""; 0]);
        assert_eq!(
            on("openraft"),
            ["command line: consensus.plugin.store has no effect with consensus=openraft, until a switch"]
        );
    }
}
