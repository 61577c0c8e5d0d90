//! A test cluster of processes, with proxies between them and fault injection.

use std::{
    collections::BTreeMap,
    fs, io,
    net::{Ipv4Addr, TcpListener},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::{
    Consensus, NodeId, StartError,
    runtime::{Clock, Rng},
};
use rustix::process::Signal;

use super::{
    ProcessBackend,
    config::NodeConfig,
    node::{NodeProcess, cluster_address},
    node_client::{NodeClient, SendError},
    node_proxy::NodeProxies,
    remote_backend::RemoteConsensus,
    shim::Control,
    wire::{Call, Response},
};
use crate::{
    Constructor, DiskFault, TestCluster,
    cluster::REMOTE_DURATION,
    proxy::{Proxy, Traffic},
};

type LeakedResources = Arc<Mutex<BTreeMap<NodeId, String>>>;

/// A test cluster whose nodes are processes.
pub(super) struct ProcessTestCluster {
    backend: ProcessBackend,
    name: String,
    folder: PathBuf,
    ip: Ipv4Addr,
    proxies: NodeProxies,
    /// The voters in the configuration of each node.
    voters: BTreeMap<NodeId, String>,
    processes: BTreeMap<NodeId, NodeProcess>,
    leaked_resources: LeakedResources,
}

impl ProcessTestCluster {
    pub(super) async fn new(backend: &ProcessBackend, nodes: usize) -> io::Result<Self> {
        let random = Rng::system().next_u64();
        let name = format!("{random:016x}");
        let folder = backend.folder.join(&name);
        fs::create_dir_all(&folder)?;
        let [a, b, c, ..] = random.to_be_bytes();
        let ip = cluster_address([a, b, c]);
        let mut cluster = Self {
            backend: backend.clone(),
            name,
            folder,
            ip,
            proxies: NodeProxies::new(ip),
            voters: BTreeMap::new(),
            processes: BTreeMap::new(),
            leaked_resources: Arc::default(),
        };
        for node in (1..=nodes).filter_map(|node| i32::try_from(node).ok()).map(NodeId) {
            cluster.add(node).await?;
            cluster.voters.insert(node, cluster.endpoint(node));
        }
        Ok(cluster)
    }

    async fn add(&mut self, node: NodeId) -> io::Result<()> {
        let mut process = NodeProcess::new(&self.folder, self.ip, node, self.backend.can_inject_faults())?;
        self.proxies.start(node, process.proxy_address, process.listener).await?;
        for endpoint in self.backend.config.endpoints() {
            process.external_proxies.push(Proxy::start(endpoint).await);
        }
        self.processes.insert(node, process);
        Ok(())
    }

    fn process(&mut self, node: NodeId) -> &mut NodeProcess {
        self.processes.get_mut(&node).unwrap_or_else(|| panic!("the test cluster has no node {node}"))
    }

    /// Modifies a node. An error is one of the test system, and panics.
    fn modify(&mut self, node: NodeId, what: &str, act: impl FnOnce(&mut NodeProcess) -> io::Result<()>) {
        let done = act(self.process(node));
        done.unwrap_or_else(|error| panic!("cannot {what} node {node}: {error}"));
    }

    fn set_control(&mut self, node: NodeId, control: Control, value: i64) {
        self.modify(node, "inject a fault into", |process| match &process.shim {
            Some(shim) if value != 0 && process.client.is_some() && shim.get(Control::Loaded)? == 0 => {
                Err(io::Error::other("the library for fault injection is not loaded"))
            }
            Some(shim) => shim.set(control, value),
            None => Ok(()),
        });
    }

    fn config(&mut self, node: NodeId, bad: bool) -> String {
        let (name, voters, config) = (self.name.clone(), self.voters.clone(), self.backend.config.clone());
        let process = self.process(node);
        let endpoints: Vec<String> = process.external_proxies.iter().map(Proxy::address).collect();
        let config = NodeConfig {
            node,
            directory_id: process.directory_id,
            folder: &process.folder,
            listener: process.listener.to_string(),
            peers: &voters,
            options: config.options_for(&name, &endpoints, bad),
        };
        config.to_json()
    }

    fn construct(&mut self, node: NodeId, bad: bool) -> Constructor {
        let config = self.config(node, bad);
        let backend = self.backend.clone();
        let client = self.process(node).spawn(&backend);
        if let Ok(client) = &client {
            self.proxies.process_ids.lock().insert(node, client.pid());
        }
        let leaked_resources = self.leaked_resources.clone();
        Box::new(move || {
            let broken =
                |error: io::Error| StartError::Config(format!("{}: {error}", backend.program.path.display()));
            construct_remotely(&client.map_err(broken)?, config, node, &leaked_resources)
        })
    }
}

fn construct_remotely(
    client: &Arc<NodeClient>,
    config: String,
    node: NodeId,
    leaked_resources: &LeakedResources,
) -> Result<Box<dyn Consensus>, StartError> {
    let pending = client.request(client.next_id(), Call::Construct(config), Bytes::new());
    match pending.and_then(|pending| pending.blocking_response()) {
        Ok((Response::Constructed { failed: None, leaked_resources: left, took_us }, _)) => {
            REMOTE_DURATION.set(Some(Duration::from_micros(took_us)));
            leaked_resources.lock().extend(left.map(|left| (node, left)));
            Ok(Box::new(RemoteConsensus::new(client.clone())))
        }
        Ok((Response::Constructed { failed: Some(error), .. }, _)) => Err(error.into()),
        Ok((other, _)) => panic!("unexpected response to a constructor: {other:?}"),
        Err(SendError::Busy | SendError::Exited) => panic!("the process exited in the constructor"),
    }
}

#[async_trait]
impl TestCluster for ProcessTestCluster {
    fn clock(&self) -> Clock {
        Clock::system()
    }

    fn settle_timeout(&self) -> Duration {
        self.backend.config.settle_timeout()
    }

    fn quiet_period(&self) -> Duration {
        self.backend.config.quiet_period()
    }

    fn constructor(&mut self, node: NodeId) -> Constructor {
        self.construct(node, false)
    }

    fn bad_constructor(&mut self) -> Option<Constructor> {
        Some(self.construct(NodeId(1), true))
    }

    fn leaked_resources(&self, node: NodeId) -> Option<String> {
        let left = self.leaked_resources.lock().get(&node).cloned();
        left.or_else(|| {
            let folder = &self.processes.get(&node)?.folder;
            let files = fs::read_dir(folder).map_or(0, Iterator::count);
            (files > 0).then(|| format!("{files} files in {}", folder.display()))
        })
    }

    fn exit_reason(&self, node: NodeId) -> Option<String> {
        let process = self.processes.get(&node)?;
        let ended = process.client.as_ref().and_then(|client| client.ended())?;
        Some(format!("its process ended ({ended}): {}", process.log_tail().unwrap_or_default()))
    }

    async fn crash(&mut self, node: NodeId) {
        self.proxies.process_ids.lock().remove(&node);
        self.modify(node, "crash", NodeProcess::crash);
        for control in [Control::FailSyncs, Control::SyncDelayUs, Control::LoseSyncs, Control::Rate] {
            self.set_control(node, control, 0);
        }
    }

    async fn cut(&mut self, node: NodeId) {
        self.set_cut(node, true);
    }

    async fn heal(&mut self, node: NodeId) {
        self.set_cut(node, false);
    }

    async fn silence(&mut self, node: NodeId) {
        self.modify(node, "silence", |process| {
            process.stop();
            // The kernel accepts connections into the backlog, and no thread reads them.
            process.silent_listener = Some(TcpListener::bind(process.listener)?);
            Ok(())
        });
    }

    async fn make_folder_unwritable(&mut self, node: NodeId) {
        // A file takes the place of the directory.
        self.modify(node, "block the directory of", |process| {
            fs::remove_dir_all(&process.folder)?;
            fs::write(&process.folder, [])
        });
    }

    async fn inject_disk_fault(&mut self, node: NodeId, fault: DiskFault) {
        let suffix = self.backend.config.log_files.clone();
        match fault {
            DiskFault::FailSync => self.set_control(node, Control::FailSyncs, 1),
            DiskFault::Slow => self.set_control(node, Control::SyncDelayUs, 1_000_000),
            DiskFault::Full => self.set_control(node, Control::Full, 1),
            DiskFault::LoseSyncs => self.set_control(node, Control::LoseSyncs, 1),
            DiskFault::TornTail => {
                self.modify(node, "truncate the last record of", |process| process.tear_tail(&suffix))
            }
            DiskFault::FlippedBit => self.modify(node, "flip a bit of", |process| process.flip_bit(&suffix)),
            DiskFault::Healed => {
                for control in [Control::FailSyncs, Control::SyncDelayUs, Control::Full, Control::LoseSyncs] {
                    self.set_control(node, control, 0);
                }
                self.modify(node, "restore", NodeProcess::restore_flipped_bit);
            }
        }
    }

    async fn stop_external(&mut self, stopped: bool) {
        for proxy in self.processes.values().flat_map(|process| &process.external_proxies) {
            proxy.set_accepting(!stopped);
        }
    }

    async fn lose_responses(&mut self, node: NodeId, lost: bool) {
        for proxy in &self.process(node).external_proxies {
            proxy.set_traffic(Traffic::Pass, if lost { Traffic::Drop } else { Traffic::Pass });
            if !lost {
                proxy.close_connections();
            }
        }
    }

    async fn cut_link(&mut self, from: NodeId, to: NodeId, cut: bool) {
        self.proxies.faults.send_modify(|faults| faults.cut(from, to, cut));
    }

    async fn delay(&mut self, node: NodeId, delay: Duration) {
        self.proxies.faults.send_modify(|faults| faults.delay(node, delay));
    }

    async fn pause(&mut self, node: NodeId, paused: bool) {
        if let Some(client) = &self.process(node).client {
            client.signal(if paused { Signal::STOP } else { Signal::CONT });
        }
    }

    async fn set_wall_clock(&mut self, node: NodeId, ahead_s: i64) {
        self.set_control(node, Control::WallAheadNs, ahead_s.saturating_mul(1_000_000_000));
    }

    async fn double_clock_rate(&mut self, node: NodeId) {
        let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        self.set_control(
            node,
            Control::RateFromNs,
            now.tv_sec.saturating_mul(1_000_000_000).saturating_add(now.tv_nsec),
        );
        self.set_control(node, Control::Rate, 2);
    }

    fn memory_peak(&self, node: NodeId) -> Option<u64> {
        let pid = self.processes.get(&node)?.client.as_ref()?.pid();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        peak.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kib| kib << 10)
    }

    async fn add_node(&mut self) -> Option<NodeId> {
        let last = self.processes.keys().next_back()?;
        let node = NodeId(last.0 + 1);
        let added = self.add(node).await;
        added.unwrap_or_else(|error| panic!("cannot add node {node}: {error}"));
        Some(node)
    }

    fn endpoint(&self, node: NodeId) -> String {
        self.processes.get(&node).map(|process| process.proxy_address.to_string()).unwrap_or_default()
    }

    async fn wipe(&mut self, node: NodeId) {
        self.modify(node, "wipe", NodeProcess::wipe);
    }
}

impl ProcessTestCluster {
    /// Cuts a node off from the others and from the external quorum, or reconnects it.
    fn set_cut(&mut self, node: NodeId, cut: bool) {
        let others: Vec<NodeId> = self.processes.keys().copied().filter(|other| *other != node).collect();
        self.proxies.faults.send_modify(|faults| {
            for other in others {
                faults.cut(node, other, cut);
                faults.cut(other, node, cut);
            }
        });
        let traffic = if cut { Traffic::Hold } else { Traffic::Pass };
        for proxy in &self.process(node).external_proxies {
            proxy.set_traffic(traffic, traffic);
        }
    }
}
