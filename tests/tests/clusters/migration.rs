//! Runs the commands of `docs/migrating-from-kafka.md` against Apache Kafka, and compares their output with the page.

use std::process::Command;

use quorate_tests::{
    cluster::{binary, free_ports, run},
    kafka::Kafka,
    migration::{Applications, Side, TIMEOUT, configs},
};

use crate::quickstart::{PRELUDE, matches, start_cluster};

const PAGE: &str = include_str!("../../../docs/migrating-from-kafka.md");

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          allow.everyone.if.no.acl.found=true\n";

#[test]
fn applications_move_in_and_back_by_the_commands_on_the_page() {
    let mut kafka = Kafka::formatted(1, &(configs(1) + AUTHORIZER))
        .with_jvm_options(&["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    kafka.run(1);
    kafka.wait_ready();
    let (directory, port) = (tempfile::tempdir().unwrap(), free_ports(30).to_string());
    let (source, target) = (Side::open(kafka.bootstrap()), Side::open(format!("127.0.0.1:{port}")));
    let mut applications = Applications::prepare(&source);
    applications.start(&source);

    let page = PAGE.replace("kafka-host:9092", &source.bootstrap).replace("9092", &port);
    let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next());
    let (mut cluster, mut moves) = (None, 0);
    for step in blocks.flat_map(|block| block.split("\n$ ").skip(1)) {
        let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(format!("{PRELUDE}{line}")).current_dir(&directory);
        shell.env("BINARY", binary()).env("PORT", &port);
        if line.starts_with("quorate dev") {
            cluster = Some(start_cluster(&mut shell, directory.path()));
            continue;
        }
        let is_return = line.contains(" return ");
        let is_move = is_return || line.contains(" migrate ") || line.contains(" promote ");
        if is_move {
            applications.stop();
        }
        let out = run(&mut shell, "", TIMEOUT);
        assert!(out.ok && matches(expected, &out.stdout), "{line} printed\n{}{}", out.stdout, out.stderr);
        if is_move {
            moves += 1;
            target.assert_same_records(&source);
            applications.start(if is_return { &source } else { &target });
        }
    }
    assert!(cluster.is_some() && moves == 3, "the page moves in, back and in again");
    applications.stop();
    applications.finish(&target);
}
