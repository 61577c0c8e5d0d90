//! The audit log of a node, and the lines and metrics that accompany it.

use std::fs;

use quorate_tests::{
    cluster::{Backend, Cluster, http_get},
    security::Login,
};
use serde_json::Value;

#[test]
fn logins_denials_and_changes_are_in_the_file_after_a_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    let mut cluster =
        Cluster::start_secured(1, &Backend::Raftrs, &format!("quorate.audit.log.file={}\n", path.display()));
    cluster.wait_ready();
    let (alice, create) = (Login::scram("alice"), ["topic", "create", "orders"]);
    let wrong = Login::Password { mechanism: "PLAIN", user: "bob".to_owned(), password: "guess".to_owned() };
    assert!(!cluster.quorate_as(&wrong, &create, "").ok);
    assert!(!cluster.quorate_as(&alice, &create, "").ok);

    let log = cluster.node(1).log_tail();
    let denial = log.lines().find(|line| line.contains("User:alice may not Create Topic")).expect(&log);
    let advice = denial.split('`').nth(1).expect(denial);
    assert!(cluster.quorate(&Vec::from_iter(advice.split(' ').skip(1)), "").ok, "{advice}");
    assert!(cluster.quorate_as(&alice, &create, "").ok);
    let (_, metrics) = http_get(cluster.node(1).http_port(), "/metrics").unwrap();
    assert!(metrics.contains("failed_authentication_total{listener=\"CLIENT\"} 1\n"), "{metrics}");
    assert_eq!(cluster.node(1).terminate(), Some(0));

    let text = fs::read_to_string(path).unwrap();
    let summary = |line| {
        let event: Value = serde_json::from_str(line).unwrap();
        let fields = [
            "/status",
            "/user/name",
            "/auth_protocol",
            "/actor/user/name",
            "/api/operation",
            "/resources/0/name",
        ];
        Vec::from_iter(fields.iter().filter_map(|field| event.pointer(field)?.as_str())).join(" ")
    };
    let mut events = text.lines().map(summary);
    for expected in [
        "Failure bob PLAIN",
        "Success alice SCRAM-SHA-512",
        "Failure alice CREATE_TOPICS orders",
        "Success admin CREATE_ACLS",
        "Success alice CREATE_TOPICS orders",
    ] {
        assert!(events.any(|event| event == expected), "{expected} is missing in\n{text}");
    }
}
