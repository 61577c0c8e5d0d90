//! The pause of metadata changes during `quorate consensus switch`.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use quorate_tests::cluster::Cluster;
use tokio::runtime::Runtime;

use super::{
    Candidate,
    prober::{TOPIC, longest_pause},
    table::{Row, Table},
};

/// The limit of one topic.
const TOPIC_PARTITIONS: u32 = 10_000;
/// Lets the brokers complete the creation of the partitions.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// The changes continue this long after the command, to include the first compaction of the new log.
const TRAILING_TIME: Duration = Duration::from_secs(2);

/// Switches a cluster of each size from each backend to the next, and from the last to the first.
pub(crate) fn table(candidates: &[Candidate], sizes: &[u32]) -> Table {
    let mut rows = Vec::new();
    for &partitions in sizes {
        let mut cluster = start(candidates.first().expect("a backend"), partitions);
        for (source, target) in candidates.iter().zip(candidates.iter().cycle().skip(1)) {
            let Outcome { pause, duration, failed } = switch(&mut cluster, target);
            let (pause, duration) = (pause.as_millis(), duration.as_millis());
            let cells =
                format!("{partitions} | {} → {} | {pause} | {duration} | {failed}", source.name, target.name);
            eprintln!("{cells}");
            rows.push(Row { cells, has_passed: failed == 0 });
        }
    }
    Table { head: "partitions | switch | longest pause, ms | whole command, ms | failed changes", rows }
}

fn start(candidate: &Candidate, partitions: u32) -> Cluster {
    let mut cluster = Cluster::start(3, &(candidate.new_cluster)());
    cluster.wait_ready();
    cluster.create_topic(TOPIC, 1, 3);
    for created in (1..partitions).step_by(TOPIC_PARTITIONS as usize) {
        cluster.create_topic(&format!("idle-{created}"), TOPIC_PARTITIONS.min(partitions - created), 3);
    }
    thread::sleep(SETTLE_TIME);
    cluster
}

struct Outcome {
    /// The longest of all brokers.
    pause: Duration,
    duration: Duration,
    failed: u64,
}

/// Switches while a client of each broker changes the metadata, and finalizes.
fn switch(cluster: &mut Cluster, target: &Candidate) -> Outcome {
    let (name, backend) = (format!("next-{}", target.name), (target.new_cluster)());
    for id in cluster.ids() {
        cluster.node(id).define_backend(&name, &backend);
    }
    let (brokers, stop) = (cluster.bootstrap(), AtomicBool::new(false));
    // Each client has its own values, so that every request is a change.
    let clients =
        brokers.split(',').zip(0..).map(|(broker, number)| longest_pause(broker, number << 32, &stop));
    let (switched, duration, pauses) = thread::scope(|threads| {
        let pauses = threads.spawn(|| Runtime::new().expect("a runtime").block_on(join_all(clients)));
        let begun = Instant::now();
        let switched = cluster.quorate(&["consensus", "switch", "--to", &name], "");
        let duration = begun.elapsed();
        thread::sleep(TRAILING_TIME);
        stop.store(true, Ordering::Relaxed);
        (switched, duration, pauses.join().expect("the clients"))
    });
    assert!(switched.ok, "{switched:?}\n{}", cluster.logs());
    let finalized = cluster.quorate(&["consensus", "finalize"], "");
    assert!(finalized.ok, "{finalized:?}\n{}", cluster.logs());
    let pause = pauses.iter().map(|(pause, _)| *pause).max().expect("a broker");
    Outcome { pause, duration, failed: pauses.iter().map(|(_, failed)| failed).sum() }
}
