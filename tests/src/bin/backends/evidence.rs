//! Keeps the output of a failed run. A table only counts it, and the files of a cluster are removed with the cluster.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use quorate_tests::cluster::{Cluster, Node, Output};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/backends");

/// A new directory for one failure.
pub(crate) struct Evidence(PathBuf);

impl Evidence {
    /// Creates the directory, and prints its path.
    pub(crate) fn new(backend: &str, failure: &str) -> Self {
        let evidence = Self::in_directory(Path::new(DIRECTORY), backend);
        eprintln!("{backend}: {failure}: see {}", evidence.0.display());
        evidence
    }

    fn in_directory(parent: &Path, backend: &str) -> Self {
        fs::create_dir_all(parent).expect("a directory");
        let directory = tempfile::Builder::new().prefix(&format!("{backend}-")).tempdir_in(parent);
        Self(directory.expect("a directory").keep())
    }

    /// Keeps both streams: `rdkafka_performance` reports its errors on standard output.
    pub(crate) fn keep_output(&self, command: &Command, out: &Output) {
        let command = format!("{command:?}\n");
        for (name, text) in [("command", &command), ("stdout", &out.stdout), ("stderr", &out.stderr)] {
            fs::write(self.0.join(name), text).expect("disk space");
        }
    }

    /// Copies the whole log of each node.
    pub(crate) fn keep_logs(&self, cluster: &mut Cluster) {
        for id in cluster.ids() {
            fs::copy(log_of(cluster.node(id)), self.0.join(format!("node-{id}.log")))
                .expect("the node's log");
        }
    }
}

fn log_of(node: &Node) -> PathBuf {
    node.properties().with_file_name("quorate.log")
}

#[cfg(test)]
mod tests {
    use quorate_tests::cluster::Backend;

    use super::*;

    #[test]
    fn output_and_logs_outlast_the_cluster() {
        let parent = tempfile::tempdir().unwrap();
        let evidence = Evidence::in_directory(parent.path(), "raftrs");
        let mut cluster = Cluster::prepare(1, &Backend::Raftrs);
        fs::write(log_of(cluster.node(1)), "INFO ready").unwrap();
        assert_eq!(cluster.node(1).log_tail(), "INFO ready");
        let out = Output { ok: false, stdout: "1 failed".to_owned(), stderr: String::new() };
        evidence.keep_output(&Command::new("producer"), &out);
        evidence.keep_logs(&mut cluster);
        drop(cluster);
        for (name, part) in [("command", "producer"), ("stdout", "1 failed"), ("node-1.log", "INFO")] {
            assert!(fs::read_to_string(evidence.0.join(name)).unwrap().contains(part), "{name}");
        }
    }
}
