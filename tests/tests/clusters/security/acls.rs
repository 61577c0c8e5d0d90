//! ACLs with real clients.

use std::time::Duration;

use quorate_tests::{backend::Backend, clients::Client, cluster::Cluster, command::run, security::Login};

fn acl(cluster: &Cluster, arguments: &str) {
    let arguments: Vec<&str> = ["acl"].into_iter().chain(arguments.split(' ')).collect();
    let output = cluster.quorate(&arguments, "");
    assert!(output.ok, "{output:?}");
}

/// Returns all that kcat prints.
fn kcat(cluster: &Cluster, user: &str, arguments: &str, input: &str) -> String {
    let mut command = cluster.client_as(&Login::plain(user), Client::Kcat);
    command.args(["-b", &cluster.bootstrap()]);
    let output = run(command.args(arguments.split(' ')), input, Duration::from_secs(60));
    output.stdout + &output.stderr
}

#[test]
fn producers_and_consumers_get_what_their_acls_allow_also_after_a_crash() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, "offsets.topic.replication.factor=1\n");
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 1);
    cluster.create_topic("payroll", 1, 1);
    acl(&cluster, "add alice --operation write --topic ord --prefixed");
    acl(&cluster, "add bob --consumer --topic orders --group billing");
    kcat(&cluster, "alice", "-P -t orders -X enable.idempotence=true", "first\n");
    let listed = kcat(&cluster, "alice", "-L", "");
    assert!(listed.contains("orders") && !listed.contains("payroll"), "{listed}");

    acl(&cluster, "add alice --operation write --topic orders --deny --host 127.0.0.0/8");
    cluster.node(1).kill();
    cluster.node(1).start();
    cluster.wait_ready();
    for (user, arguments, expected) in [
        ("alice", "-P -t orders", "Topic authorization failed"),
        ("alice", "-C -e -t orders", "Topic authorization failed"),
        ("bob", "-e -G other orders", "Group authorization failed"),
        ("bob", "-e -X auto.offset.reset=earliest -G billing orders", "first\n"),
    ] {
        let output = kcat(&cluster, user, arguments, "second\n");
        assert!(output.contains(expected) && !output.contains("second\n"), "{user} {arguments}: {output}");
    }
}
