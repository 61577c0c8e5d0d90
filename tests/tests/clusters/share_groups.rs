//! Share groups with real clients. The tests with the Java client on three nodes are in `ecosystem`.

use std::slice;

use quorate_tests::{
    clients::{Client, kcat_produce},
    cluster::{Backend, Cluster, run, wait_for},
    process::Process,
    share::{Feed, Kind, ShareGroup, TIMEOUT, events, values, violations},
};

/// A single node needs this for every type of group.
const ONE_NODE: &str = "offsets.topic.replication.factor=1\n";
const FEW_PARTITIONS: &str =
    "offsets.topic.num.partitions=3\nshare.coordinator.state.topic.num.partitions=3\n";
const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

fn wait_for_event(member: &Process, kind: Kind, count: usize) {
    wait_for(&format!("{count} records that are {kind:?}"), TIMEOUT, || {
        (values(&events(&member.stdout()), kind).len() >= count).then_some(())
    });
}

#[test]
fn each_client_accepts_releases_and_rejects_on_a_single_node() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, ONE_NODE);
    cluster.wait_ready();
    let (bootstrap, directory) = (&cluster.bootstrap(), cluster.directory());
    for (name, client) in [("java", Client::Java), ("go", Client::Go), ("python", Client::Python)] {
        let group = ShareGroup { bootstrap, topic: name, name, directory };
        group.configure(&[EARLIEST]);
        cluster.create_topic(name, 1, 1);
        kcat_produce(bootstrap, name, 0, &[], "accept-0\nrelease-1\nreject-2\nrenew-3\n");
        let member = group.join(client.command(), "explicit");
        wait_for_event(&member, Kind::Finished, 4);
        assert_eq!(group.lag(), Some(0), "{name}");
        let events = events(&member.finish());
        let deliveries = events.iter().filter(|event| event.kind == Kind::Delivered);
        let deliveries: Vec<_> = deliveries.map(|event| (event.offset, event.delivery_count)).collect();
        assert_eq!(deliveries, [(0, 1), (1, 1), (2, 1), (3, 1), (1, 2)], "{name}");
        assert_eq!(values(&events, Kind::Renewed).len(), usize::from(client != Client::Python), "{name}");
    }
}

/// Kafka would stop 2,000 offsets after the held record.
#[test]
fn a_slow_record_does_not_stop_its_partition() {
    const RECORDS: usize = 5000;
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &format!("{ONE_NODE}{FEW_PARTITIONS}"));
    cluster.wait_ready();
    let (bootstrap, directory) = (&cluster.bootstrap(), cluster.directory());
    let group = ShareGroup { bootstrap, topic: "jobs", name: "workers", directory };
    group.configure(&[EARLIEST]);
    cluster.create_topic("jobs", 1, 1);
    kcat_produce(bootstrap, "jobs", 0, &[], "hold-0\n");
    let slow = group.join(Client::Go.command(), "record_limit");
    wait_for_event(&slow, Kind::Renewed, 1);

    let lines: String = (1..=RECORDS).map(|number| format!("accept-{number}\n")).collect();
    kcat_produce(bootstrap, "jobs", 0, &["-X", "batch.num.messages=100"], &lines);
    let fast = group.join(Client::Go.command(), "explicit");
    wait_for_event(&fast, Kind::Finished, RECORDS);
    assert_eq!(group.lag(), Some(1));
    assert_eq!(values(&events(&slow.finish()), Kind::Finished), ["hold-0".to_owned()].into());
    assert_eq!(group.lag(), Some(0));
}

#[test]
fn members_join_and_a_new_group_starts_while_the_consensus_is_down() {
    // Enough for some states to have another coordinator than their group and their leader.
    const PARTITIONS: usize = 8;
    let configs = format!("{FEW_PARTITIONS}offsets.topic.replication.factor=2\n");
    let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, &configs);
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    let (bootstrap, directory) = (&cluster.bootstrap(), &cluster.directory().to_owned());
    let old = ShareGroup { bootstrap, topic: "jobs", name: "old", directory };
    old.configure(&[EARLIEST]);
    cluster.create_topic("jobs", PARTITIONS as u32, 2);
    let mut feed = Feed::start(&old, &["accept", "release", "reject"]);
    let mut members = vec![old.join(Client::Go.command(), "explicit")];
    feed.until_finished(&mut members, PARTITIONS);
    // Both brokers need the image with the internal topics.
    for id in [2, 3] {
        let mut kcat = Client::Kcat.command();
        kcat.args(["-L", "-b", &cluster.node(id).address()]);
        wait_for("the state topic", TIMEOUT, || {
            run(&mut kcat, "", TIMEOUT).stdout.find("__share_group_state")
        });
    }

    cluster.node(1).kill();
    feed.until_finished(&mut members, PARTITIONS);
    let mut joined = old.join(Client::Go.command(), "explicit");
    feed.until_finished(slice::from_mut(&mut joined), 1);
    members.push(joined);
    let new = ShareGroup { name: "new", ..old };
    feed.until_finished(&mut [new.join(Client::Go.command(), "explicit")], PARTITIONS);

    let written = feed.finish();
    old.wait_until_drained();
    let output: String = members.into_iter().map(Process::finish).collect();
    assert_eq!(violations(&written, &events(&output)), [""; 0]);
}
