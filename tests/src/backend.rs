//! The consensus backends of a test cluster, and their configuration.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use quorate_consensus::runtime::Rng;

use crate::{
    cluster::{Cluster, Node, binary},
    test_clusters::library::build_c_example,
};

/// A consensus backend with its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Backend {
    Raftrs,
    Openraft,
    /// An external etcd.
    Etcd {
        /// The client URLs.
        url: String,
        /// The prefix of the cluster's keys.
        prefix: String,
    },
    /// A plugin.
    Library {
        path: PathBuf,
        /// The options of the plugin, without the prefix `consensus.plugin.`.
        options: Vec<(String, String)>,
    },
}

impl Backend {
    /// A new cluster in the etcd at `address` (host:port), with a random prefix.
    #[must_use]
    pub fn etcd(address: &str) -> Self {
        let url = format!("http://{address}");
        let prefix = format!("/quorate/{:016x}", Rng::system().next_u64());
        Self::Etcd { url, prefix }
    }

    /// A plugin without options, copied to `folder`.
    ///
    /// # Panics
    /// If the library was not built.
    #[must_use]
    pub fn library(directory: &Path, name: &str) -> Self {
        Self::Library { path: copied_library(directory, name), options: Vec::new() }
    }

    /// A plugin whose nodes share the directory `store` in `folder`.
    #[must_use]
    pub fn shared_folder(library: PathBuf, directory: &Path) -> Self {
        let store = directory.join("store").display().to_string();
        Self::Library { path: library, options: vec![("store".to_owned(), store)] }
    }

    /// The lines of `server.properties` that select the backend. `controller` is the port of the node's controller listener,
    /// `voters` the value of `controller.quorum.voters`.
    pub(crate) fn properties(&self, controller: u16, voters: &str) -> String {
        let mut text = String::new();
        match self {
            Self::Raftrs => text.push_str("consensus=raftrs\n"),
            Self::Openraft => text.push_str("consensus=openraft\n"),
            Self::Etcd { url, prefix } => {
                let keys = format!("consensus.etcd.endpoints={url}\nconsensus.etcd.prefix={prefix}\n");
                text.push_str(&format!("consensus=etcd\n{keys}"));
            }
            Self::Library { path, options } => {
                // The plugin listens three ports above the controller listener.
                let peer = |voter: &str| {
                    let (node, port) = voter.rsplit_once(':').expect("id@host:port");
                    format!("{node}:{}", port.parse::<u16>().expect("a port") + 3)
                };
                let peers: Vec<String> = voters.split(',').map(peer).collect();
                let _ = writeln!(text, "consensus=plugin:{}", path.display());
                let _ = writeln!(text, "consensus.listener=127.0.0.1:{}", controller + 3);
                let _ = writeln!(text, "consensus.peers={}", peers.join(","));
                for (name, value) in options {
                    let _ = writeln!(text, "consensus.plugin.{name}={value}");
                }
            }
        }
        text
    }
}

impl Node {
    /// Defines a name for `quorate consensus switch --to` in the node's file.
    ///
    /// # Panics
    /// If the file cannot be read or written.
    pub fn define_backend(&self, name: &str, backend: &Backend) {
        let text = fs::read_to_string(self.properties()).expect("the properties");
        let voters = text.lines().find_map(|line| line.strip_prefix("controller.quorum.voters="));
        let lines = backend.properties(self.port() + 1, voters.expect("voters"));
        for (key, value) in lines.lines().filter_map(|line| line.strip_prefix("consensus")?.split_once('=')) {
            self.set(&format!("consensus.backend.{name}{key}"), value);
        }
    }
}

/// Configures three nodes on the example plugins: node 3 on the one in Rust, the others on the one in C. They share the
/// directory `store` in `folder`. `extra` is added to every `server.properties`.
///
/// # Panics
/// If an example cannot be built.
#[must_use]
pub fn example_plugin_cluster(directory: &Path, extra: &str) -> Cluster {
    let in_rust = copied_library(directory, "libshared_folder.so");
    let in_c = format!("plugin:{}", build_c_example(directory).display());
    let mut cluster = Cluster::prepare_with(3, &Backend::shared_folder(in_rust, directory), extra);
    for id in [1, 2] {
        cluster.node(id).set("consensus", &in_c);
    }
    cluster
}

/// Copies a shared library of this workspace to `folder`: the broker rejects plugins in directories that other users can
/// write, as the build directory may be.
///
/// # Panics
/// If it was not built.
#[must_use]
pub fn copied_library(directory: &Path, name: &str) -> PathBuf {
    let (built, copy) = (built_library(name), directory.join(name));
    fs::copy(&built, &copy).unwrap_or_else(|error| panic!("{}: {error}", built.display()));
    copy
}

/// The path of a shared library of this workspace, of the same build profile as the test, or of the profile in the directory
/// `QUORATE_LIBRARIES`.
///
/// # Panics
/// If it was not built.
#[must_use]
pub fn built_library(name: &str) -> PathBuf {
    let profile =
        std::env::var_os("QUORATE_LIBRARIES").map_or_else(|| binary().with_file_name(""), PathBuf::from);
    // `cargo test` leaves the library of a package in build/<package>/<hash>/out, once for each way to build it.
    let entries = |directory: PathBuf| {
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    let builds = entries(profile.join("build")).flat_map(entries).map(|build| build.join("out"));
    let places = builds.chain([profile.join("examples")]).map(|directory| directory.join(name));
    let built = places.filter_map(|place| Some((place.metadata().ok()?.modified().ok()?, place))).max();
    let built = built.map(|(_, newest)| newest);
    built.unwrap_or_else(|| panic!("{name} is missing in {}: run `make test`", profile.display()))
}
