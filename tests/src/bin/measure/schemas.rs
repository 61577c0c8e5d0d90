//! Compares filtered searches of `quorate consume` and of the console with a loop over confluent-kafka's deserializers.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    time::Instant,
};

use quorate_tests::{
    browser::ENABLE_CONSOLE,
    cluster::{Backend, Cluster, binary, http_get},
    command::Background,
    schema_registry::{SchemaRegistry, Serializers},
};

use crate::{median, resident};

/// Python validates few JSON documents a second.
const TOPICS: [(&str, usize); 3] = [("avro", 100_000), ("protobuf", 100_000), ("json", 20_000)];
const ROUNDS: usize = 3;
/// The condition of `serializers.py`. It holds for the last of every thousand records.
const FILTER: &str = "value.state=='PAID'&&value.address.city=='Oslo'";
const RECORDS_PER_MATCH: usize = 1000;
/// The copies of the first topic in the one that shows whether memory grows.
const COPIES: usize = 10;

struct Bench {
    cluster: Cluster,
    registry: SchemaRegistry,
}

pub(super) fn table() {
    let registry = SchemaRegistry::start(&[]);
    let configs = format!("{ENABLE_CONSOLE}quorate.console.schema.registry.url={}\n", registry.url());
    let mut bench = Bench { cluster: Cluster::start_with(1, &Backend::Raftrs, &configs), registry };
    bench.cluster.wait_ready();
    let mut python = Serializers::start(&bench.cluster.bootstrap(), bench.registry.url());
    println!("a filtered search, records/s: median of {ROUNDS} rounds (ratio to confluent-kafka)");
    for (topic, count) in TOPICS {
        assert_eq!(python.run(&format!("fill {topic} {topic} {count}")), "ok");
        let rounds = [(); ROUNDS].map(|()| {
            let line = python.run(&format!("search {topic} {topic} {count}"));
            let seconds = line.strip_prefix(&format!("{} ", count / RECORDS_PER_MATCH)).expect(&line);
            [seconds.parse().expect("seconds"), bench.consume(topic, count).0, bench.console(topic, count)]
        });
        let [theirs, command, console] = [0, 1, 2].map(|client| {
            let mut rates = rounds.map(|seconds| count as f64 / seconds[client]);
            rates.sort_by(f64::total_cmp);
            median(&rates)
        });
        println!(
            "  {topic:<8} confluent-kafka {theirs:.0}, consume {command:.0} ({:.1}), console {console:.0} ({:.1})",
            command / theirs,
            console / theirs
        );
    }
    let (small, count) = TOPICS[0];
    (0..COPIES).for_each(|_| bench.copy(small, "large"));
    for (topic, count) in [(small, count), ("large", count * COPIES)] {
        let (pid, (_, peak)) = (bench.cluster.node(1).pid(), bench.consume(topic, count));
        bench.console(topic, count);
        println!(
            "  peak memory after {count} records: consume {peak:.0} MiB, the node {:.0} MiB",
            resident(pid).1
        );
    }
}

impl Bench {
    fn quorate(&self, args: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.args(args).args(["-b", &self.cluster.bootstrap()]);
        command
    }

    fn copy(&self, from: &str, to: &str) {
        let consume = self.quorate(&["consume", from, "--json"]).stdout(Stdio::piped()).spawn();
        let mut consume = Background(consume.expect("a process"));
        let lines = consume.0.stdout.take().expect("a pipe");
        let produced = self.quorate(&["produce", to, "--input", "jsonl"]).stdin(lines).output();
        assert!(produced.as_ref().is_ok_and(|output| output.status.success()), "{produced:?}");
    }

    /// Returns the seconds from the start of the process to the last match, and its peak memory in MiB.
    fn consume(&self, topic: &str, count: usize) -> (f64, f64) {
        let args =
            ["consume", topic, "--follow", "--schema-registry", self.registry.url(), "--filter", FILTER];
        let begun = Instant::now();
        let mut process = Background(self.quorate(&args).stdout(Stdio::piped()).spawn().expect("a process"));
        let mut lines = BufReader::new(process.0.stdout.take().expect("a pipe")).lines();
        let last = lines.nth(count / RECORDS_PER_MATCH - 1).expect("all matches").expect("a line");
        assert!(last.contains("Oslo"), "{last}");
        (begun.elapsed().as_secs_f64(), resident(process.0.id()).1)
    }

    /// Returns the seconds of a search that no record matches, because 50 matches would end it. It is continued
    /// whenever it has used its budget.
    fn console(&mut self, topic: &str, count: usize) -> f64 {
        let filter = FILTER.replace("Oslo", "Bergen").replace('&', "%26").replace('\'', "%27");
        let (begun, mut cursor, mut read) = (Instant::now(), String::new(), 0);
        loop {
            let path = format!("/records/search?topic={topic}&from=oldest&filter={filter}{cursor}");
            let (_, events) = http_get(self.cluster.node(1).http_port(), &path).expect("a response");
            let end = events.split_once("event: end").expect(&events).1.replace(',', "");
            let status = end.split_once(" offsets ").and_then(|(status, _)| status.rsplit_once('>'));
            let offsets = status.and_then(|(_, status)| status.split(' ').next()?.parse::<usize>().ok());
            read += offsets.filter(|offsets| *offsets > 0).expect(&end);
            if !end.contains("has used its budget") {
                assert!(read == count && end.contains("No matching records"), "after {read} offsets: {end}");
                return begun.elapsed().as_secs_f64();
            }
            let link = end.split_once("cursor=").and_then(|(_, rest)| rest.split(['&', '\\']).next());
            cursor = format!("&cursor={}", link.expect(&end));
        }
    }
}
