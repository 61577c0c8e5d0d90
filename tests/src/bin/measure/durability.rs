//! Measures the cost of `synced` topics against `replicated` ones and Kafka, on three nodes with acks=all.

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
/// The rows of the Java client: name, records per second, and bytes per record.
const STEADY_RATES: [(&str, usize, usize); 2] = [
    ("Java client, 2,000 records/s, linger 0, median ms", 2000, 100),
    ("the same, 10 MB/s of 1 KB records, median ms", 10_000, 1000),
];

/// The cluster under measurement.
struct Brokers {
    bootstrap: String,
    pids: Vec<u32>,
}

/// Measures small requests, steady rates, and up to 100 partitions in use.
pub(super) fn table() {
    heading();
    let kafka = start_kafka();
    // The first run is not counted, as the JVM compiles during it.
    one_record_requests(&brokers_of(&kafka));
    let (kafka_rate, kafka_cpu) = one_record_requests(&brokers_of(&kafka));
    let kafka_medians = STEADY_RATES.map(|(_, rate, bytes)| java_median_ms(&kafka.bootstrap(), rate, bytes));
    drop(kafka);
    let requests = on_both_levels(PARTITIONS, one_record_requests);
    row("one-record requests, 12 partitions, records/s", requests.map(|(rate, _)| rate), Some(kafka_rate));
    row("  CPU of all brokers a record, µs", requests.map(|(_, cpu)| cpu), Some(kafka_cpu));
    for ((name, rate, bytes), kafka) in STEADY_RATES.into_iter().zip(kafka_medians) {
        let medians = on_both_levels(PARTITIONS, |brokers| java_median_ms(&brokers.bootstrap, rate, bytes));
        row(name, medians, Some(kafka));
    }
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
    let [replicated, synced] = on_both_levels(PARTITIONS, |brokers| rate(&brokers.bootstrap));
    let cluster = start_kafka();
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
    println!("{:<62} replicated     synced   synced/replicated      kafka", "three nodes, acks=all");
}

fn row(name: &str, [replicated, synced]: [f64; 2], kafka: Option<f64>) {
    let kafka = kafka.map(|value| format!(" {value:10.1}")).unwrap_or_default();
    println!("  {name:<60} {replicated:10.1} {synced:10.1} {:19.2}{kafka}", synced / replicated);
}

/// Measures a new cluster of each durability level, so that no row has the write-back of an earlier one.
fn on_both_levels<T>(partitions: usize, measure: impl Fn(&Brokers) -> T) -> [T; 2] {
    ["replicated", "synced"].map(|level| {
        let mut cluster = Cluster::start_with(3, &Backend::Raftrs, &format!("quorate.durability={level}\n"));
        cluster.wait_ready();
        create_topic(&cluster.bootstrap(), TOPIC, partitions);
        let pids = cluster.ids().into_iter().map(|id| cluster.node(id).pid()).collect();
        measure(&Brokers { bootstrap: cluster.bootstrap(), pids })
    })
}

/// Starts three nodes of Kafka, and creates the topic.
fn start_kafka() -> Kafka {
    let cluster = Kafka::start(3, "");
    first_acknowledged(&cluster.bootstrap());
    create_topic(&cluster.bootstrap(), TOPIC, PARTITIONS);
    cluster
}

fn brokers_of(kafka: &Kafka) -> Brokers {
    Brokers { bootstrap: kafka.bootstrap(), pids: kafka.pids() }
}

pub(super) fn load(bootstrap: &str, mode: &str, partitions: usize) -> Vec<f64> {
    numbers(python("load.py").args([mode, bootstrap, TOPIC, &partitions.to_string(), &SECONDS.to_string()]))
}

/// Returns records per second, and the brokers' CPU time per record in µs.
fn one_record_requests(brokers: &Brokers) -> (f64, f64) {
    let cpu = || brokers.pids.iter().map(|pid| cpu_seconds(*pid)).sum::<f64>();
    let before = cpu();
    let [records, seconds] =
        load(&brokers.bootstrap, "requests", PARTITIONS).try_into().expect("two numbers");
    (records / seconds, (cpu() - before) * 1e6 / records)
}

fn rounds(counts: &[usize]) {
    for &partitions in counts {
        let medians = on_both_levels(partitions, |brokers| load(&brokers.bootstrap, "rounds", partitions)[0]);
        row(&format!("a record a second to each of {partitions} partitions, median ms"), medians, None);
    }
}

/// Runs `kafka-producer-perf-test`, which reports whole milliseconds.
fn java_median_ms(bootstrap: &str, rate: usize, record_bytes: usize) -> f64 {
    let args = format!(
        "--throughput {rate} --record-size {record_bytes} --num-records {} \
         --warmup-records {} --command-property acks=all linger.ms=0",
        rate * SECONDS,
        rate * WARM_UP_SECONDS
    );
    let report = producer_perf_test(bootstrap, &args);
    let median = report.rsplit(", ").find_map(|part| part.strip_suffix(" ms 50th")?.parse().ok());
    median.unwrap_or_else(|| panic!("no median in {report}"))
}
