//! Measures the cost of `synced` topics against `replicated` ones, on three nodes with acks=all.

use quorate_tests::{
    clients::{java, python},
    cluster::{Backend, Cluster},
    kafka::Kafka,
};

use super::{cpu_seconds, create_topic, first_acknowledged, numbers, output};

pub(super) const TOPIC: &str = "load";
const PARTITIONS: usize = 12;
const SECONDS: usize = 8;
/// The first seconds of the Java client are not counted, as the JVM compiles during them.
const WARM_UP_SECONDS: usize = 3;

/// Measures small requests, steady rates, and up to 100 partitions in use.
pub(super) fn table() {
    heading();
    let requests = on_both_levels(PARTITIONS, one_record_requests);
    row("one-record requests, 12 partitions, records/s", requests.map(|(rate, _)| rate));
    row("  CPU of all brokers a record, µs", requests.map(|(_, cpu)| cpu));
    let steady = |rate, bytes| on_both_levels(PARTITIONS, |cluster| java_median_ms(cluster, rate, bytes));
    row("Java client, 2,000 records/s, linger 0, median ms", steady(2000, 100));
    row("the same, 10 MB/s of 1 KB records, median ms", steady(10_000, 1000));
    rounds(&[10, 100]);
}

/// Continues the table with thousands of partitions in use.
pub(super) fn many_partitions() {
    heading();
    rounds(&[1000, 1500, 10_000]);
}

/// Compares `kafka-producer-perf-test` without a rate limit on Quorate and on Kafka.
pub(super) fn producer_tool() {
    println!("kafka-producer-perf-test, three nodes, acks=all, records of 1,000 bytes, MB/s");
    let rate = |bootstrap: &str| {
        let report = producer_perf_test(
            bootstrap,
            "--throughput -1 --record-size 1000 --num-records 400000 --command-property acks=all",
        );
        let rate = report.rsplit('(').find_map(|part| part.split_once(" MB/sec")?.0.parse::<f64>().ok());
        rate.unwrap_or_else(|| panic!("no rate in {report}"))
    };
    let [replicated, synced] = on_both_levels(PARTITIONS, |cluster| rate(&cluster.bootstrap()));
    let cluster = Kafka::start(3, "");
    first_acknowledged(&cluster.bootstrap());
    create_topic(&cluster.bootstrap(), TOPIC, PARTITIONS);
    // The first run is not counted, as the JVM compiles during it.
    let [_, kafka] = [(); 2].map(|()| rate(&cluster.bootstrap()));
    println!(
        "  replicated {replicated:.1}   synced {synced:.1}   kafka {kafka:.1}   synced/kafka {:.2}",
        synced / kafka
    );
}

fn producer_perf_test(bootstrap: &str, args: &str) -> String {
    let mut tool = java("org.apache.kafka.tools.ProducerPerformance");
    output(tool.args(["--bootstrap-server", bootstrap, "--topic", TOPIC]).args(args.split(' ')))
}

fn heading() {
    println!("{:<62} {:>10} {:>10}   synced/replicated", "three nodes, acks=all", "replicated", "synced");
}

fn row(name: &str, [replicated, synced]: [f64; 2]) {
    println!("  {name:<60} {replicated:10.1} {synced:10.1}   {:.2}", synced / replicated);
}

/// Measures a new cluster of each durability level, so that no row has the write-back of an earlier one.
fn on_both_levels<T>(partitions: usize, measure: impl Fn(&mut Cluster) -> T) -> [T; 2] {
    ["replicated", "synced"].map(|level| {
        let mut cluster = Cluster::start_with(3, &Backend::Raftrs, &format!("quorate.durability={level}\n"));
        cluster.wait_ready();
        create_topic(&cluster.bootstrap(), TOPIC, partitions);
        measure(&mut cluster)
    })
}

pub(super) fn load(cluster: &Cluster, mode: &str, partitions: usize) -> Vec<f64> {
    let args = [mode, &cluster.bootstrap(), TOPIC, &partitions.to_string(), &SECONDS.to_string()];
    numbers(python("load.py").args(args))
}

/// Returns records per second, and the brokers' CPU time per record in µs.
fn one_record_requests(cluster: &mut Cluster) -> (f64, f64) {
    let pids: Vec<u32> = cluster.ids().into_iter().map(|id| cluster.node(id).pid()).collect();
    let cpu = || pids.iter().map(|pid| cpu_seconds(*pid)).sum::<f64>();
    let before = cpu();
    let [records, seconds] = load(cluster, "requests", PARTITIONS).try_into().expect("two numbers");
    (records / seconds, (cpu() - before) * 1e6 / records)
}

fn rounds(counts: &[usize]) {
    for &partitions in counts {
        let medians = on_both_levels(partitions, |cluster| load(cluster, "rounds", partitions)[0]);
        row(&format!("a record a second to each of {partitions} partitions, median ms"), medians);
    }
}

/// Runs `kafka-producer-perf-test`, which reports whole milliseconds.
fn java_median_ms(cluster: &Cluster, rate: usize, record_bytes: usize) -> f64 {
    let args = format!(
        "--throughput {rate} --record-size {record_bytes} --num-records {} \
         --warmup-records {} --command-property acks=all linger.ms=0",
        rate * SECONDS,
        rate * WARM_UP_SECONDS
    );
    let report = producer_perf_test(&cluster.bootstrap(), &args);
    let median = report.rsplit(", ").find_map(|part| part.strip_suffix(" ms 50th")?.parse().ok());
    median.unwrap_or_else(|| panic!("no median in {report}"))
}
