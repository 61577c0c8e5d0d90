//! etcd servers for tests: processes on loopback with a temporary data directory.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use etcd_client::Client;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::cluster::{free_ports, installed, wait_for};

/// A release of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The release that `tests/install.sh` builds, or the binary in the variable `ETCD_BINARY`.
    Current,
    /// 3.4 of Debian, the oldest supported release.
    Oldest,
}

impl Release {
    /// The path of the binary.
    ///
    /// # Panics
    /// If it is not installed.
    #[must_use]
    pub fn binary(self) -> PathBuf {
        match (self, std::env::var_os("ETCD_BINARY")) {
            (Self::Current, Some(named)) => {
                assert!(Path::new(&named).exists(), "ETCD_BINARY: {} does not exist", named.display());
                named.into()
            }
            (Self::Current, None) => installed("bin/etcd"),
            (Self::Oldest, _) => installed("etcd-floor/usr/bin/etcd"),
        }
    }
}

/// A member of an etcd cluster, usually the only one. Killed on drop.
pub struct EtcdServer {
    release: Release,
    directory: TempDir,
    /// The number of restores, each of which creates a new data directory.
    restores: u32,
    name: String,
    /// The port for clients. The next one is for peers, the one after that for `/health` without TLS.
    port: u16,
    /// The value of `--initial-cluster`.
    members: String,
    arguments: Vec<String>,
    child: Option<Child>,
}

impl EtcdServer {
    /// Starts the current release and waits until it is healthy.
    #[must_use]
    pub fn start() -> Self {
        Self::start_with(Release::Current, &[])
    }

    /// Starts a release with additional arguments and waits until it is healthy.
    #[must_use]
    pub fn start_with(release: Release, arguments: &[&str]) -> Self {
        let mut server = Self::stopped(release, arguments);
        server.restart();
        server
    }

    /// Allocates ports and a data directory without starting the server.
    ///
    /// # Panics
    /// If there are none.
    #[must_use]
    pub fn stopped(release: Release, arguments: &[&str]) -> Self {
        Self::members(1, release, arguments).pop().expect("a member")
    }

    /// Starts a cluster of the current release and waits until all members are healthy.
    #[must_use]
    pub fn start_cluster(members: usize) -> Vec<Self> {
        Self::start_cluster_with(members, &[])
    }

    /// As [`EtcdServer::start_cluster`], with additional arguments.
    #[must_use]
    pub fn start_cluster_with(members: usize, arguments: &[&str]) -> Vec<Self> {
        let arguments = [arguments, &["--unsafe-no-fsync"]].concat();
        let mut servers = Self::members(members, Release::Current, &arguments);
        servers.iter_mut().for_each(Self::spawn);
        servers.iter_mut().for_each(Self::wait_healthy);
        servers
    }

    fn members(count: usize, release: Release, arguments: &[&str]) -> Vec<Self> {
        let ports: Vec<u16> = (0..count).map(|_| free_ports(3)).collect();
        let name = |number: usize| format!("member-{number}");
        let members = ports.iter().enumerate();
        let members: Vec<String> =
            members.map(|(number, port)| format!("{}=http://127.0.0.1:{}", name(number), port + 1)).collect();
        let server = |(number, port)| Self {
            release,
            directory: tempfile::tempdir().expect("a temporary directory"),
            restores: 0,
            name: name(number),
            port,
            members: members.join(","),
            arguments: arguments.iter().map(|&argument| argument.to_owned()).collect(),
            child: None,
        };
        ports.into_iter().enumerate().map(server).collect()
    }

    /// A member that joins this one's cluster. It must be added to the cluster before its start.
    #[must_use]
    pub fn next_member(&self) -> Self {
        let mut next = Self::stopped(self.release, &["--initial-cluster-state", "existing"]);
        next.name = format!("after-{}", self.name);
        next.members = format!("{},{}=http://{}", self.members, next.name, next.peer_address());
        next
    }

    /// The port of `/metrics` and `/health`.
    #[must_use]
    pub fn metrics_port(&self) -> u16 {
        self.port + 2
    }

    /// The address for clients, `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The address for peers, `host:port`, which rejects clients.
    #[must_use]
    pub fn peer_address(&self) -> String {
        format!("127.0.0.1:{}", self.port + 1)
    }

    /// Starts the server with its existing data and waits until it is healthy.
    ///
    /// # Panics
    /// After 30 s.
    pub fn restart(&mut self) {
        self.spawn();
        self.wait_healthy();
    }

    /// Starts the server without waiting for it.
    ///
    /// # Panics
    /// If it is running.
    pub fn spawn(&mut self) {
        assert!(self.child.is_none(), "the server runs");
        let scheme =
            if self.arguments.iter().any(|argument| argument == "--cert-file") { "https" } else { "http" };
        let (client, peer) =
            (format!("{scheme}://{}", self.address()), format!("http://{}", self.peer_address()));
        let log = fs::File::create(self.directory.path().join("etcd.log")).expect("a log file");
        let mut command = killed_with_parent(&self.release.binary());
        command
            .args(["--name", &self.name, "--logger", "zap", "--log-level", "warn"])
            // Short election timeouts also permit short leases.
            .args(["--heartbeat-interval", "50", "--election-timeout", "500"])
            .arg("--data-dir")
            .arg(self.data())
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--listen-metrics-urls", &format!("http://127.0.0.1:{}", self.metrics_port())])
            .args(["--initial-cluster", &self.members])
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        self.child = Some(command.spawn().expect("etcd starts"));
    }

    fn wait_healthy(&mut self) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while Instant::now() < deadline {
            if self.is_healthy() {
                return;
            }
            let exited = self.child.as_mut().and_then(|child| child.try_wait().expect("a child to wait for"));
            assert!(exited.is_none(), "etcd has exited ({exited:?}): {}", self.log());
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("etcd is not healthy: {}", self.log());
    }

    fn is_healthy(&self) -> bool {
        let request = || -> std::io::Result<String> {
            let mut stream = TcpStream::connect(("127.0.0.1", self.metrics_port()))?;
            stream.set_read_timeout(Some(Duration::from_secs(2)))?;
            stream.write_all(b"GET /health HTTP/1.1\r\nHost: etcd\r\nConnection: close\r\n\r\n")?;
            let mut response = String::new();
            stream.read_to_string(&mut response)?;
            Ok(response)
        };
        request().is_ok_and(|response| response.contains("\"health\":\"true\""))
    }

    /// The log since the last start.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("etcd.log")).unwrap_or_default()
    }

    /// The server's temporary directory, for certificates and backups.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join(format!("data-{}", self.restores))
    }

    /// Kills the process with SIGKILL.
    ///
    /// # Panics
    /// If the signal cannot be sent.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("a child to kill");
            child.wait().expect("a child to wait for");
        }
    }

    /// Pauses the process (SIGSTOP) and waits until all its threads are stopped, which takes a moment after the signal.
    ///
    /// # Panics
    /// If the server is not running.
    pub fn pause(&self) {
        let tasks = format!("/proc/{}/task", self.signal(Signal::STOP).as_raw_pid());
        wait_for("all threads of etcd to stop", Duration::from_secs(10), || {
            let is_stopped = |task: fs::DirEntry| {
                let stat = fs::read_to_string(task.path().join("stat")).unwrap_or_default();
                // The state follows the name, which is in parentheses and may contain any character.
                stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
            };
            fs::read_dir(&tasks).ok()?.all(|task| task.is_ok_and(is_stopped)).then_some(())
        });
    }

    /// Resumes the process after [`EtcdServer::pause`].
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) -> Pid {
        let child = self.child.as_ref().expect("a running server");
        let pid = Pid::from_child(child);
        kill_process(pid, signal).expect("a child to signal");
        pid
    }

    /// Connects a client without credentials.
    ///
    /// # Panics
    /// If the connection fails.
    pub async fn client(&self) -> Client {
        Client::connect([self.address()], None).await.expect("a client")
    }

    /// Writes a backup to a file and returns its path.
    ///
    /// # Panics
    /// If the backup fails.
    pub async fn back_up(&self) -> PathBuf {
        self.back_up_by(&mut self.client().await).await
    }

    /// As [`EtcdServer::back_up`], with the credentials of `client`.
    ///
    /// # Panics
    /// If the backup fails.
    pub async fn back_up_by(&self, client: &mut Client) -> PathBuf {
        let file = self.directory.path().join(format!("backup-{}.db", self.restores));
        let mut stream = client.snapshot().await.expect("a backup");
        let mut bytes = Vec::new();
        while let Some(part) = stream.message().await.expect("a part of the backup") {
            bytes.extend_from_slice(part.blob());
        }
        fs::write(&file, bytes).expect("the backup is written");
        file
    }

    /// Restores a backup into a new data directory and starts the server with it. All members of a cluster must be restored
    /// from the same backup.
    ///
    /// # Panics
    /// If the restore fails.
    pub fn restore(&mut self, backup: &Path) {
        self.restore_data(backup);
        self.restart();
    }

    /// Starts the server again without any data.
    ///
    /// # Panics
    /// If it does not start.
    pub fn wipe(&mut self) {
        self.kill();
        self.restores += 1;
        self.restart();
    }

    /// As [`EtcdServer::restore`], for all members of a cluster.
    ///
    /// # Panics
    /// If a restore fails.
    pub fn restore_cluster(servers: &mut [Self], backup: &Path) {
        servers.iter_mut().for_each(|server| server.restore_data(backup));
        servers.iter_mut().for_each(Self::spawn);
        servers.iter_mut().for_each(Self::wait_healthy);
    }

    fn restore_data(&mut self, backup: &Path) {
        self.kill();
        self.restores += 1;
        let program = match self.release {
            Release::Current => self.release.binary(),
            Release::Oldest => self.release.binary().with_file_name("etcdctl"),
        };
        let peer = format!("http://{}", self.peer_address());
        let done = Command::new(program)
            .env("ETCDCTL_API", "3")
            .args(["snapshot", "restore"])
            .arg(backup)
            .arg("--data-dir")
            .arg(self.data())
            .args(["--name", &self.name, "--initial-cluster", &self.members])
            .args(["--initial-advertise-peer-urls", &peer])
            .output()
            .expect("the restore runs");
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    }
}

impl Drop for EtcdServer {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A command that the kernel kills when this process exits or is killed.
fn killed_with_parent(program: &Path) -> Command {
    let setpriv = Path::new("/usr/bin/setpriv");
    if !setpriv.exists() {
        return Command::new(program);
    }
    let mut command = Command::new(setpriv);
    command.args(["--pdeathsig", "KILL"]).arg(program);
    command
}
