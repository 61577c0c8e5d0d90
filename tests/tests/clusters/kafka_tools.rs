//! `quorate tool`, as the init containers and the health checks of a compose file use it. `make tools` compares it with Kafka's.

use std::thread;

use quorate_tests::cluster::{Backend, Cluster, Output, quorate};

fn tool(bootstrap: &str, line: &str, input: &str) -> Output {
    let line = format!("tool {line} --bootstrap-server PLAINTEXT://{bootstrap}");
    quorate(&Vec::from_iter(line.split(' ')), input)
}

#[test]
fn tools_that_start_before_the_broker_wait_for_it() {
    let configs = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n";
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, configs);
    let bootstrap = cluster.bootstrap();
    let run = |line: &str, input: &str| {
        let output = tool(&bootstrap, line, input);
        assert!(output.ok, "{line}: {output:?}");
        output
    };
    assert!(!tool(&bootstrap, "kafka-broker-api-versions", "").ok);
    let consume =
        "kafka-console-consumer --topic late --group g --from-beginning --formatter-property print.key=true";
    let (created, consumed) = thread::scope(|threads| {
        let created = threads
            .spawn(|| run("kafka-topics.sh --create --topic orders --config retention.ms=1000000", ""));
        let consumed = threads.spawn(|| run(&format!("{consume} --max-messages 2"), ""));
        let produce = "kafka-console-producer --topic late --reader-property parse.key=true";
        threads.spawn(move || run(produce, "a\t1\nb\t2\nc\t3\n"));
        cluster.node(1).start();
        (created.join().unwrap(), consumed.join().unwrap())
    });
    assert_eq!(created.stdout, "Created topic orders.\n");
    assert_eq!(consumed.stdout, "a\t1\nb\t2\n");
    assert!(consumed.stderr.ends_with("Processed a total of 2 messages\n"), "{consumed:?}");
    assert_eq!(run(&format!("{consume} --max-messages 1"), "").stdout, "c\t3\n");
    assert_eq!(run("kafka-topics --list --exclude-internal", "").stdout, "late\norders\n");
    assert!(run("kafka-broker-api-versions", "").stdout.contains("\n\tMetadata(3): 0 to "));

    let again = tool(&bootstrap, "kafka-topics --create --topic orders", "");
    assert!(!again.ok && again.stdout.ends_with("Topic 'orders' already exists.\n"), "{again:?}");
}

#[test]
fn the_producer_continues_after_a_record_that_the_broker_rejects() {
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, "message.max.bytes=1000\n");
    cluster.node(1).start();
    let (bootstrap, input) = (cluster.bootstrap(), format!("a\n{}\nb\n", "x".repeat(2000)));
    let produced = tool(&bootstrap, "kafka-console-producer --topic t", &input);
    assert!(produced.ok && produced.stderr.contains("Error when sending 1 message"), "{produced:?}");
    assert!(!tool(&bootstrap, "kafka-console-producer --topic t --sync", &input).ok);
    let consumed = tool(&bootstrap, "kafka-console-consumer --topic t --from-beginning --max-messages 3", "");
    assert_eq!(consumed.stdout, "a\nb\na\n");
}
