//! The log lines for changes that clients request, and text of clients in the log and in the output of commands.

use std::{fs, time::Duration};

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::{
        FindCoordinatorRequest, GroupId, JoinGroupRequest, join_group_request::JoinGroupRequestProtocol, text,
    },
    client::Client,
};
use quorate_tests::{
    clients::kafka_tool,
    cluster::{Backend, Cluster, quorate, wait_for},
};

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn the_log_names_each_change_of_a_topic_and_a_group() {
    let mut cluster = Cluster::start_with(
        1,
        &Backend::Raftrs,
        "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1",
    );
    cluster.wait_ready();
    let (at, file) = (cluster.bootstrap(), cluster.directory().join("offsets.json"));
    fs::write(&file, r#"{"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": 1}]}"#)
        .unwrap();
    let delete_records = format!("DeleteRecordsCommand --offset-json-file {}", file.display());
    for (command, line) in [
        ("produce t --value 1", "created topic t automatically"),
        (
            "ConfigCommand --topic t --alter --add-config retention.ms=9000000",
            r#"topic t: set retention.ms="9000000""#,
        ),
        ("TopicCommand --topic t --alter --partitions 2", "partitions of topic t from 1 to 2"),
        ("ConfigCommand --broker 1 --alter --add-config sasl.jaas.config=SECRET", "sasl.jaas.config was set"),
        (&delete_records, "t-0: DeleteRecords raised the log start offset from 0 to 1"),
        (
            "group reset-offsets g --topic t --to-earliest --execute",
            "created topic __consumer_offsets with id",
        ),
        ("group delete g", "deleting the group"),
        ("topic delete t", "deleted topic t with id"),
    ] {
        let args: Vec<&str> = command.split(' ').chain(["--bootstrap-server", &at]).collect();
        let out = match args[0].ends_with("Command") {
            true => kafka_tool(&format!("org.apache.kafka.tools.{}", args[0]), &args[1..], ""),
            false => quorate(&args, ""),
        };
        assert!(out.ok, "{command}: {out:?}");
        wait_for(line, TIMEOUT, || cluster.logs().contains(line).then_some(()));
        assert!(!cluster.logs().contains("SECRET"));
    }
    let create = ["--create", "--topic", "odd", "--config", "preallocate=true", "--bootstrap-server", &at];
    assert!(!kafka_tool("org.apache.kafka.tools.TopicCommand", &create, "").ok);
    wait_for("the rejection", TIMEOUT, || {
        cluster.logs().contains(r#"not created topic="odd""#).then_some(())
    });
}

#[test]
fn text_of_a_client_begins_no_line_and_changes_no_terminal() {
    const NAME: &str = "a\nFORGED\r\x1b[2J\n";
    let configs = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\n\
        offsets.topic.replication.factor=1\n";
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, configs);
    cluster.wait_ready();
    let address = cluster.bootstrap();
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text(NAME)))
        .with_group_instance_id(Some(text(NAME)))
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(text(NAME))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text(NAME))]);
    let attempt = async || {
        let client = Client::connect(&Runtime::real(), &address, NAME, TIMEOUT).await.ok()?;
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(NAME)]);
        client.call(&find, TIMEOUT).await.ok()?;
        client.call(&join, TIMEOUT).await.ok().filter(|joined| joined.error_code == 0)
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    wait_for("a member", TIMEOUT, || runtime.block_on(attempt()));
    let commands =
        [&["list"][..], &["list", "--details"], &["describe", NAME], &["delete", NAME]].map(|arguments| {
            let output = quorate(&[&["group"], arguments, &["-b", &address]].concat(), "");
            output.stdout + &output.stderr
        });
    for output in commands.into_iter().chain([cluster.node(1).log_tail()]) {
        assert!(output.contains(r"a\nFORGED\r"), "{output}");
        assert!(!output.contains("\nFORGED") && !output.contains(['\r', '\x1b']), "{output}");
    }
}
