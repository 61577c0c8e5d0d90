//! Test clusters of a shared library whose nodes share a folder: all nodes are in this process, on real time.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use quorate_conformance::{Backend, Capability, Constructor, TestCluster};
use quorate_consensus::{
    NodeId,
    ids::DirectoryId,
    runtime::{Clock, Rng},
};
use quorate_consensus_plugin::{self as plugin, Library, PluginConfig};
use tempfile::TempDir;

use crate::backend::copied_library;

/// The time without a heartbeat after which a leader loses its leadership.
const LEASE_TIMEOUT: Duration = Duration::from_millis(300);

/// A library whose nodes share the folder that the option `store` names.
pub struct LibraryBackend {
    library: Arc<Library>,
    _folder: TempDir,
}

impl LibraryBackend {
    /// The example backend in Rust.
    ///
    /// # Panics
    /// If it was not built, or cannot be loaded.
    #[must_use]
    pub fn in_rust() -> Self {
        Self::of(|folder| copied_library(folder, "libshared_folder.so"))
    }

    /// The example backend in C.
    ///
    /// # Panics
    /// If it cannot be built or loaded.
    #[must_use]
    pub fn in_c() -> Self {
        Self::of(build_c_example)
    }

    fn of(build: impl FnOnce(&Path) -> PathBuf) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let library = Library::open(&build(folder.path())).unwrap_or_else(|error| panic!("{error}"));
        Self { library, _folder: folder }
    }
}

/// Builds the example backend in C into a folder.
///
/// # Panics
/// If `make` fails.
#[must_use]
pub fn build_c_example(folder: &Path) -> PathBuf {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/shared-folder-c");
    let built = folder.join("libshared_folder_c.so");
    let out = format!("OUT={}", built.display());
    // A preloaded sanitizer must not check the compiler. SANITIZE is passed on.
    let mut make = Command::new("make");
    let made = make.arg("-sC").arg(source).arg(out).env_remove("LD_PRELOAD").output().expect("make");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    built
}

/// Builds `NAME.c`, a fixture of the plugin interface's tests, into a folder as a library.
///
/// # Panics
/// If the compiler fails.
#[must_use]
pub fn build_fixture(folder: &Path, name: &str, defines: &[String]) -> PathBuf {
    let plugin = Path::new(env!("CARGO_MANIFEST_DIR")).join("../consensus/plugin");
    let built = folder.join(format!("lib{name}.so"));
    let mut cc = Command::new("cc");
    cc.args(["-std=gnu11", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-pthread"]).args(defines);
    cc.arg("-I").arg(plugin.join("include")).arg(plugin.join(format!("tests/fixtures/{name}.c")));
    let out = cc.arg("-o").arg(&built).output().expect("a C compiler");
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    built
}

#[async_trait]
impl Backend for LibraryBackend {
    fn name(&self) -> String {
        format!("the library {}", self.library.name())
    }

    fn is_simulated(&self) -> bool {
        false
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        let declared = match capability {
            Capability::Bootstrap => plugin::Capability::Bootstrap,
            Capability::Votes => plugin::Capability::Votes,
            Capability::LeadershipTransfer => plugin::Capability::LeadershipTransfer,
            Capability::PreVote => plugin::Capability::PreVote,
            Capability::Folder => plugin::Capability::Folder,
            Capability::External => plugin::Capability::External,
            Capability::Membership => plugin::Capability::Membership,
            Capability::ShortTail | Capability::BadConfig => return Ok(()),
            _ => return Err("its nodes share this process and a folder".to_owned()),
        };
        if self.library.supports(declared) {
            return Ok(());
        }
        Err(format!("the library does not declare {}", declared.name()))
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        let nodes = (1..=nodes).filter_map(|node| i32::try_from(node).ok()).map(NodeId);
        let peers = nodes.map(|node| (node, format!("127.0.0.1:{}", 7000 + node.0))).collect();
        // The tests kill nodes and not the machine, so that a folder in memory keeps synced data.
        let memory = Path::new("/dev/shm");
        let folder = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
        let folder = folder.expect("a folder");
        Box::new(LibraryTestCluster { library: self.library.clone(), peers, folder })
    }

    fn violations(&self) -> Vec<String> {
        self.library.violations().into_iter().map(|violation| violation.sentence).collect()
    }
}

struct LibraryTestCluster {
    library: Arc<Library>,
    peers: BTreeMap<NodeId, String>,
    folder: TempDir,
}

impl LibraryTestCluster {
    fn config(&self, node: NodeId) -> PluginConfig {
        let option = |name: &str, value: String| (name.to_owned(), value);
        let store = self.folder.path().join("store").display().to_string();
        let lease = LEASE_TIMEOUT.as_millis().to_string();
        PluginConfig {
            node,
            directory_id: DirectoryId(Rng::system().uuid()),
            folder: self.folder.path().join(format!("node-{node}")),
            listener: self.peers.get(&node).cloned(),
            peers: self.peers.clone(),
            options: [option("store", store), option("lease.ms", lease), option("tail", "1".to_owned())]
                .into(),
        }
    }
}

#[async_trait]
impl TestCluster for LibraryTestCluster {
    fn clock(&self) -> Clock {
        Clock::system()
    }

    fn settle_timeout(&self) -> Duration {
        LEASE_TIMEOUT * 40
    }

    fn quiet_period(&self) -> Duration {
        LEASE_TIMEOUT * 3
    }

    fn constructor(&mut self, node: NodeId) -> Constructor {
        let (library, config) = (self.library.clone(), self.config(node).to_json());
        Box::new(move || library.construct(&config))
    }

    fn bad_constructor(&mut self) -> Option<Constructor> {
        let (library, mut config) = (self.library.clone(), self.config(NodeId(1)));
        config.options.insert("store".to_owned(), "relative".to_owned());
        Some(Box::new(move || library.construct(&config.to_json())))
    }

    fn leaked_resources(&self, _: NodeId) -> Option<String> {
        let mut found = fs::read_dir(self.folder.path()).ok()?;
        found.next().and_then(Result::ok).map(|entry| entry.path().display().to_string())
    }

    async fn crash(&mut self, _: NodeId) {}
}
