//! Keeps transactions, groups, a queue, compaction and tiered storage busy beside the bulk load.

use std::{path::Path, time::Duration};

use quorate_tests::{
    clients::Client,
    cluster::{Cluster, http_get, installed, wait_within},
    migration::Side,
    process::Process,
    s3::S3Server,
};

/// Caches, segments and the bucket reach their final sizes within minutes.
const CONFIGS: &str = "log.cleaner.backoff.ms=1000\nlog.cleaner.delete.retention.ms=10000\n\
    offsets.topic.segment.bytes=1048576\ntransaction.state.log.segment.bytes=1048576\n\
    share.coordinator.state.topic.segment.bytes=1048576\nquorate.tiered.cache.bytes=16777216\n\
    quorate.tiered.delete.delay.ms=10000\nquorate.tiered.backup.interval.ms=10000\n";
const TOPICS: [&str; 2] = [
    "tiered --config remote.storage.enable=true --config local.retention.bytes=1 --config retention.ms=120000",
    "compacted --config cleanup.policy=compact",
];
const CLIENT_LIFETIME_SECONDS: &str = "15";
/// Longer than the client waits for its readers.
const EXIT_TIMEOUT: Duration = Duration::from_mins(2);
const REMOTE_BYTES: &str = "kafka_server_brokertopicmetrics_remotefetchbytes_total ";

/// Starts an S3 server if it is installed, and returns the configs of the nodes. Otherwise the bucket is `directory`.
pub(super) fn start_bucket(directory: &Path) -> (Option<S3Server>, String) {
    let server = installed("bin").join("weed").exists().then(S3Server::start);
    let in_directory = || format!("quorate.tiered.url=file://{}\n", directory.display());
    let configs = server.as_ref().map_or_else(in_directory, S3Server::properties) + CONFIGS;
    (server, configs)
}

/// The client checks the records itself: see `soak.go`.
pub(super) struct FeatureLoad(Process);

impl FeatureLoad {
    pub(super) fn start(cluster: &Cluster) -> Self {
        for topic in TOPICS {
            let options = "--partitions 3 --replication-factor 3 --config segment.ms=3000";
            Side::of(cluster).quorate(&format!("topic create {topic} {options}"));
        }
        let mut client = Client::Go.command();
        client.args(["soak", &cluster.bootstrap(), "tiered", "compacted", CLIENT_LIFETIME_SECONDS]);
        Self(Process::start(&mut client, cluster.directory().join("client")))
    }

    pub(super) fn check_running(&mut self) -> Result<(), String> {
        self.0.has_succeeded().map_or(Ok(()), |_| Err(self.failure()))
    }

    /// Waits until the readers have all committed records.
    pub(super) fn finish(mut self, cluster: &mut Cluster) -> Result<(), String> {
        self.0.close_stdin();
        if wait_within(EXIT_TIMEOUT, || self.0.has_succeeded()) != Some(true) {
            return Err(self.failure());
        }
        let fetched = |id| {
            let (_, metrics) = http_get(cluster.node(id).http_port(), "/metrics").ok()?;
            metrics.lines().find_map(|line| line.strip_prefix(REMOTE_BYTES)?.parse::<f64>().ok())
        };
        let bytes: f64 = (1..=3).filter_map(fetched).sum();
        println!(
            "  {} committed records; {:.0} MB read from the bucket",
            self.0.stdout().trim(),
            bytes / 1e6
        );
        if bytes > 0.0 { Ok(()) } else { Err("no record was read from the bucket".to_owned()) }
    }

    fn failure(&self) -> String {
        format!("the client of the features has failed: {}", self.0.stderr().trim())
    }
}
