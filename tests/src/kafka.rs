//! Clusters of Apache Kafka, for comparison.

mod release;

use std::{
    fs,
    path::PathBuf,
    process::{Child, Stdio},
    time::Duration,
};

use tempfile::TempDir;

pub use self::release::Release;
use self::release::ZooKeeper;
use crate::{
    clients::Client,
    cluster::{free_ports, run, wait_for},
    security::{ADMIN, Credentials, Login, MUTUAL_TLS_PORT_OFFSET, scram_users},
};

/// A cluster of Apache Kafka. Each node is broker and controller, except in a release with ZooKeeper.
pub struct Kafka {
    release: Release,
    zookeeper: Option<ZooKeeper>,
    directory: TempDir,
    nodes: Vec<Child>,
    ports: Vec<u16>,
    /// `None` in an open cluster.
    credentials: Option<Credentials>,
    jvm_options: &'static [&'static str],
}

/// The options of `kafka-server-start.sh`.
const JVM_OPTIONS: &[&str] = &[
    "-server",
    "-Xms1g",
    "-Xmx1g",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
];

/// Kafka's jars contain no logger. Debian installs this one with Maven, and the JVM ignores files that are missing.
const LOG_OPTIONS: &[&str] = &[
    "-Xbootclasspath/a:/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-simple.jar",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
];

/// All nodes must be formatted with the same id.
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";

const START_TIMEOUT: Duration = Duration::from_secs(300);

impl Kafka {
    /// Formats and starts `count` nodes without waiting for them. `extra` is added to every `server.properties`.
    ///
    /// # Panics
    /// If the storage tool fails.
    #[must_use]
    pub fn start(count: u16, extra: &str) -> Self {
        Self::start_release(Release::V4_4, count, extra, None)
    }

    /// As [`Kafka::start`], with the settings of [`crate::security`]. Keys in `extra` override them.
    #[must_use]
    pub fn start_secured(count: u16, extra: &str) -> Self {
        Self::start_release(Release::V4_4, count, extra, Some(Credentials::generate()))
    }

    /// As [`Kafka::start`] or, with `credentials`, as [`Kafka::start_secured`]. With ZooKeeper no SCRAM user is created.
    #[must_use]
    pub fn start_release(
        release: Release,
        count: u16,
        extra: &str,
        credentials: Option<Credentials>,
    ) -> Self {
        let mut cluster = Self::format(release, count, extra, credentials);
        for id in 1..=count {
            cluster.run(id);
        }
        cluster
    }

    /// Formats `count` nodes without starting them.
    ///
    /// # Panics
    /// If the storage tool fails.
    #[must_use]
    pub fn formatted(count: u16, extra: &str) -> Self {
        Self::format(Release::V4_4, count, extra, None)
    }

    /// Replaces the options of the JVM for the next starts.
    #[must_use]
    pub fn with_jvm_options(mut self, options: &'static [&'static str]) -> Self {
        self.jvm_options = options;
        self
    }

    fn format(release: Release, count: u16, extra: &str, credentials: Option<Credentials>) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let base = free_ports(count * 10);
        let port = |id: u16| base + (id - 1) * 10;
        let voters: Vec<String> = (1..=count).map(|id| format!("{id}@127.0.0.1:{}", port(id) + 1)).collect();
        let (voters, replication) = (voters.join(","), count.min(3));
        let ports = (1..=count).map(port).collect();
        let zookeeper = (release == Release::V2_8).then(|| ZooKeeper::start(directory.path(), base + 9));
        let (nodes, jvm_options) = (Vec::new(), JVM_OPTIONS);
        let cluster = Self { release, zookeeper, directory, nodes, ports, credentials, jvm_options };
        for id in 1..=count {
            let (client, controller) = (port(id), port(id) + 1);
            let data = cluster.data(id);
            let mut text = format!(
                "node.id={id}\nprocess.roles=broker,controller\n\
                 listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}\n\
                 controller.listener.names=CONTROLLER\ncontroller.quorum.voters={voters}\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
                 log.dirs={}\ndefault.replication.factor={replication}\nmin.insync.replicas={}\n\
                 offsets.topic.replication.factor={replication}\n{extra}",
                data.display(),
                if count >= 3 { 2 } else { 1 },
            );
            let file = cluster.properties(id);
            let mut format = release.tool("kafka.tools.StorageTool");
            format.args(["format", "-t", CLUSTER_ID, "-c"]).arg(&file);
            if let Some(credentials) = &cluster.credentials {
                let listeners = format!("INTERNAL://127.0.0.1:{},CONTROLLER://", client + 3);
                let open =
                    text.replace("CONTROLLER://", &listeners) + "\ninter.broker.listener.name=INTERNAL";
                text = credentials.secure(&open, id.into(), count.into(), client);
                format.args(scram_users().iter().flat_map(|user| ["--add-scram", user]));
            }
            if let Some(zookeeper) = &cluster.zookeeper {
                fs::write(&file, zookeeper.adapt(&text)).expect("the properties");
                continue;
            }
            fs::write(&file, text).expect("the properties");
            let out = run(&mut format, "", Duration::from_secs(60));
            assert!(out.ok, "{}{}", out.stdout, out.stderr);
        }
        cluster
    }

    /// Starts the next formatted node, or restarts a killed one.
    ///
    /// # Panics
    /// If Java is not installed.
    pub fn run(&mut self, id: u16) {
        let log = fs::File::create(self.log(id)).expect("a log");
        let mut broker = self.release.jvm(&[self.jvm_options, LOG_OPTIONS].concat(), "kafka.Kafka");
        broker.arg(self.properties(id));
        broker.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        let process = broker.spawn().expect("java");
        match self.nodes.get_mut(usize::from(id) - 1) {
            Some(killed) => *killed = process,
            None => self.nodes.push(process),
        }
    }

    /// Waits until the metadata has all brokers.
    ///
    /// # Panics
    /// After five minutes.
    pub fn wait_ready(&self) {
        let mut kcat = Client::Kcat.command();
        kcat.args(["-L", "-b", &self.bootstrap()]);
        if let Some(credentials) = &self.credentials {
            credentials.client_files(&Login::plain(ADMIN)).apply(&mut kcat);
        }
        let all = format!(" {} brokers", self.ports.len());
        wait_for("Kafka's brokers", START_TIMEOUT, || {
            run(&mut kcat, "", START_TIMEOUT).stdout.contains(&all).then_some(())
        });
    }

    #[must_use]
    pub fn release(&self) -> Release {
        self.release
    }

    /// The address of ZooKeeper, in a release that has one.
    #[must_use]
    pub fn zookeeper(&self) -> Option<&str> {
        self.zookeeper.as_ref().map(|zookeeper| zookeeper.address.as_str())
    }

    /// The log directory of a node.
    #[must_use]
    pub fn data(&self, id: u16) -> PathBuf {
        self.directory.path().join(format!("kafka-{id}"))
    }

    /// Sets a key in a node's `server.properties` for its next start.
    ///
    /// # Panics
    /// If the file cannot be read or written.
    pub fn set(&self, id: u16, key: &str, value: &str) {
        let text = fs::read_to_string(self.properties(id)).expect("the properties");
        fs::write(self.properties(id), format!("{text}\n{key}={value}\n")).expect("the properties");
    }

    /// The output of all nodes since their last starts.
    #[must_use]
    pub fn logs(&self) -> String {
        (1..).take(self.nodes.len()).flat_map(|id| fs::read_to_string(self.log(id))).collect()
    }

    fn log(&self, id: u16) -> PathBuf {
        self.directory.path().join(format!("kafka-{id}.log"))
    }

    /// The path of a node's `server.properties`.
    #[must_use]
    pub fn properties(&self, id: u16) -> PathBuf {
        self.directory.path().join(format!("kafka-{id}.properties"))
    }

    /// The client listeners, for `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        addresses.join(",")
    }

    /// The listeners for clients with certificates, in a secured cluster.
    #[must_use]
    pub fn mutual_tls_bootstrap(&self) -> String {
        let address = |port| format!("127.0.0.1:{}", port + MUTUAL_TLS_PORT_OFFSET);
        self.ports.iter().map(address).collect::<Vec<_>>().join(",")
    }

    /// The certificates and client files.
    ///
    /// # Panics
    /// If the cluster is open.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        self.credentials.as_ref().expect("a secured cluster")
    }

    /// The process ids, in the order of the node ids.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Child::id).collect()
    }

    /// Kills a node with SIGKILL.
    ///
    /// # Panics
    /// If there is no such node.
    pub fn kill(&mut self, id: u16) {
        let node = self.nodes.get_mut(usize::from(id) - 1).expect("a node of this cluster");
        let _ = node.kill();
        let _ = node.wait();
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}
