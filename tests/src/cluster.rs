//! Clusters of `quorate server` processes on loopback, in a temporary directory.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

mod secured;

use std::{
    ffi::OsString,
    fmt::Write as _,
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

pub use crate::{
    backend::Backend,
    command::{Background, Output, run},
    dependencies::{installed, program},
    ports::free_ports,
};
use crate::{clients::Client, namespace::Namespace, security::Credentials};

/// A cluster. Its processes are killed and its files are removed on drop.
pub struct Cluster {
    directory: TempDir,
    nodes: Vec<Node>,
    /// `None` in an open cluster.
    credentials: Option<Credentials>,
}

/// A node, whose process may be running or not.
pub struct Node {
    id: u32,
    roles: ProcessRoles,
    port: u16,
    properties: PathBuf,
    log: PathBuf,
    /// The length of the log file at the last start of the process.
    log_start: usize,
    /// The network namespace of the process.
    namespace: Option<String>,
    /// The additions to the environment of the process.
    variables: Vec<(&'static str, OsString)>,
    child: Option<Child>,
}

/// `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProcessRoles {
    Both,
    Controller,
    Broker,
}

/// Ports for clients, controller, HTTP and inter-broker traffic, and reserved ones as in `quorate dev`.
const PORTS_PER_NODE: u16 = 10;

impl Cluster {
    /// Starts `count` nodes, each of them broker and controller, without waiting for them.
    #[must_use]
    pub fn start(count: u32, backend: &Backend) -> Self {
        Self::start_with(count, backend, "")
    }

    /// As [`Cluster::start`], with additional lines in every `server.properties`.
    #[must_use]
    pub fn start_with(count: u32, backend: &Backend, extra: &str) -> Self {
        let mut cluster = Self::prepare_with(count, backend, extra);
        for node in &mut cluster.nodes {
            node.start();
        }
        cluster
    }

    /// Configures a cluster without starting it.
    #[must_use]
    pub fn prepare(count: u32, backend: &Backend) -> Self {
        Self::prepare_with(count, backend, "")
    }

    /// As [`Cluster::prepare`], with additional lines in every `server.properties`.
    ///
    /// # Panics
    /// If the files cannot be written.
    #[must_use]
    pub fn prepare_with(count: u32, backend: &Backend, extra: &str) -> Self {
        Self::prepare_nodes(count, count, backend, extra)
    }

    /// Configures a cluster whose first `controllers` nodes are controllers only, and the others brokers only.
    #[must_use]
    pub fn prepare_apart(controllers: u32, brokers: u32, backend: &Backend, extra: &str) -> Self {
        Self::prepare_nodes(controllers + brokers, controllers, backend, extra)
    }

    fn prepare_nodes(count: u32, controllers: u32, backend: &Backend, extra: &str) -> Self {
        let brokers = if count == controllers { count } else { count - controllers };
        let directory = tempfile::tempdir().expect("a temporary directory");
        let base = free_ports(PORTS_PER_NODE * u16::try_from(count).expect("few nodes"));
        let port = |id: u32| base + PORTS_PER_NODE * u16::try_from(id - 1).expect("few nodes");
        let voters: Vec<String> =
            (1..=controllers).map(|id| format!("{id}@127.0.0.1:{}", port(id) + 1)).collect();
        let mut nodes = Vec::new();
        for id in 1..=count {
            let at = directory.path().join(format!("node-{id}"));
            fs::create_dir_all(&at).expect("the node's directory");
            let roles = match id <= controllers {
                true if count == controllers => ProcessRoles::Both,
                true => ProcessRoles::Controller,
                false => ProcessRoles::Broker,
            };
            let node = Node {
                id,
                roles,
                port: port(id),
                properties: at.join("server.properties"),
                log: at.join("quorate.log"),
                log_start: 0,
                namespace: None,
                variables: Vec::new(),
                child: None,
            };
            let text = node.properties_text(&at, &voters.join(","), brokers, backend) + extra;
            fs::write(&node.properties, text).expect("the properties");
            nodes.push(node);
        }
        Self { directory, nodes, credentials: None }
    }

    /// Waits until every running node is ready.
    ///
    /// # Panics
    /// After a minute, with the node's log.
    pub fn wait_ready(&mut self) {
        for node in &mut self.nodes {
            node.wait_ready();
        }
    }

    /// The client listeners, for `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.broker_addresses(Node::address)
    }

    fn broker_addresses(&self, address: fn(&Node) -> String) -> String {
        let brokers = self.nodes.iter().filter(|node| node.roles != ProcessRoles::Controller);
        let addresses: Vec<String> = brokers.map(address).collect();
        addresses.join(",")
    }

    /// The node with this id.
    ///
    /// # Panics
    /// If there is none.
    pub fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).expect("a node of this cluster")
    }

    /// The ids of all nodes.
    #[must_use]
    pub fn ids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// The directory with all files of the cluster.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Waits for an active controller and returns its id.
    ///
    /// # Panics
    /// After a minute without one.
    pub fn controller(&mut self) -> u32 {
        let running: Vec<u16> =
            self.nodes.iter().filter(|node| node.child.is_some()).map(|node| node.port + 2).collect();
        let ids: Vec<u32> =
            self.nodes.iter().filter(|node| node.child.is_some()).map(|node| node.id).collect();
        wait_for("an active controller", Duration::from_secs(60), || {
            running.iter().zip(&ids).find_map(|(port, id)| {
                let (status, body) = http_get(*port, "/metrics").ok()?;
                let active = body.lines().any(|line| {
                    line.starts_with("kafka_controller_kafkacontroller_activecontrollercount")
                        && line.ends_with(" 1")
                });
                (status == 200 && active).then_some(*id)
            })
        })
    }

    /// Runs `quorate topic create`.
    ///
    /// # Panics
    /// If it fails.
    pub fn create_topic(&self, name: &str, partitions: u32, replication: u32) {
        let (partitions, replication) = (partitions.to_string(), replication.to_string());
        let create =
            ["topic", "create", name, "--partitions", &partitions, "--replication-factor", &replication];
        let out = self.quorate(&create, "");
        assert!(out.ok, "topic create: {out:?}");
    }

    /// The leader of each partition in a client's metadata; -1 without a leader.
    #[must_use]
    pub fn leaders(&self, topic: &str) -> Vec<i64> {
        let mut kcat = self.client(Client::Kcat);
        let out = run(
            kcat.args(["-b", &self.bootstrap(), "-L", "-J", "-t", topic, "-m", "10"]),
            "",
            Duration::from_secs(20),
        );
        let Ok(metadata) = serde_json::from_str::<serde_json::Value>(&out.stdout) else { return Vec::new() };
        let partitions = metadata["topics"][0]["partitions"].as_array().cloned().unwrap_or_default();
        partitions.iter().map(|partition| partition["leader"].as_i64().unwrap_or(-1)).collect()
    }

    /// The last lines of all logs, for the message of a failed test.
    #[must_use]
    pub fn logs(&self) -> String {
        let mut all = String::new();
        for node in &self.nodes {
            let _ = write!(all, "--- node {} ---\n{}\n", node.id, node.log_tail());
        }
        all
    }
}

impl Node {
    fn properties_text(&self, at: &Path, voters: &str, brokers: u32, backend: &Backend) -> String {
        let Self { id, port, roles, .. } = self;
        let (controller, http, internal) = (port + 1, port + 2, port + 3);
        let (replication, min_isr) = (brokers.min(3), if brokers >= 3 { 2 } else { 1 });
        let broker_listeners = format!(
            "PLAINTEXT://127.0.0.1:{port},INTERNAL://127.0.0.1:{internal}\ninter.broker.listener.name=INTERNAL"
        );
        let controller_listener = format!("CONTROLLER://127.0.0.1:{controller}");
        let (roles, listeners) = match roles {
            ProcessRoles::Both => ("broker,controller", format!("{controller_listener},{broker_listeners}")),
            ProcessRoles::Controller => ("controller", controller_listener),
            ProcessRoles::Broker => ("broker", broker_listeners),
        };
        let mut text = format!(
            "node.id={id}\n\
             process.roles={roles}\n\
             listeners={listeners}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters={voters}\n\
             quorate.http.listener=127.0.0.1:{http}\n\
             log.dirs={}\n\
             default.replication.factor={replication}\n\
             min.insync.replicas={min_isr}\n",
            at.join("data").display(),
        );
        text.push_str(&backend.properties(controller, voters));
        text
    }

    /// Starts the process.
    ///
    /// # Panics
    /// If the binary is missing.
    pub fn start(&mut self) {
        self.start_binary(&binary());
    }

    /// As [`Node::start`], with the binary of another release.
    pub fn start_binary(&mut self, binary: &Path) {
        self.spawn(binary, &[]);
    }

    /// As [`Node::start`], with flags of `quorate server`.
    pub fn start_with_flags(&mut self, flags: &[&str]) {
        self.spawn(&binary(), flags);
    }

    fn spawn(&mut self, binary: &Path, flags: &[&str]) {
        let log = fs::OpenOptions::new().create(true).append(true).open(&self.log).expect("the node's log");
        self.log_start = fs::metadata(&self.log).map_or(0, |log| usize::try_from(log.len()).unwrap_or(0));
        let mut command = match &self.namespace {
            Some(namespace) => {
                let mut command = program("ip");
                command.args(["netns", "exec", namespace]).arg(binary);
                command
            }
            None => Command::new(binary),
        };
        let child = command
            .envs(self.variables.clone())
            .arg("server")
            .args(flags)
            .arg(&self.properties)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn()
            .expect("the process");
        self.child = Some(child);
    }

    /// Preloads a shared library at the next starts of the process.
    pub fn preload(&mut self, library: &Path) {
        self.set_variable("LD_PRELOAD", library);
    }

    /// Sets an environment variable for the next starts of the process.
    pub fn set_variable(&mut self, name: &'static str, value: impl Into<OsString>) {
        self.variables.push((name, value.into()));
    }

    /// Sets the network namespace for the next starts of the process.
    pub fn enter(&mut self, namespace: &Namespace) {
        self.namespace = Some(namespace.name());
    }

    /// The address of the client listener.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The port of the client listener.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The port of the HTTP listener.
    #[must_use]
    pub fn http_port(&self) -> u16 {
        self.port + 2
    }

    /// The log directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.properties.with_file_name("data")
    }

    /// The path of `server.properties`.
    #[must_use]
    pub fn properties(&self) -> &Path {
        &self.properties
    }

    /// Replaces `server.properties` atomically, because a starting or switching node may be reading it.
    ///
    /// # Panics
    /// If the file cannot be read or written.
    pub fn configure(&self, change: impl FnOnce(&str) -> String) {
        let text = fs::read_to_string(&self.properties).expect("the properties");
        let new = self.properties.with_extension("new");
        fs::write(&new, change(&text)).expect("the new properties");
        fs::rename(new, &self.properties).expect("the properties");
    }

    /// Sets a key in `server.properties` for the next start.
    ///
    /// # Panics
    /// As [`Node::configure`].
    pub fn set(&self, key: &str, value: &str) {
        self.configure(|text| {
            let others = text.lines().filter(|line| !line.starts_with(&format!("{key}=")));
            let others: Vec<&str> = others.collect();
            format!("{}\n{key}={value}\n", others.join("\n"))
        });
    }

    /// Returns true if the process was started and not stopped. A paused process counts as running.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// The process id.
    ///
    /// # Panics
    /// If the node is not running.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("a running node").id()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends a signal to the process.
    ///
    /// # Panics
    /// If the node is not running.
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.pid()).expect("a pid")).expect("a pid");
        kill_process(pid, signal).expect("a signal that arrives");
    }

    /// Stops the node by a controlled shutdown (SIGTERM) and returns the exit code.
    ///
    /// # Panics
    /// After 30 s.
    pub fn terminate(&mut self) -> Option<i32> {
        self.signal(Signal::TERM);
        let code = self.wait_exit(Duration::from_secs(30));
        self.child = None;
        code
    }

    /// Waits until the process exits by itself and returns its exit code.
    ///
    /// # Panics
    /// After `within`.
    pub fn wait_exit(&mut self, within: Duration) -> Option<i32> {
        let name = format!("node {} to exit; log: {}", self.id, self.log.display());
        let child = self.child.as_mut().expect("a running node");
        wait_for(&name, within, || child.try_wait().expect("a child")).code()
    }

    /// Waits until `/readyz` reports that the node is ready. Returns at once if the node is not running.
    ///
    /// # Panics
    /// After a minute, or if the process exits.
    pub fn wait_ready(&mut self) {
        if self.child.is_none() {
            return;
        }
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut last = String::from("no response");
        while Instant::now() < deadline {
            if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten()) {
                panic!("node {} exited with {status}:\n{}", self.id, self.log_tail());
            }
            match http_get(self.http_port(), "/readyz") {
                Ok((200, _)) => return,
                Ok((_, body)) => last = body,
                Err(error) => last = error.to_string(),
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("node {} is not ready ({last}):\n{}", self.id, self.log_tail());
    }

    /// The place and the message of the first panic in the log.
    fn first_panic(&self) -> Option<String> {
        let log = fs::read(&self.log).ok()?;
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.split_once(" panicked at ")?.1.lines().take(2).collect();
        Some(format!("node {} panicked at {}", self.id, lines.join(" ")))
    }

    /// The last 60 lines of the log since the last start.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(text.get(self.log_start..).unwrap_or(&[]));
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A failed assertion ends only its task, which a test need not notice.
        let panic = self.nodes.iter().find_map(Node::first_panic);
        if std::thread::panicking() || panic.is_some() {
            self.directory.disable_cleanup(true);
            eprintln!("the files of the failed test are retained in {}", self.directory.path().display());
        }
        if let Some(panic) = panic {
            eprintln!("{panic}");
            assert!(std::thread::panicking(), "a node has panicked");
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The path of the `quorate` binary of the same build profile as the test, or the value of `QUORATE_BINARY`.
///
/// # Panics
/// If it was not built.
#[must_use]
pub fn binary() -> PathBuf {
    if let Some(named) = std::env::var_os("QUORATE_BINARY") {
        return named.into();
    }
    let own = std::env::current_exe().expect("the program's own path");
    // Programs are in target/<profile>, and tests in its build/<package>/<hash>/out.
    let directory = own.parent().expect("a folder");
    let profile =
        directory.ancestors().nth(if directory.ends_with("out") { 4 } else { 0 }).expect("target/<profile>");
    let binary = profile.join("quorate");
    assert!(binary.exists(), "{} is missing: run `make test`, which builds it", binary.display());
    binary
}

/// Runs `quorate` with `input` as its standard input, for at most a minute.
#[must_use]
pub fn quorate(arguments: &[&str], input: &str) -> Output {
    run(Command::new(binary()).args(arguments), input, Duration::from_secs(60))
}

/// Polls until `poll` returns a value.
///
/// # Panics
/// After the timeout `within`.
pub fn wait_for<T>(name: &str, within: Duration, poll: impl FnMut() -> Option<T>) -> T {
    wait_within(within, poll).unwrap_or_else(|| panic!("timeout of {within:?} waiting for {name}"))
}

/// Polls until `poll` returns a value. Returns `None` after the timeout `within`.
pub fn wait_within<T>(within: Duration, mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + within;
    loop {
        if let Some(value) = poll() {
            return Some(value);
        }
        if Instant::now() > deadline {
            return None;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Sends an HTTP/1.0 GET request to a port on loopback. Returns status code and body.
///
/// # Errors
/// If the connection fails.
pub fn http_get(port: u16, path: &str) -> std::io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let status = response.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body).to_owned();
    Ok((status, body))
}

/// Sends ApiVersions (version 0) to a port. Returns key, minimum and maximum version of each API.
///
/// # Errors
/// Without a valid response within 2 s.
pub fn api_versions(port: u16) -> std::io::Result<Vec<(i16, i16, i16)>> {
    const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];
    let within = Some(Duration::from_secs(2));
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(within)?;
    stream.write_all(&REQUEST)?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut body = vec![0; usize::try_from(u32::from_be_bytes(size)).unwrap_or(0).min(1 << 16)];
    stream.read_exact(&mut body)?;
    let invalid = || std::io::Error::from(std::io::ErrorKind::InvalidData);
    let number =
        |at: usize| body.get(at..at + 2).map(|b| i16::from_be_bytes([b[0], b[1]])).ok_or_else(invalid);
    if body.get(..4) != Some(&[0, 0, 0, 7]) || number(4)? != 0 {
        return Err(invalid());
    }
    (10..body.len()).step_by(6).map(|at| Ok((number(at)?, number(at + 2)?, number(at + 4)?))).collect()
}
