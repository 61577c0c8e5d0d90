//! Test clusters of the etcd backend. All clusters share an etcd server, each with a prefix of its own, and each
//! node connects through a proxy of its own.

use std::{
    collections::BTreeMap,
    sync::{Mutex, OnceLock, mpsc},
    time::Duration,
};

use async_trait::async_trait;
use quorate_conformance::{
    Backend, Capability, Constructor, TestCluster,
    proxy::{Proxy, Traffic},
};
use quorate_consensus::{
    Consensus, NodeId, StartError,
    runtime::{Clock, Rng, Runtime, TaskScope},
};
use quorate_consensus_etcd::{ConfigError, Etcd, EtcdConfig};

use crate::etcd::{EtcdServer, Release};

/// The shortest lease that the backend accepts.
const LEASE_TTL: Duration = Duration::from_secs(2);

/// The etcd backend with a release of etcd.
#[derive(Clone, Copy, Debug)]
pub struct EtcdBackend(pub Release);

#[async_trait]
impl Backend for EtcdBackend {
    fn name(&self) -> String {
        match self.0 {
            Release::Current => "etcd".to_owned(),
            Release::Oldest => "etcd 3.4".to_owned(),
        }
    }

    fn is_simulated(&self) -> bool {
        false
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        match capability {
            Capability::Bootstrap => {
                Err("the first campaign bootstraps the log, whichever node wins it".to_owned())
            }
            Capability::Votes => Err("etcd votes, not the nodes".to_owned()),
            Capability::Silence => Err("nodes do not connect to each other".to_owned()),
            Capability::Folder | Capability::Disk | Capability::LyingDisk => {
                Err("it keeps nothing on the node's disk".to_owned())
            }
            Capability::Pause
            | Capability::StartDuringPause
            | Capability::WallClock
            | Capability::ClockRate
            | Capability::Memory => {
                Err("its nodes share a process; the clusters of real processes have it".to_owned())
            }
            Capability::Links | Capability::Delay => Err("nodes do not connect to each other".to_owned()),
            Capability::Membership => Err("the nodes do not vote".to_owned()),
            Capability::LostReplies
            | Capability::Cut
            | Capability::LeadershipTransfer
            | Capability::PreVote
            | Capability::ShortTail
            | Capability::BadConfig
            | Capability::External => Ok(()),
        }
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        let server = shared_server(self.0);
        let mut proxies = BTreeMap::new();
        for node in (1..=nodes).filter_map(|node| i32::try_from(node).ok()) {
            proxies.insert(NodeId(node), Proxy::start(server.clone()).await);
        }
        let prefix = format!("/conformance/{:016x}", Rng::system().next_u64());
        Box::new(EtcdTestCluster { prefix, proxies, tasks: BTreeMap::new() })
    }
}

/// The address of the shared server of a release, which ends with this process.
fn shared_server(release: Release) -> String {
    static CURRENT: OnceLock<String> = OnceLock::new();
    static FLOOR: OnceLock<String> = OnceLock::new();
    let (address, arguments): (_, &[&str]) = match release {
        // Only a power failure could lose unsynced data, and the tests cause none.
        Release::Current => (&CURRENT, &["--unsafe-no-fsync"]),
        Release::Oldest => (&FLOOR, &[]),
    };
    address.get_or_init(|| start_shared_server(release, arguments)).clone()
}

/// Starts a server on a thread that never ends, because the kernel ends the server with the thread that started
/// it.
fn start_shared_server(release: Release, arguments: &'static [&'static str]) -> String {
    static SERVERS: Mutex<Vec<EtcdServer>> = Mutex::new(Vec::new());
    let (sender, address) = mpsc::channel();
    let body = move || {
        let server = EtcdServer::start_with(release, arguments);
        let _ = sender.send(server.address());
        SERVERS.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push(server);
        loop {
            std::thread::park();
        }
    };
    std::thread::Builder::new().name("etcd".to_owned()).spawn(body).expect("a thread");
    address.recv().expect("an etcd that starts")
}

struct EtcdTestCluster {
    prefix: String,
    proxies: BTreeMap<NodeId, Proxy>,
    /// The task scope of each node's current backend.
    tasks: BTreeMap<NodeId, TaskScope>,
}

impl EtcdTestCluster {
    fn config(&mut self, node: NodeId) -> Option<EtcdConfig> {
        let runtime = Runtime::real();
        self.tasks.insert(node, runtime.tasks.clone());
        let endpoints = vec![self.proxies.get(&node)?.address()];
        let mut config = EtcdConfig::new(node, format!("node-{node}:9093"), endpoints, runtime);
        config.prefix.clone_from(&self.prefix);
        config.lease_ttl = LEASE_TTL;
        config.catch_up_entries = 1;
        Some(config)
    }
}

fn construct(config: Result<EtcdConfig, StartError>) -> Result<Box<dyn Consensus>, StartError> {
    let wrong = |error: ConfigError| StartError::Config(error.to_string());
    Ok(Box::new(Etcd::new(config?).map_err(wrong)?))
}

#[async_trait]
impl TestCluster for EtcdTestCluster {
    fn clock(&self) -> Clock {
        Clock::system()
    }

    fn settle_timeout(&self) -> Duration {
        LEASE_TTL * 8
    }

    fn quiet_period(&self) -> Duration {
        LEASE_TTL * 2
    }

    fn constructor(&mut self, node: NodeId) -> Constructor {
        let config = self.config(node).ok_or_else(|| StartError::Config(format!("no node {node}")));
        Box::new(move || construct(config))
    }

    fn bad_constructor(&mut self) -> Option<Constructor> {
        let mut config = self.config(NodeId(1))?;
        config.endpoints = vec!["nowhere".to_owned()];
        Some(Box::new(move || construct(Ok(config))))
    }

    async fn crash(&mut self, node: NodeId) {
        if let Some(tasks) = self.tasks.get(&node) {
            tasks.kill();
        }
    }

    async fn cut(&mut self, node: NodeId) {
        if let Some(proxy) = self.proxies.get(&node) {
            proxy.set_traffic(Traffic::Hold, Traffic::Hold);
        }
    }

    async fn heal(&mut self, node: NodeId) {
        if let Some(proxy) = self.proxies.get(&node) {
            proxy.set_traffic(Traffic::Pass, Traffic::Pass);
        }
    }

    async fn lose_responses(&mut self, node: NodeId, lost: bool) {
        if let Some(proxy) = self.proxies.get(&node) {
            let traffic = if lost { Traffic::Drop } else { Traffic::Pass };
            proxy.set_traffic(Traffic::Pass, traffic);
            if !lost {
                proxy.close_connections();
            }
        }
    }

    async fn stop_external(&mut self, stopped: bool) {
        for proxy in self.proxies.values() {
            proxy.set_accepting(!stopped);
        }
    }
}
