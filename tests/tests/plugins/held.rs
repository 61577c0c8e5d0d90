//! Plugins whose functions do not return: the broker continues without consensus.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_tests::{
    cluster::{Backend, Cluster, http_get, wait_for},
    test_clusters::library::{build_c_example, build_fixture},
};
use rustix::process::Signal;
use tempfile::TempDir;

/// Longer than the 10 s after which the log names a function that has not returned.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The example plugin in C, with functions that can be blocked.
struct BlockingPlugin {
    directory: TempDir,
    library: PathBuf,
}

impl BlockingPlugin {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a folder");
        let real = build_c_example(directory.path());
        let define = |name: &str, path: &Path| format!("-D{name}=\"{}\"", path.display());
        let defines = [define("REAL", &real), define("BLOCK", directory.path())];
        let library = build_fixture(directory.path(), "blocking", &defines);
        Self { directory, library }
    }

    fn prepare(&self) -> Cluster {
        Cluster::prepare(1, &Backend::shared_folder(self.library.clone(), self.directory.path()))
    }

    fn block(&self, entry: &str) {
        fs::write(self.directory.path().join(entry), "").expect("a file");
    }

    fn unblock(&self, entry: &str) {
        fs::remove_file(self.directory.path().join(entry)).expect("a file");
    }
}

fn readiness(cluster: &mut Cluster) -> String {
    http_get(cluster.node(1).http_port(), "/readyz").map(|(_, body)| body).unwrap_or_default()
}

#[test]
fn a_blocked_function_is_reported_and_the_broker_serves_and_stops() {
    let plugin = BlockingPlugin::new();
    let mut cluster = plugin.prepare();
    cluster.node(1).start();
    cluster.wait_ready();
    cluster.create_topic("before", 2, 1);
    wait_for("the leaders", TIMEOUT, || (cluster.leaders("before") == [1, 1]).then_some(()));
    plugin.block("status");
    wait_for("the blocked function in the status", TIMEOUT, || {
        let reason = "plugin:shared-folder-c (has not returned from status for";
        readiness(&mut cluster).contains(reason).then_some(())
    });
    let log = cluster.node(1).log_tail();
    assert!(
        log.contains("plugin:shared-folder-c violates the plugin interface: it has not returned from status"),
        "{log}"
    );
    // The metadata image is served. Producing and consuming records do not need consensus.
    assert_eq!(cluster.leaders("before"), [1, 1], "{}", cluster.logs());
    assert!(http_get(cluster.node(1).http_port(), "/livez").is_ok_and(|(code, _)| code == 200));
    plugin.unblock("status");
    wait_for("the function to return", TIMEOUT, || {
        let log = cluster.node(1).log_tail();
        (log.contains("has returned from") && !readiness(&mut cluster).contains("not returned")).then_some(())
    });
    cluster.create_topic("after", 1, 1);
    // A blocked shutdown delays the exit, and does not prevent it.
    plugin.block("shutdown");
    plugin.block("exit");
    assert_eq!(cluster.node(1).terminate(), Some(0), "{}", cluster.logs());
    let log = cluster.node(1).log_tail();
    assert!(log.contains("plugin:shared-folder-c has not returned from shutdown for"), "{log}");
}

#[test]
fn a_node_with_a_blocked_start_is_alive_and_can_be_stopped() {
    let plugin = BlockingPlugin::new();
    plugin.block("start");
    let mut cluster = plugin.prepare();
    cluster.node(1).start();
    wait_for("health", TIMEOUT, || {
        let alive = http_get(cluster.node(1).http_port(), "/livez").is_ok_and(|(code, _)| code == 200);
        alive.then_some(())
    });
    wait_for("the blocked function in the status", TIMEOUT, || {
        cluster.node(1).log_tail().contains("has not returned from start for").then_some(())
    });
    cluster.node(1).signal(Signal::TERM);
    assert_eq!(cluster.node(1).wait_exit(TIMEOUT), Some(0), "{}", cluster.logs());
}

#[test]
fn a_plugin_that_blocks_its_construction_is_rejected() {
    for (entry, sentence) in [
        ("loading", "has not been loaded within 10 s"),
        ("create", "has not returned from create within 10 s"),
    ] {
        let plugin = BlockingPlugin::new();
        plugin.block(entry);
        let mut cluster = plugin.prepare();
        cluster.node(1).start();
        assert_eq!(cluster.node(1).wait_exit(TIMEOUT), Some(78), "{entry}: {}", cluster.logs());
        let log = cluster.node(1).log_tail();
        assert!(log.contains(sentence), "{log}");
    }
}
