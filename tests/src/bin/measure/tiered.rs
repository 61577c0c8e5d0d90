//! Measures tiered storage against SeaweedFS, behind a proxy that counts and delays requests.

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant, SystemTime},
};

use quorate_core::{
    protocol::{
        bodies::{
            AlterPartitionReassignmentsRequest,
            alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
            topic_name,
        },
        tiers::TierUsage,
    },
    tiered::manifest::RemoteSegment,
};
use quorate_tests::{
    clients::Client,
    cluster::{Backend, Cluster, http_get, quorate, wait_for},
    migration::{Side, start},
    requests::{node_tiers, send},
    s3::{self, S3Proxy, S3Server},
};

use super::{
    Writer,
    generator::{self, ACKNOWLEDGED_P99, Figures, MEGABYTES},
    machine, median,
    memory::{self, MemoryReserve},
    output,
};

pub(crate) const STEP: &str = "tiered";

const TIMEOUT: Duration = Duration::from_mins(10);
const LATENCY: Duration = Duration::from_millis(30);
const CONFIGS: &str = "min.insync.replicas=1\nlog.retention.check.interval.ms=1000\n\
    quorate.tiered.topic.delete.delay.ms=0\nquorate.tiered.delete.delay.ms=0\nlog.segment.delete.delay.ms=0\n";
const TIERED: &str = "--config remote.storage.enable=true --config local.retention.bytes=1";
/// Deletes no local segment, as an untiered topic.
const UPLOADED: &str = "--config remote.storage.enable=true";
const PART_BYTES: usize = 8 << 20;

/// A figure and its value.
pub(crate) type Row = [String; 2];

/// The sizes of a run.
#[derive(Clone, Copy)]
struct Scale {
    segment_bytes: usize,
    partitions: usize,
    rounds: usize,
    seconds: usize,
}

struct Bench {
    scale: Scale,
    server: S3Server,
    proxy: S3Proxy,
    rows: Vec<Row>,
}

pub(crate) fn run(is_smoke: bool) -> Vec<Row> {
    let scale = if is_smoke {
        Scale { segment_bytes: 3 << 20, partitions: 20, rounds: 1, seconds: 1 }
    } else {
        Scale { segment_bytes: 100 << 20, partitions: 1000, rounds: 3, seconds: 4 }
    };
    let server = S3Server::start();
    let mut bench = Bench { scale, proxy: S3Proxy::start(server.port()), server, rows: Vec::new() };
    let mut cluster = start(Cluster::prepare_apart(1, 3, &Backend::Raftrs, &bench.configs()));
    wait_for("the first backup", TIMEOUT, || bench.server.objects().get("backup/metadata").copied());
    bench.upload(&mut cluster);
    bench.cold_read(&cluster);
    bench.new_replica(&cluster);
    bench.delete(&cluster, "large");
    bench.produce(&cluster);
    bench.failover(&mut cluster);
    drop(cluster);
    bench.restore();
    bench.row("memory for a segment in a loaded manifest", format!("{} B", size_of::<RemoteSegment>()));
    bench.row("machine", machine::describe());
    bench.rows
}

pub(crate) fn table(rows: &[Row]) -> String {
    let lines = rows.iter().map(|row| format!("| {} |\n", row.join(" | ")));
    lines.fold("| figure | measured |\n|---|--:|\n".to_owned(), |table, line| table + &line)
}

fn load(cluster: &Cluster, arguments: &str) -> Figures {
    generator::figures(&output(&mut generator::command(arguments, &cluster.bootstrap())))
}

fn fill(cluster: &Cluster, topic: &str, bytes: usize) -> f64 {
    load(cluster, &format!("produce --topic {topic} --seconds 300 --timeout 60 --max-bytes {bytes}"))
        [MEGABYTES]
}

/// Waits until the cluster has at least so many remote segments, and no upload is due.
fn wait_for_uploads(cluster: &Cluster, segments: usize) -> TierUsage {
    wait_for("the uploads", TIMEOUT, || {
        sleep(Duration::from_millis(200));
        let mut usage = TierUsage::default();
        node_tiers(cluster).iter().for_each(|node| usage.include(&node.usage));
        (usage.lag_bytes == 0 && usage.remote_segments >= segments as u64).then_some(usage)
    })
}

fn wait_for_isr(cluster: &Cluster, topic: &str, size: usize) {
    wait_for("the ISR", TIMEOUT, || {
        let metadata =
            output(Client::Kcat.command().args(["-L", "-J", "-b", &cluster.bootstrap(), "-t", topic]));
        let metadata: serde_json::Value = serde_json::from_str(&metadata).ok()?;
        (metadata["topics"][0]["partitions"][0]["isrs"].as_array()?.len() == size).then_some(())
    });
}

fn median_of(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    median(&values)
}

impl Bench {
    fn configs(&self) -> String {
        let bucket = s3::properties(self.proxy.port(), s3::BUCKET);
        format!("{CONFIGS}{bucket}log.segment.bytes={}\n", self.scale.segment_bytes)
    }

    fn row(&mut self, figure: &str, value: String) {
        println!("  {figure:<90} {value}");
        self.rows.push([figure.to_owned(), value]);
    }

    /// Waits until the bucket is in use again, and neither it nor a node has a segment of the topic.
    fn delete(&self, cluster: &Cluster, topic: &str) {
        Side::of(cluster).quorate(&format!("topic delete {topic}"));
        wait_for("the removal of the topic", TIMEOUT, || {
            sleep(Duration::from_millis(200));
            let is_available = node_tiers(cluster).iter().all(|node| node.bucket_problem.is_none());
            (is_available && !self.server.objects().keys().any(|key| key.ends_with(".log"))).then_some(())
        });
        wait_for("the deletion of its files", TIMEOUT, || {
            let nodes = fs::read_dir(cluster.directory()).ok()?.flatten();
            let mut logs = nodes.flat_map(|node| fs::read_dir(node.path().join("data"))).flatten().flatten();
            logs.all(|log| !log.file_name().to_string_lossy().starts_with(topic)).then_some(())
        });
        machine::drain_disks();
    }

    fn failover(&mut self, cluster: &mut Cluster) {
        let side = Side::of(cluster);
        side.quorate("topic create untiered --config segment.ms=500");
        side.quorate(&format!("topic create tiered --config segment.ms=500 {TIERED}"));
        let mut pause = |topic| {
            let leader =
                wait_for("a leader", TIMEOUT, || u32::try_from(*cluster.leaders(topic).first()?).ok());
            let writer = Writer::start(&side.bootstrap, topic, 3);
            sleep(Duration::from_millis(1500));
            let killed = SystemTime::now();
            cluster.node(leader).kill();
            let gap = writer.gap_since(killed);
            cluster.node(leader).start();
            cluster.wait_ready();
            wait_for_isr(cluster, topic, 3);
            gap
        };
        let rounds = Vec::from_iter((0..self.scale.rounds).map(|_| ["tiered", "untiered"].map(&mut pause)));
        let [tiered, untiered] = [0, 1].map(|at| median_of(rounds.iter().map(|round| round[at])));
        let value = format!("{tiered:.0} ms, untiered {untiered:.0} ms");
        self.row("pause of a producer after `kill -9` of the leader", value);
    }

    fn produce(&mut self, cluster: &Cluster) {
        let (side, Scale { segment_bytes, rounds, seconds, .. }) = (Side::of(cluster), self.scale);
        let mut number = 0;
        let mut measure = |(configs, is_down): (&str, bool)| {
            number += 1;
            let topic = format!("produce-{number}");
            // The steady load closes a segment every half second.
            let options = format!("--replication-factor 1 --config segment.bytes={} {configs}", 10 << 20);
            side.quorate(format!("topic create {topic} {options}").trim_end());
            let _memory = MemoryReserve::new(20 * segment_bytes as u64);
            memory::settle();
            self.proxy.set_down(is_down);
            let steady = load(
                cluster,
                &format!("latency --topic {topic} --rate 20000 --lead-in 1 --seconds {seconds}"),
            );
            side.quorate(&format!("topic alter {topic} --delete-config segment.bytes"));
            self.proxy.take_traffic();
            let rate = fill(cluster, &topic, 10 * segment_bytes);
            let has_uploaded = self.proxy.take_traffic().count("PUT", ".log") > 0;
            self.proxy.set_down(false);
            assert!(rounds == 1 || has_uploaded == (!configs.is_empty() && !is_down), "uploads of {topic}");
            self.delete(cluster, &topic);
            [rate, steady[ACKNOWLEDGED_P99]]
        };
        let rounds = Vec::from_iter(
            (0..rounds).map(|_| [("", false), (UPLOADED, false), (UPLOADED, true)].map(&mut measure)),
        );
        let medians = |case: usize| [0, 1].map(|at| median_of(rounds.iter().map(|round| round[case][at])));
        let [untiered_rate, untiered_p99] = medians(0);
        for (case, name) in [(1, "during uploads"), (2, "while the bucket is down")] {
            let [rate, p99] = medians(case);
            let value = format!("{rate:.0} MB/s, {:.0} % of untiered", 100.0 * rate / untiered_rate);
            self.row(&format!("bulk produce {name}"), value);
            let value = format!("{p99:.1} ms, {:.2} times untiered", p99 / untiered_p99);
            self.row(&format!("p99 of an acknowledgement at 20 MB/s {name}"), value);
        }
    }

    /// Fills the topic `large` with 96 segments, the last of which is nearly full, and is not uploaded.
    fn upload(&mut self, cluster: &mut Cluster) {
        let (segment_bytes, port) = (self.scale.segment_bytes, cluster.node(1).http_port());
        let entries = || -> u64 {
            let metrics = http_get(port, "/metrics").expect("the metrics").1;
            let index =
                metrics.lines().find_map(|line| line.strip_prefix("quorate_consensus_applied_index "));
            index.and_then(|index| index.parse().ok()).expect("the index")
        };
        Side::of(cluster).quorate(&format!("topic create large --replication-factor 1 {TIERED}"));
        let batch_bytes = load(cluster, "produce --topic large --max-bytes 1100000")["bytes"] as usize;
        sleep(Duration::from_secs(2));
        let (before, begun) = (entries(), Instant::now());
        self.proxy.take_traffic();
        fill(cluster, "large", (96 * (segment_bytes / batch_bytes) - 1) * batch_bytes);
        let usage = wait_for_uploads(cluster, 95);
        let rate = usage.remote_bytes as f64 / 1e6 / begun.elapsed().as_secs_f64();
        let (puts, entries) = (self.proxy.take_traffic().count("PUT", "/topics/"), entries() - before);
        let figure = format!("upload of {:.1} GB beside their producer", usage.remote_bytes as f64 / 1e9);
        self.row(&figure, format!("{rate:.0} MB/s"));
        self.row(
            &format!("consensus entries for its {} segments", usage.remote_segments),
            entries.to_string(),
        );
        let parts = segment_bytes.div_ceil(PART_BYTES);
        let value = format!("{:.1}", puts as f64 / usage.remote_segments as f64);
        self.row(&format!("PUTs for a segment of {parts} parts"), value);
        sleep(Duration::from_secs(10));
        let requests = self.proxy.take_traffic().count("", "topics");
        self.row("requests of an idle partition in 10 s", requests.to_string());
    }

    fn cold_read(&mut self, cluster: &Cluster) {
        self.proxy.set_latency(LATENCY);
        let first = load(cluster, "fetch --topic large --max-bytes 1");
        let value = format!("{:.0} ms", first["bytes"] / 1e3 / first[MEGABYTES]);
        self.row("cold reader, with 30 ms added to each request: first record", value);
        let bytes = 20 * self.scale.segment_bytes;
        let read = load(cluster, &format!("fetch --topic large --seconds 60 --max-bytes {bytes}"));
        let loaded = self.proxy.take_traffic().response_bytes as f64;
        self.row("the same: rate", format!("{:.0} MB/s", read[MEGABYTES]));
        self.row("the same: bytes loaded for each byte read", format!("{:.2}", loaded / read["bytes"]));
        self.proxy.set_latency(Duration::ZERO);
    }

    fn new_replica(&mut self, cluster: &Cluster) {
        let leader = i32::try_from(cluster.leaders("large")[0]).expect("a leader");
        let replicas = vec![leader.into(), if leader == 2 { 3 } else { 2 }.into()];
        let partitions = vec![ReassignablePartition::default().with_replicas(Some(replicas))];
        let topics =
            vec![ReassignableTopic::default().with_name(topic_name("large")).with_partitions(partitions)];
        let request = AlterPartitionReassignmentsRequest::default().with_topics(topics);
        let (usage, bootstrap, begun) = (wait_for_uploads(cluster, 1), cluster.bootstrap(), Instant::now());
        let response = bootstrap.split(',').find_map(|address| send(address, &request)).expect("a response");
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
        wait_for_isr(cluster, "large", 2);
        let (remote, local) = (usage.remote_bytes as f64, usage.local_bytes as f64);
        let figure = format!(
            "new replica of {:.1} GB, of which {:.0} MB are not uploaded: in the ISR",
            (remote + local) / 1e9,
            local / 1e6
        );
        self.row(&figure, format!("{:.1} s", begun.elapsed().as_secs_f64()));
    }

    fn restore(&mut self) {
        let (partitions, configs) =
            (self.scale.partitions, self.configs().replace("/cluster\n", "/restored\n"));
        let configs = configs + "quorate.tiered.segment.ms=2000\nquorate.tiered.backup.interval.ms=1000\n";
        let mut cluster = start(Cluster::prepare_with(3, &Backend::Raftrs, &configs));
        let side = Side::of(&cluster);
        side.quorate(&format!("topic create wide --partitions {partitions} {TIERED}"));
        load(
            &cluster,
            &format!("latency --topic wide --partitions {partitions} --rate {} --seconds 1", 3 * partitions),
        );
        wait_for_uploads(&cluster, partitions);
        sleep(Duration::from_secs(5));
        wait_for_uploads(&cluster, partitions);
        cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
        cluster.ids().into_iter().for_each(|id| fs::remove_dir_all(cluster.node(id).data()).expect("a disk"));

        self.proxy.set_latency(LATENCY);
        self.proxy.take_traffic();
        let begun = Instant::now();
        let files = Vec::from_iter(
            cluster.ids().into_iter().map(|id| cluster.node(id).properties().display().to_string()),
        );
        std::thread::scope(|threads| {
            for file in &files {
                threads.spawn(move || {
                    let restored = quorate(&["consensus", "restore", "--from-bucket", file, "--yes"], "");
                    assert!(restored.ok, "{restored:?}");
                });
            }
        });
        let _cluster = start(cluster);
        wait_for("the end offsets", TIMEOUT, || {
            let ends = side.try_quorate("tool kafka-get-offsets --topic wide", "").stdout;
            (ends.lines().filter(|line| !line.ends_with(":0")).count() == partitions).then_some(())
        });
        let figure =
            format!("restore of a cluster with {partitions} partitions, with 30 ms added: all serve");
        self.row(&figure, format!("{:.1} s", begun.elapsed().as_secs_f64()));
        self.row("the same: reads in segments", self.proxy.take_traffic().count("GET", ".log").to_string());
    }
}
