//! Measures the log cleaner.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use quorate_tests::cluster::wait_for;

use super::{
    cpu_seconds, create_topic, go_client, output,
    single_node::{NAMES, SingleNode, on_both},
};

const RECORDS: &str = "2000000";
const VALUE_BYTES: &str = "250";
const CONFIGS: &str = "log.cleaner.backoff.ms=20\nlog.segment.bytes=67108864\n";

pub(super) fn rate() {
    println!("compaction of {RECORDS} records of {VALUE_BYTES} bytes, two of each key, one node");
    let results = on_both(CONFIGS, |node| {
        // The first run is not counted, as the JVM compiles during it.
        clean(node, "warm-up");
        clean(node, "compacted")
    });
    for (name, (rate, cpu)) in NAMES.iter().zip(results) {
        println!("  {name:<8} {rate:7.1} MB/s {cpu:6.2} CPU seconds a GB");
    }
}

/// Fills a topic and then enables its compaction. Returns dirty MB per second, and CPU seconds per dirty GB.
fn clean(node: &SingleNode, topic: &str) -> (f64, f64) {
    create_topic(&node.bootstrap, topic, 1);
    output(&mut go_client(&node.bootstrap, "fill-keys", &[topic, RECORDS, VALUE_BYTES]));
    let mut segments = synced_segments(&node.log_dir.join(format!("{topic}-0")));
    // The active segment is not cleaned.
    segments.pop();
    let size = |path: &PathBuf| fs::metadata(path).map_or(0, |file| file.len());
    let bytes = segments.iter().map(size).sum::<u64>() as f64;
    let last = segments.last().expect("a sealed segment");
    let (dirty_size, cpu, begun) = (size(last), cpu_seconds(node.pid), Instant::now());
    output(&mut go_client(&node.bootstrap, "set-config", &[topic, "cleanup.policy", "compact"]));
    wait_for("the last cleaned segment", Duration::from_mins(5), || (size(last) < dirty_size).then_some(()));
    (bytes / 1e6 / begun.elapsed().as_secs_f64(), (cpu_seconds(node.pid) - cpu) / (bytes / 1e9))
}

/// Returns the segments in order, after an fsync: their write-back must not delay the log cleaner.
fn synced_segments(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).expect("the partition").map(|entry| entry.expect("a file").path());
    let mut segments: Vec<PathBuf> = files.filter(|path| path.extension() == Some("log".as_ref())).collect();
    segments.sort();
    for path in &segments {
        File::open(path).and_then(|file| file.sync_all()).expect("an fsync");
    }
    segments
}
