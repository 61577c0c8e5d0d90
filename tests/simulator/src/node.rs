//! A node of the simulated cluster. It runs the broker as the server does, with simulated listeners.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use quorate_consensus::{
    NodeId,
    ids::DirectoryId,
    runtime::{
        Clock, Disk as _, Listener, Network, Rng, Runtime, TaskScope,
        simulated::{Crash, SimulatedDisk, SimulatedNetwork},
    },
};
use quorate_core::{
    broker::{
        BoundListeners, Broker, StorageState,
        config::{ListenerConfig, ListenerPurpose},
        security::Security,
        start::{Constructed, Started},
        storage::{generation_file, log_dirs, meta_properties::MetaProperties},
    },
    controller::MissingDirectories,
    handler::{ConnectionContext, Handlers, serve, serve_with_context},
    log::Unusable,
    metadata::{
        command::SecurityProtocol,
        image::{Endpoint, ProcessRoles},
    },
};
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::{
    Choice, World,
    config::config,
    logs::{MetadataLogs, NodeBackends},
    mirrors::{Site, network},
    share_groups::ShareGroup,
    tiering::Tiering,
    topology::Topology,
    witness::Witness,
};

/// Port of the inter-broker listener on every machine.
pub(super) const INTER_BROKER_PORT: u16 = 9094;
pub(super) const CONTROLLER_PORT: u16 = 9093;

/// Listeners for clients, brokers and controllers, the same on every machine.
pub(super) const PORTS: [(&str, ListenerPurpose, u16); 3] = [
    ("PLAINTEXT", ListenerPurpose::Client, 9092),
    ("INTERNAL", ListenerPurpose::InterBroker, INTER_BROKER_PORT),
    ("CONTROLLER", ListenerPurpose::Controller, CONTROLLER_PORT),
];

/// Metadata directory of every node.
pub(super) const METADATA: &str = "/data/metadata";

/// The name and the kind of the configured backend.
pub(super) const BACKEND: &str = "memory";

/// Unix time at which every run starts.
pub(super) const WALL_MS: i64 = 1_790_000_000_000;

/// Minimum and maximum duration of a sync without faults.
const SYNC_DELAY: (Duration, Duration) = (Duration::from_micros(200), Duration::from_millis(4));

/// The same for a disk whose syncs a follower waits for. Timers round up, so half take no time and half a millisecond.
const FAST_SYNC_DELAY: (Duration, Duration) = (Duration::ZERO, Duration::from_nanos(2));

/// `transaction.max.timeout.ms`. It is longer than any faults delay the end of a transaction.
pub(super) const TRANSACTION_AGE_MAX: Duration = Duration::from_secs(35);

/// A machine, with or without a running process.
pub(super) struct Machine {
    pub(super) node: NodeId,
    pub(super) disk: SimulatedDisk,
    /// Clock of the machine: simulated time like everywhere, and a wall clock of its own.
    clock: Clock,
    wall: Arc<AtomicI64>,
    directory: DirectoryId,
    disk_number: u64,
    /// All files whose sync may fail are in one log directory.
    is_single_disk: bool,
    /// The disk before the last replacement, with `directory` and `failed_syncs`.
    old_disk: Option<(SimulatedDisk, DirectoryId, u64)>,
    /// Reads or writes may have failed since the start of the process.
    pub(super) has_io_errors: bool,
    /// The next process starts with `--recovery`.
    pub(super) starts_for_recovery: bool,
    /// The last process has shut down cleanly.
    clean_shutdown: bool,
    /// Data lost since the last registration.
    pub(super) lost: DataLoss,
    /// Incarnation id of the last process.
    pub(super) incarnation: Uuid,
    /// Number of failed syncs that have been handled.
    pub(super) failed_syncs: u64,
    pub(super) process_number: u64,
    pub(super) process: Option<Process>,
}

/// Data that a node has lost although replicas depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DataLoss {
    /// Records that were only in the page cache.
    pub(super) page_cache: bool,
    /// Possibly any record: a sync has failed, or the disk was replaced.
    pub(super) any_record: bool,
    /// Possibly any record of one of its log directories.
    pub(super) some_records: bool,
}

pub(super) struct Process {
    pub(super) broker: Arc<Broker>,
    tasks: TaskScope,
    /// Runs the clean shutdown, which waits for `tasks`. A crash ends it too.
    shutdown_tasks: TaskScope,
    /// Taken by a clean shutdown.
    started: Option<Started>,
}

/// State that all machines share.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) clock: Clock,
    pub(super) network: SimulatedNetwork,
    pub(super) logs: Arc<MetadataLogs>,
    pub(super) seed: u64,
    pub(super) world: World,
    pub(super) topology: Topology,
    /// See [`crate::Options::events`].
    pub(super) events: Option<Vec<u64>>,
    /// A run with share groups has a streams group too.
    pub(super) share_groups: Vec<ShareGroup>,
    pub(super) witness: Witness,
    pub(super) voters: BTreeMap<NodeId, String>,
    /// Tasks of the network and the clients.
    pub(super) tasks: TaskScope,
    /// Set in a run with a mirror.
    pub(super) site: Option<Site>,
    /// Set in a run with tiered storage.
    pub(super) tiering: Option<Tiering>,
}

impl Shared {
    /// Returns the network interface of a client's machine.
    pub(super) fn client_network(&self, machine: &str) -> Arc<dyn Network> {
        self.site.as_ref().map_or_else(|| self.network.machine(machine), |site| site.network(machine))
    }
}

/// Returns the machine's host name.
pub(super) fn name(node: NodeId) -> String {
    format!("node{node}")
}

impl Machine {
    pub(super) fn new(shared: &Shared, node: NodeId) -> Self {
        let (clock, wall) = Clock::simulated(WALL_MS);
        let disk = new_disk(shared, node, 0);
        Self {
            node,
            disk,
            clock,
            wall,
            directory: DirectoryId::default(),
            disk_number: 0,
            is_single_disk: shared.topology.log_dirs.len() == 1 && !shared.world.has(Choice::Raftrs),
            old_disk: None,
            has_io_errors: false,
            starts_for_recovery: false,
            clean_shutdown: false,
            lost: DataLoss::default(),
            incarnation: Uuid::nil(),
            failed_syncs: 0,
            process_number: 0,
            process: None,
        }
    }

    pub(super) fn wall_ms(&self) -> i64 {
        self.clock.wall_ms()
    }

    /// Moves the wall clock.
    pub(super) fn step_wall_clock(&self, by_ms: i64) {
        self.wall.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Resets the wall clock.
    pub(super) fn reset_wall_clock(&self) {
        self.wall.store(WALL_MS, Ordering::Relaxed);
    }

    /// Replaces the disk with an empty one. The machine must not run.
    pub(super) fn replace_disk(&mut self, shared: &Shared) {
        self.old_disk = Some((self.disk.clone(), self.directory, self.failed_syncs));
        self.disk_number += 1;
        self.disk = new_disk(shared, self.node, self.disk_number);
        shared.logs.forget_files(self.node);
        self.failed_syncs = 0;
        self.lost.any_record = true;
    }

    /// Mounts the disk from before the last replacement. It lacks records if the node has `registered` another one. The
    /// machine must not run.
    pub(super) fn return_old_disk(&mut self, registered: &[DirectoryId]) {
        if let Some(old) = self.old_disk.take() {
            (self.disk, self.directory, self.failed_syncs) = old;
            self.lost = DataLoss { any_record: !registered.contains(&self.directory), ..DataLoss::default() };
        }
    }

    /// Loses unsynced writes as after `crash`: see [`SimulatedDisk::crash`].
    pub(super) fn lose_power(&mut self, crash: Crash) {
        self.disk.crash(crash);
        let cut_off = crash != Crash::Process && !self.clean_shutdown && self.process_number > 0;
        self.lost.page_cache |= cut_off;
    }

    /// Records that one log directory may have lost any record.
    pub(super) fn lose_log_dir(&mut self) {
        *if self.is_single_disk { &mut self.lost.any_record } else { &mut self.lost.some_records } = true;
    }

    /// Records how the process has stopped.
    pub(super) fn process_stopped(&mut self, is_clean: bool) {
        self.clean_shutdown = is_clean;
    }

    /// Returns the runtime of a process or a command on this machine.
    pub(super) fn runtime(&self, shared: &Shared) -> Runtime {
        let number = u64::try_from(self.node.0).unwrap_or(0);
        Runtime {
            clock: self.clock.clone(),
            rng: Rng::seeded(shared.seed ^ (number << 40) ^ (self.process_number << 48)),
            disk: Arc::new(self.disk.clone()),
            network: shared.network.machine(&name(self.node)),
            tasks: TaskScope::single_threaded(),
        }
    }

    /// Opens the log directories as the server does.
    pub(super) fn open_dirs(
        &self,
        shared: &Shared,
        runtime: &Runtime,
    ) -> Result<Vec<MetaProperties>, String> {
        self.disk.mount(&PathBuf::from("/data")).map_err(|error| error.to_string())?;
        log_dirs::open_any_backend(
            runtime,
            (&shared.topology.log_dirs, METADATA.as_ref()),
            self.node,
            BACKEND,
        )
        .map_err(|error| error.to_string())
    }

    /// Returns the identity of the log directories.
    pub(super) fn storage_state(&self, dirs: &[MetaProperties]) -> StorageState {
        let mut state = StorageState {
            cluster: dirs.iter().find_map(|dir| dir.cluster),
            generation: dirs.first().map_or(1, |dir| dir.generation),
            directories: dirs.iter().map(|dir| dir.directory).collect(),
            ..StorageState::default()
        };
        if self.disk_number > 0 {
            // The operator confirms the loss.
            state.missing_directories = MissingDirectories::Lost { intact: Vec::new() };
        }
        state
    }

    /// Returns the name and the path of each entry of the log directories.
    pub(super) fn entries(&self) -> Vec<(String, PathBuf)> {
        let list = |dir: PathBuf| {
            self.disk
                .list(&dir)
                .unwrap_or_default()
                .into_iter()
                .map(move |name| (name.clone(), dir.join(name)))
        };
        list("/data".into()).filter(|(_, dir)| dir != METADATA).flat_map(|(_, dir)| list(dir)).collect()
    }

    pub(super) fn has_offline_directory(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.broker.offline_directories().next().is_some())
    }

    /// Returns whether it leads a log that a read error has kept from opening, which lasts until a restart.
    pub(super) fn leads_unopened_log(&self) -> bool {
        let mut replicas = self.process.iter().flat_map(|process| process.broker.partitions.all());
        self.has_io_errors
            && replicas.any(|replica| {
                replica.progress().leads
                    && replica.with_log(|log, _| matches!(log.unusable(), Some(Unusable::Unopened(_))))
            })
    }

    /// Returns the reason why the process has failed.
    pub(super) fn fatal(&self) -> Option<String> {
        self.process.as_ref()?.broker.fatal().borrow().clone()
    }

    /// Starts a process. The error is the one that a server would print before it exits.
    pub(super) async fn start(&mut self, shared: &Shared) -> Result<(), String> {
        // The end of the last process may have hidden the failure.
        if self.disk.failed_syncs() > self.failed_syncs {
            self.failed_syncs = self.disk.failed_syncs();
            self.lost.some_records = true;
        }
        self.process_number += 1;
        self.clean_shutdown = false;
        let name = name(self.node);
        let runtime = self.runtime(shared);
        let tasks = runtime.tasks.clone();
        let mut dirs = self.open_dirs(shared, &runtime)?;
        if let Ok(Some(record)) = generation_file::load(&self.disk, METADATA.as_ref()) {
            log_dirs::repair(&runtime, &mut dirs, METADATA.as_ref(), &record)
                .map_err(|error| error.to_string())?;
        }
        self.directory = dirs.first().map(|dir| dir.directory).unwrap_or_default();
        shared.logs.set_running_disk(self.node, Some(self.directory));
        let backends =
            Arc::new(NodeBackends { logs: shared.logs.clone(), node: self.node, directory: self.directory });
        let config = config(self.node, shared);
        let security =
            shared.site.as_ref().map_or_else(|| Ok(Security::default()), |site| site.security(&config))?;
        let mut constructed = Constructed::with_backends(config, security, runtime.clone(), backends);
        if let Some(site) = &shared.site {
            constructed = constructed.with_mirror_sources(site.sources(self.node));
        }
        if let Some(store) = shared.tiering.as_ref().map(|tiering| tiering.connect(constructed.broker())) {
            constructed = constructed.with_object_store(store);
        }
        if std::mem::take(&mut self.starts_for_recovery) {
            constructed = constructed.for_recovery();
        }
        let broker = constructed.broker().clone();
        self.incarnation = broker.incarnation;
        let handlers = Handlers::new(broker.clone());
        for listener in &broker.config.listeners {
            let address = SocketAddr::from(([0, 0, 0, 0], port(listener.purpose)));
            let bound = runtime.network.listen(address).map_err(|error| error.to_string())?;
            let has_login = shared.site.is_some() && listener.purpose == ListenerPurpose::Client;
            tasks.spawn(accept(bound, listener.clone(), has_login, handlers.clone(), tasks.clone()));
        }
        shared.site.iter().for_each(|site| site.process_started(&broker));
        shared.witness.process_started(&broker);
        let started =
            constructed.bound(listeners(&name, broker.config.roles)).start(self.storage_state(&dirs)).await;
        match started {
            Ok(started) => {
                tasks.spawn(log_dirs::follow_generations(broker.clone(), dirs));
                let shutdown_tasks = TaskScope::single_threaded();
                self.process = Some(Process { broker, tasks, shutdown_tasks, started: Some(started) });
                Ok(())
            }
            Err(error) => {
                shared.site.iter().for_each(|site| site.process_ends(self.node));
                tasks.kill();
                shared.logs.kill(self.node);
                shared.network.kill(&name);
                Err(error.to_string())
            }
        }
    }

    /// Kills the process.
    pub(super) fn kill(&mut self, shared: &Shared) {
        let Some(process) = self.process.take() else { return };
        shared.site.iter().for_each(|site| site.process_ends(self.node));
        process.tasks.kill();
        process.shutdown_tasks.kill();
        shared.network.kill(&name(self.node));
        shared.logs.kill(self.node);
        drop(process.started);
    }

    /// Starts a clean shutdown. The receiver gets whether it has succeeded. Invariants can be checked in the meantime;
    /// the caller kills the process after that.
    pub(super) fn begin_stop(&mut self) -> oneshot::Receiver<bool> {
        let (done, stopped) = oneshot::channel();
        let Some(process) = &mut self.process else { return stopped };
        let Some(started) = process.started.take() else { return stopped };
        process.shutdown_tasks.spawn(async move {
            let _ = done.send(started.stop().await);
        });
        stopped
    }
}

fn new_disk(shared: &Shared, node: NodeId, folder: u64) -> SimulatedDisk {
    let number = u64::try_from(node.0).unwrap_or(0);
    let rng = Rng::seeded(shared.seed ^ (number << 32) ^ (folder << 24));
    let disk = SimulatedDisk::new(shared.clock.clone(), rng);
    reset_sync_delay(&disk, shared.seed);
    disk
}

/// Gives a disk the speed that it has without faults.
pub(super) fn reset_sync_delay(disk: &SimulatedDisk, seed: u64) {
    // No other choice has this modulus, so fast disks meet all of them.
    let (least, most) = if seed % 11 >= 9 { FAST_SYNC_DELAY } else { SYNC_DELAY };
    disk.set_sync_delay(least, most);
}

fn port(purpose: ListenerPurpose) -> u16 {
    PORTS.iter().find(|(_, other, _)| *other == purpose).map_or(0, |(_, _, port)| *port)
}

fn listeners(host: &str, roles: ProcessRoles) -> BoundListeners {
    let endpoint = |(listener, _, port): &(&str, ListenerPurpose, u16)| Endpoint {
        listener: (*listener).to_owned(),
        host: host.to_owned(),
        port: *port,
        protocol: SecurityProtocol::Plaintext,
    };
    let controller = PORTS.iter().find(|(_, purpose, _)| *purpose == ListenerPurpose::Controller);
    BoundListeners {
        endpoints: PORTS
            .iter()
            .filter(|port| roles.broker && Some(*port) != controller)
            .map(endpoint)
            .collect(),
        controller: controller.filter(|_| roles.controller).map(|(_, _, port)| (host.to_owned(), *port)),
    }
}

async fn accept(
    mut bound: Listener,
    listener: ListenerConfig,
    has_login: bool,
    handlers: Arc<Handlers>,
    tasks: TaskScope,
) {
    let listener = Arc::new(listener);
    loop {
        let accepted = tokio::select! { biased;
            () = tasks.stopping() => return,
            accepted = bound.accept() => accepted,
        };
        let Ok((mut connection, peer)) = accepted else { return };
        let (handlers, scope, listener) = (handlers.clone(), tasks.clone(), listener.clone());
        tasks.spawn(async move {
            if !has_login {
                return serve(handlers, scope, connection, peer, &listener).await;
            }
            let principal = tokio::select! { biased;
                () = scope.stopping() => return,
                principal = network::read_login(&mut connection) => principal,
            };
            let Some(principal) = principal else { return };
            let context = Arc::new(ConnectionContext::new(&listener, peer));
            context.set_principal(principal);
            serve_with_context(handlers, scope, connection, context, &listener).await;
        });
    }
}
