//! Quotas with real clients and sockets.

use std::time::Duration;

use quorate_tests::{
    backend::Backend,
    clients::Client,
    cluster::{Cluster, api_versions, http_get, wait_for},
    command::run,
    security::{ADMIN, Login},
    share::{Kind, ShareGroup, events, values},
};

const TIMEOUT: Duration = Duration::from_secs(60);
const CONNECTIONS: &str = "connection_creation_rate";

fn set_quota(cluster: &Cluster, arguments: &str) {
    let arguments: Vec<&str> = ["quota", "set"].into_iter().chain(arguments.split(' ')).collect();
    let output = cluster.quorate(&arguments, "");
    assert!(output.ok, "{output:?}");
}

fn has_throttled(cluster: &mut Cluster, quota: &str) -> bool {
    let (_, page) = http_get(cluster.node(1).http_port(), "/metrics").expect("the metrics");
    let series = format!("quorate_quota_throttle_seconds_total{{quota=\"{quota}\"}} ");
    let seconds = page.lines().find_map(|line| line.strip_prefix(&series)?.parse::<f64>().ok());
    seconds.expect("the series") > 0.0
}

#[test]
fn a_throttled_user_produces_and_consumes_all_records() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, "quota.window.num=2\n");
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 1);
    set_quota(&cluster, &format!("--user {ADMIN} producer_byte_rate=20000 consumer_byte_rate=20000"));
    // Each record exceeds the quota of a whole window.
    let records: String = ["a", "b"].map(|letter| letter.repeat(41_000) + "\n").concat();
    for (arguments, input, expected, quota) in [
        ("-P -t orders -X batch.num.messages=1", records.as_str(), "", "producer_byte_rate"),
        ("-C -t orders -c 2", "", records.as_str(), "consumer_byte_rate"),
    ] {
        assert!(!has_throttled(&mut cluster, quota));
        let mut kcat = cluster.client_as(&Login::plain(ADMIN), Client::Kcat);
        kcat.args(["-b", &cluster.bootstrap()]);
        let output = run(kcat.args(arguments.split(' ')), input, TIMEOUT);
        assert!(output.ok && output.stdout == expected, "{}", output.stderr);
        assert!(has_throttled(&mut cluster, quota), "{quota}");
    }
}

#[test]
fn a_share_consumer_needs_its_acls_and_keeps_its_fetch_quota() {
    let mut cluster = Cluster::start_secured(
        1,
        &Backend::Raftrs,
        "quota.window.num=2\noffsets.topic.replication.factor=1\n",
    );
    cluster.wait_ready();
    let (bootstrap, directory) = (&cluster.bootstrap(), &cluster.directory().to_owned());
    let group = ShareGroup { bootstrap, topic: "orders", name: "billing", directory };
    let succeed = |line: &str, input: &str| {
        let output = cluster.quorate(&Vec::from_iter(line.split(' ')), input);
        assert!(output.ok, "{output:?}");
    };
    succeed("tool kafka-configs --alter --group billing --add-config share.auto.offset.reset=earliest", "");
    cluster.create_topic("orders", 1, 1);
    set_quota(&cluster, "--user bob consumer_byte_rate=20000");
    for letter in ["a", "b"] {
        succeed("produce orders", &letter.repeat(41_000));
    }
    let join = || group.join(cluster.client_as(&Login::plain("bob"), Client::Go), "explicit");
    succeed("acl add bob --operation describe --topic orders", "");
    for (error, resource) in [("GROUP", "--group billing"), ("TOPIC", "--topic orders")] {
        let (member, error) = (join(), format!("{error}_AUTHORIZATION_FAILED"));
        wait_for(&error, TIMEOUT, || member.stderr().find(&error));
        assert_eq!(member.finish(), "");
        succeed(&format!("acl add bob --operation read {resource}"), "");
    }
    let member = join();
    wait_for("both records", TIMEOUT, || {
        (values(&events(&member.stdout()), Kind::Finished).len() == 2).then_some(())
    });
    assert!(has_throttled(&mut cluster, "consumer_byte_rate"));
}

#[test]
fn connections_above_the_quota_of_their_address_are_closed() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, "quota.window.num=2\n");
    cluster.wait_ready();
    set_quota(&cluster, "--ip 127.0.0.1 connection_creation_rate=1");
    let port = cluster.node(1).port();
    assert!((0..100).any(|_| api_versions(port).is_err()));
    assert!(has_throttled(&mut cluster, CONNECTIONS));
    wait_for("a served connection", TIMEOUT, || api_versions(port).ok());
}

#[test]
fn connections_above_the_rate_of_the_broker_or_listener_wait() {
    for prefix in ["", "listener.name.plaintext."] {
        let extra = format!("quota.window.num=2\n{prefix}max.connection.creation.rate=2\n");
        let mut cluster = Cluster::start_with(1, &Backend::Raftrs, &extra);
        cluster.wait_ready();
        wait_for("a pause", TIMEOUT, || {
            assert!((0..3).all(|_| api_versions(cluster.node(1).port()).is_ok()));
            has_throttled(&mut cluster, CONNECTIONS).then_some(())
        });
    }
}
