//! Kafka Streams with `group.protocol=streams`, and `kafka-streams-groups`.

use std::{collections::BTreeSet, io::Read as _, net::TcpStream, process::Command};

use quorate_tests::{clients::kafka_tool, cluster::free_ports};

use super::{
    java,
    pipeline::{KEYS, Pipeline, Source, TIMEOUT},
};
use crate::brokers::Brokers;

/// The sessions outlast a failover of Apache Kafka.
const CONFIGS: &str = "group.streams.num.standby.replicas=1
group.streams.min.session.timeout.ms=30000
group.streams.session.timeout.ms=30000
";

fn count() -> Command {
    let mut program = java("streams", "Count");
    program.env("GROUP_PROTOCOL", "streams");
    program
}

/// For each key: the port of its owner, its number of standbys, and its count if this instance is the owner.
fn query(port: u16) -> Option<Vec<[usize; 3]>> {
    let (mut stream, mut text) = (TcpStream::connect(("127.0.0.1", port)).ok()?, String::new());
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream.read_to_string(&mut text).ok()?;
    let numbers =
        |line: &str| line.split(' ').map(str::parse).collect::<Result<Vec<_>, _>>().ok()?.try_into().ok();
    text.lines().map(numbers).collect::<Option<Vec<_>>>().filter(|keys| keys.len() == KEYS)
}

/// Waits until all instances own keys, agree on their owners, and have their counts.
fn await_queries(pipeline: &mut Pipeline, ports: &[u16]) {
    let rounds = pipeline.rounds_read();
    pipeline.feed_until("interactive queries", |_| {
        let Some(views) = ports.iter().map(|port| query(*port)).collect::<Option<Vec<_>>>() else {
            return false;
        };
        let owners = |view: &Vec<[usize; 3]>| view.iter().map(|[owner, ..]| *owner).collect::<Vec<_>>();
        let is_complete = |(view, port): (&Vec<[usize; 3]>, &u16)| {
            BTreeSet::from_iter(owners(view)) == ports.iter().copied().map(usize::from).collect()
                && view.iter().all(|[owner, standbys, count]| {
                    *standbys == ports.len() - 1 && (*owner != usize::from(*port) || *count >= rounds)
                })
        };
        views.iter().map(owners).collect::<BTreeSet<_>>().len() == 1
            && views.iter().zip(ports).all(is_complete)
    });
}

/// Runs `kafka-streams-groups`, and returns its output with single spaces.
fn tool(pipeline: &Pipeline, arguments: &str) -> String {
    let bootstrap = pipeline.bootstrap();
    let arguments: Vec<&str> =
        ["--bootstrap-server", &bootstrap].into_iter().chain(arguments.split(' ')).collect();
    let output = kafka_tool("org.apache.kafka.tools.streams.StreamsGroupCommand", &arguments, "");
    println!("{}{}", output.stdout, output.stderr);
    output.stdout.split_whitespace().chain(output.stderr.split_whitespace()).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_streams_group_counts_each_record_once_and_serves_queries() {
    let mut pipeline = Pipeline::on(Brokers::start(CONFIGS), "streams-group", Source::Topic);
    let ports = [free_ports(1), free_ports(1)];
    for (instance, port) in ["first", "second"].into_iter().zip(ports) {
        pipeline.start(instance, count().env("QUERY_PORT", port.to_string()));
    }
    pipeline.kill_each_broker();
    await_queries(&mut pipeline, &ports);
    let promotions =
        |pipeline: &Pipeline| pipeline.stdout("second").matches("standby replica PROMOTED").count();
    let before = promotions(&pipeline);
    pipeline.kill("first");
    pipeline.feed_until("the promotion of a standby replica", |pipeline| promotions(pipeline) > before);
    await_queries(&mut pipeline, &ports[1..]);
    pipeline.finish();
}

#[test]
fn a_classic_application_becomes_a_streams_group_that_kafkas_tool_manages() {
    let mut pipeline = Pipeline::on(Brokers::start(CONFIGS), "streams-switch", Source::Topic);
    pipeline.start("instance", &mut java("streams", "Count"));
    pipeline.await_progress("with the classic protocol");
    pipeline.stop("instance");
    pipeline.start("instance", &mut count());
    // Without its offsets, it would count the first records again.
    pipeline.check_end();

    let expect = |pipeline: &Pipeline, arguments: &str, parts: &[&str]| {
        let output = tool(pipeline, arguments);
        assert!(parts.iter().all(|part| output.contains(part)), "{arguments}: {output}");
    };
    expect(&pipeline, "--list --state", &["count Stable"]);
    expect(
        &pipeline,
        "--describe --group count --members",
        &["StreamThread-1", "StreamThread-2", "ACTIVE: 0:["],
    );
    expect(&pipeline, "--describe --group count", &["count input 0 0", "count count-counts-repartition 2"]);
    expect(&pipeline, "--delete --group count", &["not EMPTY"]);
    pipeline.stop("instance");
    expect(
        &pipeline,
        "--reset-offsets --group count --input-topic input --to-offset 3 --execute",
        &["input 1 3"],
    );
    expect(
        &pipeline,
        "--reset-offsets --group count --input-topic input --shift-by 1 --dry-run",
        &["input 1 4"],
    );
    expect(&pipeline, "--delete --group count --delete-all-internal-topics", &["('count') was successful"]);
    assert!(!tool(&pipeline, "--list").contains("count"));
}
