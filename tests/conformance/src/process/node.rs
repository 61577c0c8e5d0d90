//! A node of a test cluster: its directory, its addresses and its process.

use std::{
    ffi::OsString,
    fs::{self, File},
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use quorate_consensus::NodeId;
use uuid::Uuid;

use super::{
    ProcessBackend,
    node_client::{NodeClient, log_tail},
    shim::Shim,
};
use crate::proxy::Proxy;

/// The program of a node, which calls [`super::serve_node`].
#[derive(Clone, Debug)]
pub struct Program {
    pub path: PathBuf,
    pub arguments: Vec<OsString>,
}

impl Program {
    /// The command that starts a process, which exits when this process does.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.args(&self.arguments).arg("--parent").arg(std::process::id().to_string());
        command
    }
}

pub(super) struct NodeProcess {
    /// The directory of the backend.
    pub(super) folder: PathBuf,
    node_folder: PathBuf,
    pub(super) directory_id: Uuid,
    pub(super) listener: SocketAddr,
    pub(super) proxy_address: SocketAddr,
    /// The source address of its connections.
    source: Ipv4Addr,
    pub(super) shim: Option<Shim>,
    pub(super) client: Option<Arc<NodeClient>>,
    /// The proxies in front of the external quorum.
    pub(super) external_proxies: Vec<Proxy>,
    /// Accepts connections in place of the node, and never responds.
    pub(super) silent_listener: Option<TcpListener>,
    /// The file and offset of a flipped bit.
    flipped_bit: Option<(PathBuf, u64)>,
    starts: u32,
}

/// The ports of node 1; those of node n are n - 1 higher. Each test cluster has an address of its own.
const LISTENER_PORT: u16 = 7001;
const PROXY_PORT: u16 = 7101;

/// A test cluster has 16 addresses: the second is its own, and the one of node n is n higher.
const CLUSTER_ADDRESSES: u8 = 16;

/// Derives the address of a test cluster on the loopback interface from three random bytes. Fixed ports are free
/// there.
pub(super) fn cluster_address([a, b, c]: [u8; 3]) -> Ipv4Addr {
    Ipv4Addr::new(127, a.max(1), b, (c / CLUSTER_ADDRESSES) * CLUSTER_ADDRESSES + 1)
}

pub(super) fn listener(cluster: Ipv4Addr, node: NodeId) -> SocketAddr {
    let offset = u16::try_from(node.0 - 1).unwrap_or_default();
    (cluster, LISTENER_PORT + offset).into()
}

fn source(cluster: Ipv4Addr, node: NodeId) -> Ipv4Addr {
    let offset = u32::try_from(node.0).unwrap_or_default();
    Ipv4Addr::from_bits(cluster.to_bits().saturating_add(offset))
}

/// The node that has a source address.
pub(super) fn node_at(cluster: Ipv4Addr, from: Ipv4Addr) -> Option<NodeId> {
    let offset = from.to_bits().checked_sub(cluster.to_bits())?;
    (1..u32::from(CLUSTER_ADDRESSES) - 1).contains(&offset).then_some(NodeId(i32::try_from(offset).ok()?))
}

impl NodeProcess {
    pub(super) fn new(
        node_folder: &Path,
        ip: Ipv4Addr,
        node: NodeId,
        can_inject_faults: bool,
    ) -> io::Result<Self> {
        let node_folder = node_folder.join(format!("node-{node}"));
        let folder = node_folder.join("data");
        fs::create_dir_all(&folder)?;
        let offset = u16::try_from(node.0 - 1).map_err(io::Error::other)?;
        let shim = can_inject_faults.then(|| Shim::prepare(&node_folder, &folder)).transpose()?;
        if let Some(shim) = &shim {
            shim.start_copying_syncs()?;
        }
        Ok(Self {
            folder,
            node_folder,
            directory_id: Uuid::new_v4(),
            listener: listener(ip, node),
            proxy_address: (ip, PROXY_PORT + offset).into(),
            source: source(ip, node),
            shim,
            client: None,
            external_proxies: Vec::new(),
            silent_listener: None,
            flipped_bit: None,
            starts: 0,
        })
    }

    /// Starts the next process of the node, which constructs nothing yet.
    pub(super) fn spawn(&mut self, backend: &ProcessBackend) -> io::Result<Arc<NodeClient>> {
        self.stop();
        self.starts += 1;
        let mut command = backend.program.command();
        if let Some(shim) = &self.shim {
            shim.preload(&mut command, self.source);
        }
        let client = NodeClient::spawn(command, backend, self.log())?;
        self.client = Some(client.clone());
        Ok(client)
    }

    pub(super) fn log(&self) -> PathBuf {
        self.node_folder.join("log")
    }

    /// The last lines in the log of the node's process.
    pub(super) fn log_tail(&self) -> Option<String> {
        log_tail(&self.log())
    }

    pub(super) fn stop(&mut self) {
        self.silent_listener = None;
        if let Some(client) = self.client.take() {
            client.reap();
        }
    }

    /// Ends the process. Discards unsynced data, as a power failure does, if disk faults can be injected.
    pub(super) fn crash(&mut self) -> io::Result<()> {
        let was_running = self.client.is_some();
        self.stop();
        match &self.shim {
            Some(shim) if was_running => shim.lose_power(),
            _ => Ok(()),
        }
    }

    /// Deletes all files and takes a new directory id.
    pub(super) fn wipe(&mut self) -> io::Result<()> {
        self.stop();
        fs::remove_dir_all(&self.folder)?;
        fs::create_dir(&self.folder)?;
        self.directory_id = Uuid::new_v4();
        self.shim.as_ref().map_or(Ok(()), Shim::start_copying_syncs)
    }

    /// Appends what a write that a crash has interrupted leaves: zeros of a page that was never written.
    pub(super) fn tear_tail(&self, suffix: &str) -> io::Result<()> {
        let path = self.newest_log_file(suffix)?;
        let file = File::options().read(true).write(true).open(path)?;
        let length = file.metadata()?.len();
        file.write_all_at(&[0; 61], length)
    }

    /// Flips a bit in the middle of the log.
    pub(super) fn flip_bit(&mut self, suffix: &str) -> io::Result<()> {
        let path = self.newest_log_file(suffix)?;
        let bytes = fs::read(&path)?;
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let offset = (used / 2) as u64;
        toggle_bit(&path, offset)?;
        self.flipped_bit = Some((path, offset));
        Ok(())
    }

    pub(super) fn restore_flipped_bit(&mut self) -> io::Result<()> {
        match self.flipped_bit.take() {
            Some((path, offset)) => toggle_bit(&path, offset),
            None => Ok(()),
        }
    }

    /// The log file that was written last.
    fn newest_log_file(&self, suffix: &str) -> io::Result<PathBuf> {
        let mut newest_log_file: Option<(std::time::SystemTime, PathBuf)> = None;
        let mut folders = vec![self.folder.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let (path, facts) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
                if facts.is_dir() {
                    folders.push(path);
                } else if path.to_string_lossy().ends_with(suffix) && facts.len() > 64 {
                    let written = facts.modified()?;
                    if newest_log_file.as_ref().is_none_or(|(newest_log_file, _)| *newest_log_file <= written)
                    {
                        newest_log_file = Some((written, path));
                    }
                }
            }
        }
        let none = || io::Error::other(format!("no log file ('*{suffix}') in {}", self.folder.display()));
        newest_log_file.map(|(_, path)| path).ok_or_else(none)
    }
}

fn toggle_bit(path: &Path, offset: u64) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&byte.map(|byte| byte ^ 4), offset)
}
