//! Measures what partitions cost besides their records, and what a lagging consumer costs others.

use std::{
    collections::BTreeSet,
    fs,
    num::NonZeroU64,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use quorate_tests::{
    clients::java,
    cluster::{Backend, Cluster, http_get, quorate, wait_for},
};
use rustix::fs::{Advice, fadvise};

use super::{
    cpu_seconds, create_topic,
    durability::{TOPIC, load},
    median, output, rdkafka, resident,
};

const TIMEOUT: Duration = Duration::from_mins(5);
/// The limit of one topic.
const TOPIC_PARTITIONS: usize = 10_000;
const IDLE_TIME: Duration = Duration::from_secs(20);
/// A virtual machine may return freed memory to its host, and its disk stalls meanwhile: for 300 ms after 2 GB were evicted.
const FREED_MEMORY_TIME: Duration = Duration::from_secs(8);
/// Exceeds what a node has read from the disk and not sent yet.
const READ_AHEAD_BYTES: u64 = 128 << 20;

/// Creates 100,000 partitions with three replicas, and restarts a node.
pub(super) fn idle_partitions() {
    println!("100,000 partitions on three nodes");
    let mut cluster = ready(3);
    let (bootstrap, pid) = (cluster.bootstrap(), cluster.node(1).pid());
    let (topics, empty) = ((0..10).map(|number| format!("idle{number}")), resident(pid).0);
    timed("created, and the last ones written to", || {
        topics.for_each(|topic| create_topic(&bootstrap, &topic, TOPIC_PARTITIONS));
        write_to_last(&bootstrap, "idle9", TOPIC_PARTITIONS);
    });
    thread::sleep(IDLE_TIME / 4);
    let before = cpu_seconds(pid);
    thread::sleep(IDLE_TIME);
    row("idle CPU of a node, % of a core", (cpu_seconds(pid) - before) * 100.0 / IDLE_TIME.as_secs_f64());
    let bytes_each = |pid| (resident(pid).0 - empty) * f64::from(1 << 20) / 1e5;
    row("memory of a node, bytes a partition", bytes_each(pid));
    kill_and_stop(&mut cluster, "idle9", TOPIC_PARTITIONS);
    row("memory of that node right afterwards, bytes a partition", bytes_each(pid));
    thread::sleep(IDLE_TIME * 2);
    row("memory of that node when idle again, bytes a partition", bytes_each(pid));
    row("memory of the restarted node, bytes a partition", bytes_each(cluster.node(3).pid()));
}

/// Restarts a node whose partitions are all in use.
pub(super) fn restart() {
    for partitions in [1500, TOPIC_PARTITIONS] {
        println!("{partitions} partitions in use on three nodes");
        let mut cluster = ready(3);
        create_topic(&cluster.bootstrap(), TOPIC, partitions);
        load(&cluster.bootstrap(), "rounds", partitions);
        kill_and_stop(&mut cluster, TOPIC, partitions);
        cluster.node(2).start();
        wait_in_sync(&mut cluster);
        create_topic(&cluster.bootstrap(), "other", 3);
        let delete = ["--delete", "--topic", TOPIC, "--bootstrap-server", &cluster.bootstrap()];
        output(java("org.apache.kafka.tools.TopicCommand").args(delete));
        cluster.node(3).kill();
        timed("failover of another topic during their deletion", || {
            write_to_last(&cluster.node(1).address(), "other", 3)
        });
    }
}

fn kill_and_stop(cluster: &mut Cluster, topic: &str, partitions: usize) {
    cluster.node(3).kill();
    timed("kill -9 to acknowledged records", || write_to_last(&cluster.node(1).address(), topic, partitions));
    timed("restart to ready", || {
        cluster.node(3).start();
        cluster.node(3).wait_ready();
    });
    timed("from then to all replicas in sync", || wait_in_sync(cluster));
    timed("controlled shutdown", || assert_eq!(cluster.node(2).terminate(), Some(0)));
}

/// Compares the latency of a producer alone, and beside a consumer of cached and of uncached records.
/// A `synced` topic also waits for the disk, which serves the consumer's reads.
pub(super) fn cold_reads() {
    ["replicated", "synced"].into_iter().for_each(cold_reads_at);
}

fn cold_reads_at(level: &str) {
    const COUNT: &str = "2000000";
    println!("p99 of 200 records/s to a {level} partition of 2 GB on one node, ms");
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &format!("quorate.durability={level}\n"));
    cluster.wait_ready();
    let (bootstrap, dir) = (cluster.bootstrap(), cluster.node(1).data().join(format!("{TOPIC}-0")));
    create_topic(&bootstrap, TOPIC, 1);
    rdkafka(&bootstrap, &[], &["-P", "-t", TOPIC, "-s", "1000", "-c", COUNT, "-p", "0"]);
    // The next process verifies the checksums again.
    cluster.node(1).terminate();
    cluster.node(1).start();
    cluster.wait_ready();
    rustix::fs::sync();
    let pid = cluster.node(1).pid();
    let consume = || {
        rdkafka(&bootstrap, &[], &["-C", "-t", TOPIC, "-p", "0", "-o", "beginning", "-c", COUNT]);
    };
    let probe = || load(&bootstrap, "probe", 1)[0];
    let beside = |pass: &(dyn Fn() + Sync)| {
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    pass();
                }
            });
            let p99 = probe();
            is_done.store(true, Ordering::Relaxed);
            p99
        })
    };
    // The medians of alternating runs, because a shared disk also stalls by itself.
    let runs = [(); 3].map(|()| {
        evict(&dir, u64::MAX);
        thread::sleep(FREED_MEMORY_TIME);
        let (alone, cold) = (probe(), beside(&|| evict_behind(&dir, pid, consume)));
        consume();
        (alone, cold, beside(&consume))
    });
    let [alone, cold, cached] =
        [runs.map(|run| run.0), runs.map(|run| run.1), runs.map(|run| run.2)].map(|mut values| {
            values.sort_by(f64::total_cmp);
            median(&values)
        });
    row("alone", alone);
    row("beside a consumer that reads from the page cache", cached);
    row("beside a consumer that reads from the disk", cold);
    row("disk/alone", cold / alone);
}

/// Runs `consume`, and evicts what the node `pid` has read for it, as a full page cache does.
pub(super) fn evict_behind(dir: &Path, pid: u32, consume: impl FnOnce() + Send) {
    let read_bytes = || -> u64 {
        let counters = fs::read_to_string(format!("/proc/{pid}/io")).expect("the counters of the node");
        let count = counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok());
        count.expect("read_bytes")
    };
    let before = read_bytes();
    thread::scope(|scope| {
        let consumer = scope.spawn(consume);
        while !consumer.is_finished() {
            thread::sleep(Duration::from_millis(20));
            evict(dir, (read_bytes() - before).saturating_sub(READ_AHEAD_BYTES));
        }
    });
    evict(dir, u64::MAX);
}

/// Removes the first `bytes` of a partition's segments from the page cache.
pub(super) fn evict(dir: &Path, mut bytes: u64) {
    let paths = fs::read_dir(dir).expect("the partition").flatten().map(|entry| entry.path());
    let segments: BTreeSet<_> = paths.filter(|path| path.extension() == Some("log".as_ref())).collect();
    for file in segments.iter().flat_map(fs::File::open) {
        let length = file.metadata().expect("the size of a segment").len().min(bytes);
        if let Some(length) = NonZeroU64::new(length) {
            fadvise(file, 0, Some(length), Advice::DontNeed).expect("the eviction");
        }
        bytes -= length;
    }
}

fn ready(nodes: u32) -> Cluster {
    let mut cluster = Cluster::start(nodes, &Backend::Raftrs);
    cluster.wait_ready();
    cluster
}

/// Writes to the last three partitions, which have different leaders.
fn write_to_last(bootstrap: &str, topic: &str, partitions: usize) {
    for partition in partitions - 3..partitions {
        let args = ["produce", topic, "--partition", &partition.to_string(), "-b", bootstrap];
        wait_for("an acknowledged record", TIMEOUT, || quorate(&args, "a record").ok.then_some(()));
    }
}

fn wait_in_sync(cluster: &mut Cluster) {
    cluster.wait_ready();
    for id in cluster.ids() {
        wait_for("no under-replicated partition", TIMEOUT, || {
            thread::sleep(Duration::from_millis(100));
            let (_, metrics) = http_get(cluster.node(id).http_port(), "/metrics").ok()?;
            metrics.contains("underreplicatedpartitions 0").then_some(())
        });
    }
}

fn timed(name: &str, work: impl FnOnce()) {
    let begun = Instant::now();
    work();
    row(&format!("{name}, s"), begun.elapsed().as_secs_f64());
}

fn row(name: &str, value: f64) {
    println!("  {name:<60} {value:10.2}");
}
