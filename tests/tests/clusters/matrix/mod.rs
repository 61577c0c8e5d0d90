//! Every feature with every client, each client on its own cluster of three nodes.
//!
//! `CLIENTS` has the names of the clients, or `all`. Without it, the test takes those that `make deps` installs.

mod expiration;
mod failover;
mod groups;
mod logins;
mod page;
mod process;
mod records;
mod transactions;

use std::panic::{AssertUnwindSafe, catch_unwind};

use process::{Process, TIMEOUT};
use quorate_tests::{
    cluster::{Backend, Cluster, Node, wait_for},
    drivers::{Driver, Feature, selected_drivers, selection},
};

/// The columns of the table. `Failover` is last, because it kills a node.
const FEATURES: [Feature; 17] = [
    Feature::Produce,
    Feature::Codec("gzip"),
    Feature::Codec("snappy"),
    Feature::Codec("lz4"),
    Feature::Codec("zstd"),
    Feature::Idempotence,
    Feature::Headers,
    Feature::Tombstones,
    Feature::Timestamps,
    Feature::Compaction,
    Feature::Assignment,
    Feature::Group("classic"),
    Feature::Group("consumer"),
    Feature::MixedGroup,
    Feature::Transactions,
    Feature::Admin,
    Feature::Failover,
];

/// The timestamps of the records are older than the default retention.
const CONFIGS: &str = "log.retention.ms=-1\nlog.cleaner.backoff.ms=200\n\
                       group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=5\n\
                       transaction.state.log.num.partitions=5\n";
const CLIENTS_PER_THREAD: usize = 3;
const FAILED: &str = "**fails**";

/// One cell of the table, with its own topic.
struct Case<'a> {
    driver: &'a Driver,
    cluster: &'a mut Cluster,
    topic: String,
}

impl Case<'_> {
    fn start(&self, command: &str, arguments: &[&str]) -> Process {
        let mut driver = (self.driver.command)();
        Process::start(driver.args([command, &self.cluster.bootstrap()]).args(arguments))
    }

    /// The leader of the first partition.
    fn leader(&mut self) -> &mut Node {
        let leader = || u32::try_from(*self.cluster.leaders(&self.topic).first()?).ok();
        let id = wait_for("a leader", TIMEOUT, leader);
        self.cluster.node(id)
    }

    fn check(&mut self, feature: Feature) {
        match feature {
            Feature::Produce => records::produce(self),
            Feature::Codec(codec) => records::codec(self, codec),
            Feature::Idempotence => records::idempotence(self),
            Feature::Headers => records::headers(self),
            Feature::Tombstones => records::tombstones(self),
            Feature::Timestamps => records::timestamps(self),
            Feature::Compaction => records::compaction(self),
            Feature::Assignment => records::assignment(self),
            Feature::Group(protocol) => groups::share_and_resume(self, [protocol; 3]),
            Feature::MixedGroup => groups::share_and_resume(self, ["classic", "consumer", "classic"]),
            Feature::Transactions => transactions::commit_abort_and_fence(self),
            Feature::Admin => self.admin(),
            Feature::Failover => failover::kill_the_leader(self),
        }
    }

    fn admin(&self) {
        let is_listed = || self.start("list", &[]).finish().contains(&self.topic);
        self.start("create", &[&self.topic, "7"]).finish();
        wait_for("the topic", TIMEOUT, || is_listed().then_some(()));
        wait_for("its partitions", TIMEOUT, || (self.cluster.leaders(&self.topic).len() == 7).then_some(()));
        self.start("delete", &[&self.topic]).finish();
        wait_for("its deletion", TIMEOUT, || (!is_listed()).then_some(()));
    }
}

/// Tests a client, and returns its row of the table.
fn row(driver: &Driver, features: &[Feature]) -> String {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, CONFIGS);
    cluster.wait_ready();
    let mut cells = Vec::new();
    for &feature in features {
        let mut case = Case { driver, cluster: &mut cluster, topic: feature.name() };
        cells.push(if !driver.has(feature) {
            "–"
        } else if catch_unwind(AssertUnwindSafe(|| case.check(feature))).is_ok() {
            "✓"
        } else {
            eprintln!("{} fails with {feature:?}\n{}", driver.name, cluster.logs());
            FAILED
        });
    }
    page::row(driver, &cells)
}

#[test]
fn each_client_works_with_each_of_its_features() {
    let (selection, drivers) = (selection(), selected_drivers());
    let mut features = FEATURES.to_vec();
    if selection.is_none() {
        // The tests of `clients` have every codec.
        features.retain(|feature| !matches!(feature, Feature::Codec(_)));
    }
    let test = |drivers: &[&Driver]| drivers.iter().map(|driver| row(driver, &features)).collect::<String>();
    let rows: String = std::thread::scope(|scope| {
        let threads: Vec<_> =
            drivers.chunks(CLIENTS_PER_THREAD).map(|drivers| scope.spawn(|| test(drivers))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    assert!(!rows.is_empty(), "CLIENTS has no known name: see docs/clients.md");
    let names: Vec<String> = features.iter().map(|feature| feature.name()).collect();
    let table = page::table(&names, &rows);
    if selection.as_deref() == Some("all") {
        page::assert_table_is_current(&table);
    }
    assert!(!table.contains(FAILED), "\n{table}");
}
