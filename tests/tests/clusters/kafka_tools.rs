//! `quorate tool`, as the init containers and the health checks of a compose file use it. `make tools` compares it with Kafka's.

use std::{
    fs,
    io::{Read as _, Write as _},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use quorate_tests::cluster::{Backend, Background, Cluster, Output, binary, quorate, run};
use rustix::process::{Pid, Signal, kill_process};

const GROUP_CONFIGS: &str = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n";

fn tool(bootstrap: &str, line: &str, input: &str) -> Output {
    let line = format!("tool {line} --bootstrap-server PLAINTEXT://{bootstrap}");
    quorate(&Vec::from_iter(line.split(' ')), input)
}

#[test]
fn tools_that_start_before_the_broker_wait_for_it() {
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, GROUP_CONFIGS);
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

    assert!(tool(&bootstrap, "kafka-topics --create --topic keyed --config cleanup.policy=compact", "").ok);
    let rejected = tool(&bootstrap, "kafka-console-producer --topic keyed", "a\nb\nc\n");
    assert!(rejected.stderr.contains("Error when sending 3 messages"), "{rejected:?}");
}

#[test]
fn members_of_both_protocols_commit_and_a_static_one_stays_in_its_group() {
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, GROUP_CONFIGS);
    cluster.node(1).start();
    let bootstrap = cluster.bootstrap();
    assert!(tool(&bootstrap, "kafka-console-producer --topic t", "a\nb\n").ok);
    for (protocol, instance) in [("Classic", "pod"), ("Consumer", "pod"), ("Consumer", "")] {
        let group = format!("--group {protocol}{}", instance.len());
        let properties = format!(
            "--command-property group.protocol={protocol} --command-property group.instance.id={instance}"
        );
        for expected in ["a\n", "b\n"] {
            let line = format!(
                "kafka-console-consumer --topic t --from-beginning --max-messages 1 {group} {properties}"
            );
            let consumed = tool(&bootstrap, &line, "");
            assert_eq!(consumed.stdout, expected, "{line}: {consumed:?}");
        }
        let members =
            tool(&bootstrap, &format!("kafka-consumer-groups --describe --members {group}"), "").stdout;
        assert_eq!(members.matches("/127.").count(), usize::from(!instance.is_empty()), "{members}");
    }
    assert!(tool(&bootstrap, "kafka-console-producer --topic u", "c\n").ok);
    let moved = "kafka-console-consumer --topic u --from-beginning --max-messages 1 --group Classic3";
    assert_eq!(
        tool(&bootstrap, &format!("{moved} --command-property group.instance.id=pod"), "").stdout,
        "c\n"
    );
    let listed = tool(&bootstrap, "kafka-consumer-groups --list --type consumer", "").stdout;
    assert!(
        listed.contains("Consumer0") && listed.contains("Consumer3") && !listed.contains("Classic"),
        "{listed}"
    );
}

#[test]
fn ctrl_c_ends_the_console_tools_in_order() {
    let mut cluster =
        Cluster::prepare_with(1, &Backend::Raftrs, &format!("{GROUP_CONFIGS}num.partitions=2\n"));
    cluster.node(1).start();
    let bootstrap = cluster.bootstrap();
    let start = |line: &str| {
        let mut command = Command::new(binary());
        command.args(format!("tool {line} --topic t --bootstrap-server {bootstrap}").split(' '));
        Background(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    };
    let class = "org.apache.kafka.clients.producer.RoundRobinPartitioner";
    let producer = start(&format!("kafka-console-producer --command-property partitioner.class={class}"));
    let mut consumer = start("kafka-console-consumer --group g --from-beginning");
    producer.0.stdin.as_ref().unwrap().write_all(b"a\nb\n").unwrap();
    consumer.0.stdout.as_mut().unwrap().read_exact(&mut [0; 4]).unwrap();
    for mut process in [consumer, producer] {
        // `wait` would close it.
        let _input = process.0.stdin.take();
        kill_process(Pid::from_child(&process.0), Signal::INT).unwrap();
        assert_eq!(process.0.wait().unwrap().code(), Some(130));
    }
    // A reset needs a group without members, and the shift a committed offset.
    let reset = "kafka-consumer-groups --reset-offsets --group g --all-topics --shift-by 0 --export";
    let output = tool(&bootstrap, reset, "");
    assert!(output.stdout.contains("t,0,1\n") && output.stdout.contains("t,1,1\n"), "{output:?}");
}

#[test]
fn a_new_user_logs_in_with_the_jaas_file_of_kafka_opts() {
    let (cluster, directory) =
        (Cluster::start_secured(1, &Backend::Raftrs, ""), tempfile::tempdir().unwrap());
    let add = r#"tool kafka-configs --alter --user new --add-config SCRAM-SHA-512=[password=a"b]"#;
    let added = cluster.quorate(&Vec::from_iter(add.split(' ')), "");
    assert!(added.ok, "{added:?}");
    let authority = cluster.credentials().authority_file();
    let client = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
        authority.display()
    );
    let jaas = r#"KafkaServer { other.Module required; };
        KafkaClient { org.apache.kafka.common.security.scram.ScramLoginModule required username="new" password="${p}"; };"#;
    fs::write(directory.path().join("client"), client).unwrap();
    fs::write(directory.path().join("jaas"), jaas).unwrap();
    let list = |password: &str| {
        let mut command = Command::new(binary());
        command.args(["tool", "kafka-topics", "--list", "--command-config", "client", "--bootstrap-server"]);
        command.env("KAFKA_OPTS", format!("-Djava.security.auth.login.config=jaas -Dp={password}"));
        run(command.arg(cluster.bootstrap()).current_dir(&directory), "", Duration::from_secs(60))
    };
    let (accepted, rejected) = (list("a\"b"), list("mistyped"));
    assert!(accepted.ok, "{accepted:?}");
    assert!(
        rejected.stdout.contains("login rejected") && !format!("{rejected:?}").contains("mistyped"),
        "{rejected:?}"
    );
}
