//! Programs of other projects on clusters of three nodes: `make librdkafka` and `make tools`.
#![expect(clippy::disallowed_methods, reason = "environment variables select the broker and the cases")]
#![expect(clippy::unwrap_used, reason = "a panic here is a failed test")]

use std::{env, fs, path::Path, process::Command, time::Duration};

use quorate_tests::{
    clients::{java, python, script},
    cluster::{Backend, Cluster, installed, run, wait_for},
    kafka::Kafka,
};

/// The configuration of the brokers that librdkafka's suite expects, besides their racks.
const LIBRDKAFKA_CONFIGS: &str = "num.partitions=4\n\
                                  group.min.session.timeout.ms=1000\n\
                                  replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n";
const TOOL_CONFIGS: &str = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\n";

/// Starts three nodes, each with its own rack and two log directories.
fn start_quorate(configs: &str) -> Cluster {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, configs);
    for id in cluster.ids() {
        let node = cluster.node(id);
        node.set("broker.rack", &format!("RACK{id}"));
        node.set("log.dirs", &format!("{0},{0}-2", node.data().display()));
        node.start();
    }
    cluster.wait_ready();
    cluster
}

fn start_kafka(count: u16, configs: &str) -> Kafka {
    let mut kafka = Kafka::formatted(count, configs);
    for id in 1..=count {
        kafka.set(id, "broker.rack", &format!("RACK{id}"));
        kafka.run(id);
    }
    let timeout = Duration::from_secs(180);
    wait_for("Kafka's brokers", timeout, || {
        let metadata = run(Command::new("kcat").args(["-L", "-b", &kafka.bootstrap()]), "", timeout);
        metadata.stdout.contains(&format!(" {count} brokers")).then_some(())
    });
    kafka
}

fn run_librdkafka(scenario: &str, configs: &str) {
    let configs = format!("{LIBRDKAFKA_CONFIGS}{configs}");
    let suite = |bootstrap: &str, protocol| {
        let mut suite = python("../librdkafka/suite.py");
        suite
            .args([bootstrap, scenario, protocol])
            .arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("librdkafka"));
        suite.args(env::var("CASES").unwrap_or_default().split_whitespace());
        suite.status().unwrap().success()
    };
    let has_passed = ["classic", "consumer"].map(|protocol| match env::var("BROKER").as_deref() {
        Ok("kafka") => suite(&start_kafka(3, &configs).bootstrap(), protocol),
        Ok("quorate") | Err(_) => suite(&start_quorate(&configs).bootstrap(), protocol),
        Ok(other) => panic!("BROKER is {other}: set it to kafka or quorate"),
    });
    assert_eq!(has_passed, [true; 2]);
}

#[test]
fn the_suite_of_librdkafka_passes() {
    run_librdkafka("default", "");
}

#[test]
fn the_suite_of_librdkafka_passes_without_automatic_topic_creation() {
    run_librdkafka("noautocreate", "auto.create.topics.enable=false\n");
}

/// The runner of the transcripts in a directory of `clients`, with their variables.
fn transcripts(directory: &str, cluster: &mut Cluster) -> Command {
    let mut files: Vec<_> =
        fs::read_dir(script(directory)).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    let mut runner = java("Transcript");
    runner.args(files).current_dir(cluster.directory());
    runner.env("HERE", script(directory));
    runner.env("BROKERS", cluster.bootstrap());
    runner.env("CONTROLLER", format!("127.0.0.1:{}", cluster.node(1).port() + 1));
    runner.env("DATA_1", cluster.node(1).data()).env("PID_3", cluster.node(3).pid().to_string());
    runner
}

#[test]
fn kafkas_tools_follow_their_transcripts() {
    let mut cluster = start_quorate(TOOL_CONFIGS);
    assert!(transcripts("tools", &mut cluster).status().unwrap().success());
}

#[test]
fn a_migration_with_mirror_maker_follows_its_transcript() {
    let configs = format!("{TOOL_CONFIGS}\nauto.create.topics.enable=false\n");
    let kafka = start_kafka(1, &configs);
    let mut cluster = start_quorate(&configs);
    let (old, new) = (("kafka", kafka.bootstrap()), ("quorate", cluster.bootstrap()));
    for (topic, (from, source), (to, target)) in [("orders", &old, &new), ("returns", &new, &old)] {
        let mut runner = transcripts("mirror-maker", &mut cluster);
        runner.env("CLASSPATH", installed("mirror-maker").join("*"));
        runner.envs([("TOPIC", topic), ("FROM", from), ("SOURCE", source), ("TO", to), ("TARGET", target)]);
        assert!(runner.status().unwrap().success(), "from {from} to {to}");
    }
}
