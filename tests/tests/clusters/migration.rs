//! Runs the commands of `docs/migrating-from-kafka.md` against Apache Kafka, and compares their output with the page. Moves
//! share groups between two clusters of Quorate, and fails over and back.

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead, BufReader, Write},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use quorate_tests::{
    clients::kcat_produce,
    cluster::{binary, free_ports, run, wait_for},
    kafka::Kafka,
    migration::{Applications, Side, TIMEOUT, configs, define_source, prepare_target, start, start_pair},
    share::ShareGroup,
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

#[test]
fn share_groups_move_in_and_back_and_skip_no_record() {
    let [first, second] =
        [(); 2].map(|()| start(prepare_target(1, "share.coordinator.state.topic.num.partitions=2\n")));
    let (source, target) = (Side::of(&first), Side::of(&second));
    let take = |side: &Side, group: &str, count: usize| {
        side.quorate(&format!("consume jobs --share {group} --max {count}")).replace('\n', " ")
    };
    let configure = |side: &Side, config| {
        let (bootstrap, directory) = (side.bootstrap.as_str(), first.directory());
        ShareGroup { bootstrap, topic: "jobs", name: "workers", directory }.configure(&[config]);
    };
    source.quorate("topic create jobs --partitions 1");
    source.produce("jobs", "a b c d");
    for group in ["workers", "early"] {
        source.quorate(&format!("group reset-offsets {group} --share --topic jobs --to-earliest --execute"));
    }
    configure(&source, ("share.delivery.count.limit", "3"));
    assert_eq!(take(&source, "workers", 2), "a b ");

    define_source(&second, &source);
    assert!(target.quorate("mirror check source").contains("and 2 groups"));
    target.quorate("mirror create source");
    target.quorate("mirror status source --wait");
    assert_eq!(take(&target, "early", 3), "a b c ");
    assert_eq!(take(&target, "not-imported", 1), "a ");
    assert_eq!([take(&source, "early", 1), take(&source, "early", 1)], ["a ", "b "]);
    assert_eq!(take(&source, "workers", 1), "c ");

    let moved = target.quorate("migrate source --yes");
    assert!(moved.contains("and 2 groups") && moved.contains("keep their own offsets: early"), "{moved}");
    target.produce("jobs", "e f");
    assert_eq!(take(&target, "early", 99), "d e f ");
    // A stored start offset may lack the last acknowledgement.
    assert_eq!(take(&target, "workers", 99).trim_start_matches("c "), "d e f ");
    target.produce("jobs", "g h");
    assert_eq!(take(&target, "workers", 1), "g ");

    configure(&target, ("share.isolation.level", "read_committed"));
    let returned = target.quorate("mirror return source --yes");
    assert!(returned.contains("set share.isolation.level=read_committed on group workers"), "{returned}");
    assert_eq!(take(&source, "workers", 99).trim_start_matches("g "), "h ");
    assert_eq!(take(&source, "not-imported", 99).trim_start_matches("a "), "b c d e f g h ");

    // The progress in the target is from before the return, so the source's replaces it, although that is lower.
    source.quorate("group reset-offsets workers --topic jobs --to-offset 1 --execute");
    target.quorate("migrate source --yes");
    assert_eq!(take(&target, "workers", 1), "b ");
}

#[test]
fn a_resync_of_all_topics_after_one_by_name_copies_later_topics() {
    let (_clusters, [primary, standby]) = start_pair("");
    primary.quorate("topic create orders --partitions 1");
    standby.quorate("mirror create source");
    standby.quorate("mirror status source --wait");
    standby.quorate("mirror failover source --yes");
    standby.quorate("mirror resync source --topics orders --yes");
    primary.quorate("topic create invoices --partitions 1");
    standby.quorate("mirror resync source --topics * --yes");
    standby.await_output("topic list", "invoices");
}

#[test]
fn a_failover_includes_a_topic_that_the_mirror_adds_during_its_confirmation() {
    const IN_TERMINAL: &str = "import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)";
    let (_clusters, [primary, standby]) = start_pair("");
    primary.quorate("topic create orders --partitions 1");
    standby.quorate("mirror create source");
    let command = standby.command("mirror failover source");
    let mut terminal = Command::new("python3");
    terminal.args(["-c", IN_TERMINAL]).arg(command.get_program()).args(command.get_args());
    let mut failover = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut output, mut confirmations) = (String::new(), 0);
    for line in BufReader::new(failover.stdout.take().unwrap()).lines().map(Result::unwrap) {
        output += &(line + "\n");
        if output.ends_with("Type 'yes' to continue:\n") {
            confirmations += 1;
            if confirmations == 1 {
                primary.quorate("topic create invoices --partitions 1");
                standby.await_output("topic list", "invoices");
            }
            failover.stdin.as_mut().unwrap().write_all(b"yes\n").unwrap();
        }
    }
    assert!(failover.wait().unwrap().success() && confirmations == 2, "{output}");
    standby.produce("orders", "a");
    standby.produce("invoices", "a");
}

#[test]
fn a_resync_truncates_a_diverged_topic_unless_it_is_compacted() {
    let (clusters, [primary, standby]) = start_pair("");
    define_source(&clusters[0], &standby);
    primary.quorate("topic create events --partitions 1");
    primary.quorate("topic create latest --partitions 1 --config cleanup.policy=compact");
    let produce = |side: &Side, value: &str| {
        for topic in ["events", "latest"] {
            kcat_produce(&side.bootstrap, topic, 0, &[], &format!("{value}:{value}\n"));
        }
    };
    produce(&primary, "common");
    standby.quorate("mirror create source");
    standby.quorate("mirror status source --wait");
    standby.quorate("mirror failover source --yes");
    produce(&primary, "dropped");
    produce(&standby, "later");
    primary.quorate("mirror create source");
    let resync = primary.json("mirror resync source --yes");
    let dropped = resync["dropped"].as_array().unwrap().iter();
    let dropped = BTreeMap::from_iter(
        dropped.map(|one| (one["topic"].as_str().unwrap(), one["first_offset"].as_i64())),
    );
    assert_eq!(dropped, [("events", Some(1)), ("latest", None)].into());
    primary.quorate("mirror status source --wait");
    assert_eq!(["events", "latest"].map(|topic| primary.values(topic)), ["0=common 1=later"; 2]);
}

#[test]
fn a_resync_restores_a_value_that_was_compacted_away_before_the_replicas_moved() {
    let clusters = [3, 1].map(|nodes| start(prepare_target(nodes, "")));
    let [primary, standby] = clusters.each_ref().map(Side::of);
    define_source(&clusters[0], &standby);
    define_source(&clusters[1], &primary);
    let compacted =
        "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0.01";
    primary.quorate(&format!(
        "topic create latest --partitions 1 --replication-factor 1 --config min.insync.replicas=1 {compacted}"
    ));
    primary.quorate("topic reassign latest --partition 0 --replicas 1");
    let produce =
        |side: &Side, key, value| side.quorate(&format!("produce latest --key {key} --value {value}"));
    produce(&primary, "a", "replaced");
    produce(&primary, "b", "common");
    standby.quorate("mirror create source");
    standby.quorate("mirror status source --wait");
    standby.quorate("mirror failover source --yes");
    produce(&standby, "c", "later");
    produce(&primary, "a", "dropped");
    primary.commit("local", "latest", 1);
    wait_for("the log cleaner", TIMEOUT, || {
        produce(&primary, "d", "dropped");
        (!primary.values("latest").contains("replaced")).then_some(())
    });
    for side in [&primary, &standby] {
        side.quorate("topic alter latest --config cleanup.policy=delete");
    }
    primary.quorate("topic reassign latest --partition 0 --replicas 2,3");

    primary.quorate("mirror create source");
    assert!(primary.quorate("mirror resync source --yes").contains("copied again from its start"));
    primary.quorate("mirror status source --wait");
    assert_eq!(primary.values("latest"), "0=replaced 1=common 2=later");
    assert_eq!(primary.committed("local", "latest"), Some(1));
    primary.await_output("topic describe latest", "isr 2,3");
    primary.quorate("topic reassign latest --partition 0 --replicas 3");
    assert_eq!(primary.values("latest"), "0=replaced 1=common 2=later");
}

#[test]
fn a_return_ends_when_an_unclean_election_has_lost_returned_records() {
    let mut clusters = [1, 3].map(|nodes| start(prepare_target(nodes, "")));
    let [source, target] = clusters.each_ref().map(Side::of);
    let cluster = &mut clusters[1];
    define_source(cluster, &source);
    source.quorate("topic create orders --partitions 1");
    source.produce("orders", "common");
    target.quorate("mirror create source");
    target.quorate("mirror status source --wait");
    target.quorate("mirror failover source --yes");
    target.quorate("topic alter orders --config min.insync.replicas=1");
    target.quorate("topic reassign orders --partition 0 --replicas 2,3");
    cluster.node(3).terminate();
    target.produce("orders", "lost");

    thread::scope(|scope| {
        let refusal = "cannot return at the same offsets";
        scope.spawn(|| target.assert_refused("mirror return source --follow --yes", refusal));
        wait_for("the return", TIMEOUT, || source.values("orders").contains("lost").then_some(()));
        cluster.node(2).terminate();
        cluster.node(3).start();
        cluster.node(3).wait_ready();
        let elect = || target.try_quorate("topic elect-leaders orders --unclean --yes", "").ok.then_some(());
        wait_for("the election", TIMEOUT, elect);
    });
    target.assert_refused("mirror return source --yes", "beyond the end here, offset 1");
    target.produce("orders", "new newer");
    target.assert_refused("mirror return source --yes", "another record at offset 1");
}

#[test]
fn a_new_mirror_is_compared_with_a_source_that_starts_during_the_command() {
    let (mut clusters, [primary, standby]) = start_pair(AUTHORIZER);
    primary.quorate("topic create orders --partitions 1");
    clusters[0].node(1).kill();
    standby.assert_refused("mirror create source --timeout 1", "the source source cannot be read");
    thread::scope(|scope| {
        scope.spawn(|| standby.quorate("mirror create source"));
        thread::sleep(Duration::from_secs(1));
        clusters[0].node(1).start();
    });
    // Without the comparison, the source counts as closed, and its topic is held back.
    assert!(standby.quorate("topic list").contains("orders"));
}

#[test]
fn a_failback_leaves_no_fence_on_the_standby_also_if_a_resync_is_interrupted() {
    let (clusters, [primary, standby]) = start_pair(AUTHORIZER);
    define_source(&clusters[0], &standby);
    for topic in ["frozen", "halfway", "orders"] {
        primary.quorate(&format!("topic create {topic} --partitions 1"));
    }
    standby.quorate("mirror create source");
    standby.quorate("mirror status source --wait");
    standby.quorate("mirror failover source --yes");
    primary.quorate("mirror create source");
    primary.quorate("mirror resync source --yes");
    primary.quorate("mirror promote source --topics halfway,orders --yes");
    primary.quorate("mirror failover source --topics frozen --yes");
    standby.quorate("acl add * --operation All --topic frozen");
    // The removal of this fence has ended between its two ACLs.
    standby.quorate("acl remove * --deny --operation Write --topic halfway");

    // Without access to the source, the topics follow it and keep their fence.
    let wrong_source = clusters[1].directory().join("wrong_source.properties");
    fs::write(&wrong_source, format!("bootstrap.servers={}\n", standby.bootstrap)).unwrap();
    let line = format!("mirror resync source --topics * --yes --source-config {}", wrong_source.display());
    let out = standby.try_quorate(&line, "");
    assert!(out.ok && out.stdout.contains("a fence may remain"), "{out:?}");
    standby.await_output("mirror status source", "would stop its producers");

    standby.quorate("mirror resync source --yes");
    let acls = standby.quorate("acl list");
    assert!(acls.contains("frozen") && !acls.contains("halfway") && !acls.contains("orders"), "{acls}");
    assert!(!standby.quorate("mirror status source").contains("would stop its producers"));
    standby.quorate("mirror failover source --yes");
    standby.produce("orders", "a");
}
