//! A running cluster of either broker.

use std::{
    fs,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::Duration,
};

use quorate_tests::{
    cluster::{Backend, Cluster, Node, binary, quorate, run, wait_for},
    kafka::Kafka,
    security::Credentials,
    share::ONE_KAFKA_NODE,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{
    contender::{HARNESS_CONFIGS, TUNED_CONFIGS, TUNED_FAILOVER_CONFIGS, TUNED_JVM},
    delay::DelayingProxy,
    journal,
    loads::Target,
    workloads::{Setup, Workload},
};
use crate::{first_acknowledged, machine};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Timers that expired during a suspension run at its end.
const RESUME_TIMEOUT: Duration = Duration::from_millis(250);
/// From the port of a node's clients.
const INTERNAL_PORT_OFFSET: u16 = 3;
const TLS_PORT_OFFSET: u16 = 5;
const PROXY_PORT_OFFSET: u16 = 6;

pub(super) struct Brokers {
    /// The time that the present processes have spent under load.
    pub(super) load_seconds: f64,
    nodes: Nodes,
    count: u16,
    /// The program that starts a node of Quorate.
    binary: PathBuf,
    /// For the TLS listener of a single node.
    credentials: Option<Credentials>,
    _proxies: Vec<DelayingProxy>,
}

enum Nodes {
    Quorate(Cluster),
    Kafka(Kafka),
}

impl Brokers {
    pub(super) fn start_quorate(workload: &Workload, is_synced: bool, baseline: Option<&Path>) -> Self {
        let setup = workload.setup;
        let configs = configs(setup) + if is_synced { "" } else { "quorate.durability=replicated\n" };
        let mut cluster = Cluster::prepare_with(setup.nodes().into(), &Backend::Raftrs, &configs);
        let (mut program, mut proxies) = (baseline.map_or_else(binary, Path::to_owned), Vec::new());
        if setup == Setup::Journal {
            program = journal::launcher(cluster.node(1).data().parent().expect("its directory"), &program);
        }
        if setup == Setup::Delayed {
            proxies.extend(cluster.ids().into_iter().map(|id| delay_replication(cluster.node(id))));
        }
        Self { binary: program, _proxies: proxies, ..Self::new(Nodes::Quorate(cluster), setup) }
            .start(workload.job.is_tls)
    }

    pub(super) fn start_kafka(setup: Setup) -> Self {
        let tuned = if setup == Setup::Failover { TUNED_FAILOVER_CONFIGS } else { TUNED_CONFIGS };
        let replicas = if setup.nodes() == 1 { ONE_KAFKA_NODE } else { "" };
        let kafka = Kafka::formatted(setup.nodes(), &(configs(setup) + tuned + replicas))
            .with_jvm_options(&TUNED_JVM);
        Self::new(Nodes::Kafka(kafka), setup).start(setup == Setup::OneNode)
    }

    fn new(nodes: Nodes, setup: Setup) -> Self {
        let (binary, credentials, proxies) = Default::default();
        Self { load_seconds: 0.0, nodes, count: setup.nodes(), binary, credentials, _proxies: proxies }
    }

    fn start(mut self, has_tls: bool) -> Self {
        if has_tls {
            self.add_tls_listener();
        }
        (1..=self.count).for_each(|id| self.run(id));
        self.wait_ready();
        self
    }

    fn wait_ready(&mut self) {
        match &mut self.nodes {
            Nodes::Quorate(cluster) => cluster.wait_ready(),
            Nodes::Kafka(kafka) => kafka.wait_ready(),
        }
        first_acknowledged(&self.bootstrap());
    }

    pub(super) fn target(&mut self, topic: &str) -> Target {
        Target {
            bootstrap: self.bootstrap(),
            topic: topic.to_owned(),
            pids: self.pids(),
            tls: self
                .credentials
                .as_ref()
                .map(|credentials| (self.tls_address(), credentials.authority_file())),
            log_dir: self.log_dir(1),
        }
    }

    /// Restarts a single node of Quorate, to which all batches are then old. Kafka verifies none when it serves them.
    pub(super) fn forget_verified_batches(&mut self) {
        if let Nodes::Quorate(cluster) = &mut self.nodes {
            cluster.node(1).terminate();
            self.run(1);
            self.wait_ready();
        }
    }

    /// Stops the processes, so that their timers, compilers and collectors take nothing from another contender.
    pub(super) fn suspend(&mut self) {
        self.signal(Signal::STOP);
    }

    pub(super) fn resume(&mut self) {
        self.signal(Signal::CONT);
        machine::wait_idle(&self.pids(), RESUME_TIMEOUT);
    }

    /// Returns when the files are gone.
    pub(super) fn delete_topic(&mut self, topic: &str) {
        let out = quorate(&["topic", "delete", topic, "-b", &self.bootstrap()], "");
        let prefix = format!("{topic}-");
        for id in 1..=self.count {
            let log_dir = self.log_dir(id);
            wait_for(&format!("the deletion of {topic}: {}", out.stderr), TIMEOUT, || {
                let mut entries = fs::read_dir(&log_dir).ok()?.flatten();
                entries.all(|entry| !entry.file_name().to_string_lossy().starts_with(&prefix)).then_some(())
            });
        }
    }

    /// Waits until all replicas of the topic are in sync, and returns the leader of its first partition.
    pub(super) fn wait_in_sync(&self, topic: &str) -> u16 {
        let mut kcat = Command::new("kcat");
        kcat.args(["-L", "-J", "-b", &self.bootstrap(), "-t", topic]);
        wait_for("all replicas in sync", TIMEOUT, || {
            let metadata: Value = serde_json::from_str(&run(&mut kcat, "", TIMEOUT).stdout).ok()?;
            let partitions = metadata["topics"][0]["partitions"].as_array()?;
            let is_in_sync =
                |partition: &Value| partition["isrs"].as_array().map(Vec::len) == Some(self.count.into());
            let leader = partitions.first()?["leader"].as_u64()?.try_into().ok()?;
            partitions.iter().all(is_in_sync).then_some(leader)
        })
    }

    pub(super) fn run(&mut self, id: u16) {
        match &mut self.nodes {
            Nodes::Quorate(cluster) => cluster.node(id.into()).start_binary(&self.binary),
            Nodes::Kafka(kafka) => kafka.run(id),
        }
    }

    pub(super) fn kill(&mut self, id: u16) {
        match &mut self.nodes {
            Nodes::Quorate(cluster) => cluster.node(id.into()).kill(),
            Nodes::Kafka(kafka) => kafka.kill(id),
        }
    }

    /// Describes the end of a node that has exited.
    pub(super) fn lost_node(&mut self) -> Option<String> {
        self.pids().iter().find_map(|pid| {
            let stat =
                fs::read_to_string(format!("/proc/{pid}/stat")).ok().filter(|stat| stat.contains(") Z "))?;
            let status = ExitStatus::from_raw(stat.split_whitespace().next_back()?.parse().ok()?);
            Some(format!("a node has ended with {status}"))
        })
    }

    pub(super) fn logs(&self) -> String {
        match &self.nodes {
            Nodes::Quorate(cluster) => cluster.logs(),
            Nodes::Kafka(kafka) => kafka.logs(),
        }
    }

    fn bootstrap(&self) -> String {
        match &self.nodes {
            Nodes::Quorate(cluster) => cluster.bootstrap(),
            Nodes::Kafka(kafka) => kafka.bootstrap(),
        }
    }

    fn pids(&mut self) -> Vec<u32> {
        match &mut self.nodes {
            Nodes::Quorate(cluster) => {
                let ids = cluster.ids().into_iter();
                ids.filter_map(|id| Some(&*cluster.node(id)).filter(|node| node.is_running()).map(Node::pid))
                    .collect()
            }
            Nodes::Kafka(kafka) => kafka.pids(),
        }
    }

    fn log_dir(&mut self, id: u16) -> PathBuf {
        match &mut self.nodes {
            Nodes::Quorate(cluster) => cluster.node(id.into()).data(),
            Nodes::Kafka(kafka) => kafka.data(id),
        }
    }

    fn signal(&mut self, signal: Signal) {
        for pid in self.pids().into_iter().filter_map(|pid| Pid::from_raw(pid.cast_signed())) {
            // The next round reports a node that has exited.
            let _ = kill_process(pid, signal);
        }
    }

    fn tls_address(&self) -> String {
        let port = self.bootstrap().rsplit(':').next().and_then(|port| port.parse::<u16>().ok());
        format!("127.0.0.1:{}", port.expect("a port") + TLS_PORT_OFFSET)
    }

    fn add_tls_listener(&mut self) {
        let file = match &mut self.nodes {
            Nodes::Quorate(cluster) => cluster.node(1).properties().to_owned(),
            Nodes::Kafka(kafka) => kafka.properties(1),
        };
        let text = fs::read_to_string(&file)
            .expect("the properties")
            .replace("\nlisteners=", &format!("\nlisteners=SSL://{},", self.tls_address()))
            .replace("protocol.map=", "protocol.map=SSL:SSL,");
        let key_store = self.credentials.insert(Credentials::generate()).key_store("node-1");
        let text = format!("{text}ssl.keystore.type=PEM\nssl.keystore.location={}\n", key_store.display());
        fs::write(file, text).expect("the properties");
    }
}

fn configs(setup: Setup) -> String {
    let harness = if setup == Setup::Failover { "" } else { HARNESS_CONFIGS };
    format!("offsets.topic.replication.factor={}\n{harness}", setup.nodes())
}

/// Lets the followers of a node reach it through a proxy.
fn delay_replication(node: &Node) -> DelayingProxy {
    let proxy = node.port() + PROXY_PORT_OFFSET;
    node.set("advertised.listeners", &format!("PLAINTEXT://{},INTERNAL://127.0.0.1:{proxy}", node.address()));
    DelayingProxy::start(proxy, node.port() + INTERNAL_PORT_OFFSET)
}
