//! A migration between two nodes of Quorate that moves in waves, changes both clusters, and goes back.

use std::time::Duration;

use quorate_tests::{
    cluster::wait_for,
    migration::{OPEN_AUTHORIZER, Side, start_pair},
    process::Process,
};

#[test]
fn each_wave_has_its_own_options_and_the_last_one_moves_the_rest() {
    let (_clusters, [source, target]) = start_pair(OPEN_AUTHORIZER);
    for topic in ["logs", "orders", "salaries"] {
        source.quorate(&format!("topic create {topic} --partitions 1"));
        source.produce(topic, "a b c");
        source.commit("billing", topic, 2);
    }
    source.quorate("acl add ops --operation Read --topic salaries");
    let pilot = target.quorate("migrate source --topics logs --from latest --groups indexer --yes");
    let (_, last_lines) = pilot.split_once("Start the applications").unwrap();
    assert!(
        last_lines.contains("not moved: 2 topics (orders, salaries): the applications stay on the source"),
        "{pilot}"
    );
    target.assert_refused("migrate source --topics logs --from earliest --yes", "cannot change");
    assert_eq!((target.values("logs").as_str(), target.committed("billing", "logs")), ("", None));

    target.assert_refused("migrate source --yes", "--accept access");
    assert!(!target.quorate("topic list").contains("salaries"), "the copy would be open to all");
    target.quorate("migrate source --access --yes");
    assert_eq!(
        (target.values("orders").as_str(), target.committed("billing", "orders")),
        ("0=a 1=b 2=c", Some(2))
    );
    let id = |side: &Side| {
        side.json("topic describe orders")["topics"][0]["topic_id"].as_str().unwrap().to_owned()
    };
    assert_eq!(id(&source), id(&target));

    target.produce("orders", "d");
    target.assert_refused("mirror resync source --yes", "--topics");
    source.produce("salaries", "late");
    target.assert_refused("migrate source --yes", "--accept records");
    target.quorate("topic delete logs");
    assert!(target.quorate("mirror status source").contains("--abort --topics logs"));
    target.quorate("mirror promote source --abort --topics logs --yes");
    let acls = source.quorate("acl list");
    assert!(!acls.contains("logs") && acls.contains("orders"), "{acls}");
}

#[test]
fn the_way_back_has_the_later_configs_and_tombstones_and_notices_other_producers() {
    let (clusters, [source, target]) = start_pair("");
    let compacted = "cleanup.policy=compact delete.retention.ms=1 segment.ms=100 min.cleanable.dirty.ratio=0";
    source.quorate(&format!(
        "topic create customers --partitions 1 --config {}",
        compacted.replace(' ', " --config ")
    ));
    source.quorate("topic create events --partitions 1");
    source.quorate("produce customers --key erased --value address");
    source.quorate("quota set --client-id etl consumer_byte_rate=1000000");
    source.quorate("config set --group billing consumer.session.timeout.ms=60000");
    let moved = target.quorate("migrate source --yes");
    for setting in ["consumer_byte_rate=1000000", "consumer.session.timeout.ms=60000"] {
        assert!(
            moved.lines().any(|line| line.starts_with("not moved:") && line.contains(setting)),
            "{moved}"
        );
    }
    target.quorate("config set retention.ms=-1 --topic events");
    target.quorate("produce customers --key erased --tombstone");
    // A tombstone expires in the pass after the one that has removed its value.
    for round in 0..3 {
        let value = format!("round-{round}");
        target.quorate(&format!("produce customers --key other --value {value}"));
        wait_for("a pass of the cleaner", Duration::from_secs(60), || {
            target.quorate("produce customers --key other --value later");
            (!target.values("customers").contains(&value)).then_some(())
        });
    }
    assert!(target.read("customers", "%k=%s").contains(&"erased=NULL".to_owned()));

    target.produce("events", "a");
    let mut follow = target.command("mirror return source --topics events --follow --yes");
    let follow = Process::start(&mut follow, clusters[1].directory().join("follow"));
    source.await_output("consume events", "a");
    drop(follow);
    assert_eq!(source.config("events", "retention.ms"), "-1");
    target.quorate("mirror create source");
    assert!(!target.quorate("mirror status source").contains("after the offsets of the promotion"));
    source.produce("events", "forgotten");
    target.await_output("mirror status source", "after the offsets of the promotion");
}

#[test]
fn a_resync_of_all_topics_after_a_failover_copies_later_topics_too() {
    let (_clusters, [source, target]) = start_pair("");
    source.quorate("topic create events --partitions 1");
    source.produce("events", "a");
    target.quorate("mirror create source");
    target.quorate("mirror status source --wait");
    target.quorate("mirror failover source --yes");
    target.quorate("mirror resync source --topics * --yes");
    source.quorate("topic create invoices --partitions 1");
    target.await_output("topic list", "invoices");
}
