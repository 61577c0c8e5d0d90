//! `--json`: the values of each command, and their fields in `docs/json.md`.

use std::{collections::BTreeSet, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, Output, quorate, wait_for},
    migration::{Side, configs, define_source, prepare_target, start},
};
use serde_json::{Value, json};

use crate::recovery::runbook;

const PAGE: &str = include_str!("../../../docs/json.md");
/// A line break, an escape sequence, its C1 form, and a character that reverses the line.
const ODD_NAME: &str = "g\n\u{1b}[2J\u{9b}\u{202e}\"ä";

/// Returns the object that a command has printed. Each of its fields must be in a section of the page that names `command`.
#[track_caller]
pub(crate) fn documented(output: &Output, command: &str) -> Value {
    let line = output.stdout.strip_suffix('\n').unwrap_or_else(|| panic!("{command}: {output:?}"));
    assert!(!line.contains(|c: char| c.is_control() || c == '\u{202e}'), "{command}: {output:?}");
    let value: Value = serde_json::from_str(line).unwrap_or_else(|_| panic!("{command}: {output:?}"));
    assert_eq!(value.get("error").is_none(), output.ok, "{command}: {output:?}");
    let names_command = |text: &&str| ['`', ' '].iter().any(|end| text.contains(&format!("`{command}{end}")));
    let section = String::from_iter(PAGE.split("\n## ").skip(1).filter(names_command));
    let mut names = BTreeSet::new();
    collect_fields(&value, &mut names);
    names.retain(|name| *name != "error" && !section.contains(&format!("`{name}`")));
    assert!(names.is_empty(), "docs/json.md lacks {names:?} for {command}");
    value
}

fn collect_fields<'a>(value: &'a Value, names: &mut BTreeSet<&'a str>) {
    value.as_array().into_iter().flatten().for_each(|item| collect_fields(item, names));
    for (name, field) in value.as_object().into_iter().flatten() {
        names.insert(name);
        // It has the fields of `mirror status`, which are on another page.
        if name != "mirror" {
            collect_fields(field, names);
        }
    }
}

/// Returns whether `value` has the fields of `part`, also in its lists, which must have the same length.
fn has(value: &Value, part: &Value) -> bool {
    match (value, part) {
        (Value::Object(fields), Value::Object(part)) => {
            part.iter().all(|(name, part)| fields.get(name).is_some_and(|field| has(field, part)))
        }
        (Value::Array(items), Value::Array(part)) => {
            items.len() == part.len() && items.iter().zip(part).all(|(item, part)| has(item, part))
        }
        _ => value == part,
    }
}

/// Runs a command line with `--json`, and compares some of its fields. It must fail if `expected` has `error`: a part of the
/// message.
#[track_caller]
fn assert_json(run: impl Fn(&[&str]) -> Output, line: &str, mut expected: Value) -> Value {
    let words = Vec::from_iter(line.split(' ').chain(["--json"]));
    let is_nested = !["doctor", "health", "migrate", "rebalance", "secure"].contains(&words[0]);
    let value = documented(&run(&words), &words[..=usize::from(is_nested)].join(" "));
    let error = expected.as_object_mut().and_then(|fields| fields.remove("error"));
    let is_expected = match (error.as_ref().and_then(Value::as_str), value["error"].as_str()) {
        (Some(part), Some(error)) => error.contains(part),
        (part, error) => part == error,
    };
    assert!(
        is_expected && has(&value, &expected),
        "{line} printed {value}\nexpected {expected}, error {error:?}"
    );
    value
}

/// As [`assert_json`], for a client command on a cluster.
#[track_caller]
pub(crate) fn assert_fields(cluster: &Cluster, line: &str, expected: Value) -> Value {
    assert_json(|words| cluster.quorate(words, ""), line, expected)
}

#[track_caller]
pub(crate) fn assert_local_fields(line: &str, expected: Value) -> Value {
    assert_json(|words| quorate(words, ""), line, expected)
}

/// As [`assert_fields`], for a command below `quorate consensus` on a stopped node, whose file is `server.properties`.
#[track_caller]
pub(crate) fn assert_stopped_fields(cluster: &Cluster, id: u32, line: &str, expected: Value) -> Value {
    assert_json(
        |words| runbook::consensus(cluster, id, &words[1..].join(" "), ""),
        &format!("consensus {line}"),
        expected,
    )
}

#[test]
fn the_commands_of_a_node_print_their_results_as_documented() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, &configs(1));
    cluster.wait_ready();
    topics(&cluster);
    groups(&cluster);
    security(&cluster);
    brokers(&cluster);
    consensus(&mut cluster);
}

fn topics(cluster: &Cluster) {
    assert_fields(cluster, "topic list", json!({ "topics": [] }));
    let created = json!({ "topic": "orders", "partition_count": 1, "replication_factor": 1 });
    assert_fields(cluster, "topic create orders --partitions 1", created);
    assert_fields(cluster, "topic create orders", json!({ "error": "already exists" }));
    let altered = json!({ "set_configs": ["retention.ms"], "deleted_configs": [], "partition_count": 2 });
    assert_fields(cluster, "topic alter orders --config retention.ms=-1 --partitions 2", altered);
    let partly = json!({ "deleted_configs": ["segment.ms"], "partition_count": null, "error": "increase" });
    assert_fields(cluster, "topic alter orders --delete-config segment.ms --partitions 1", partly);
    let listed = assert_fields(cluster, "topic configs orders", json!({ "topic": "orders" }));
    assert!(has(&listed["configs"][0], &json!({ "key": "retention.ms", "value": "-1", "source": "topic" })));
    let partition =
        |index| json!({ "partition": index, "leader": 1, "isr": [1], "adding_replicas": [], "tiers": null });
    let topic =
        json!({ "topic": "orders", "replication_factor": 1, "partitions": [partition(0), partition(1)] });
    let described = assert_fields(cluster, "topic describe orders", json!({ "topics": [topic] }));
    let id = &described["topics"][0]["topic_id"];
    assert_fields(
        cluster,
        "topic list",
        json!({ "topics": [{ "topic_id": id, "internal": false, "partition_count": 2 }] }),
    );
    assert_fields(cluster, "topic adopt --dry-run", json!({ "dry_run": true, "topics": [] }));
    assert_fields(cluster, "topic create other", json!({}));
    assert_fields(cluster, "topic delete other", json!({ "topic": "other", "restorable": false }));
    assert_fields(
        cluster,
        "transaction describe --topic orders",
        json!({ "topic": "orders", "transactions": [] }),
    );
    assert_eq!(cluster.quorate(&["topic", "list", "--json"], "").stderr, "");
}

fn groups(cluster: &Cluster) {
    assert!(cluster.quorate(&["produce", "orders", "--partition", "0"], "a\nb\nc\n").ok);
    let reset = format!("group reset-offsets {ODD_NAME} --topic orders:0 --to-offset 1");
    let partitions =
        json!([{ "topic": "orders", "partition": 0, "committed_offset": null, "new_offset": 1 }]);
    assert_fields(cluster, &reset, json!({ "dry_run": true, "partitions": partitions }));
    assert_fields(cluster, "group list", json!({ "groups": [], "complete": true }));
    assert_fields(cluster, &(reset + " --execute"), json!({ "dry_run": false, "partitions": partitions }));
    assert_fields(cluster, "group list", json!({ "groups": [{ "group": ODD_NAME, "state": "Empty" }] }));
    let partitions = json!([
        { "partition": 0, "committed_offset": 1, "end_offset": 3, "lag": 2, "status": "ok" },
        { "partition": 1, "committed_offset": null, "end_offset": 0, "lag": null },
    ]);
    let group =
        json!({ "group": ODD_NAME, "coordinator": 1, "lag": 2, "members": [], "partitions": partitions });
    let failures = json!([{ "group": "none" }]);
    let described = json!({ "groups": [group], "failures": failures, "error": "none" });
    assert_fields(cluster, &format!("group describe none {ODD_NAME}"), described);
    let deleted = json!({ "deleted_groups": [ODD_NAME], "failures": failures, "error": "none" });
    assert_fields(cluster, &format!("group delete none {ODD_NAME}"), deleted);
}

fn security(cluster: &Cluster) {
    let mechanisms = json!(["SCRAM-SHA-256"]);
    let line = "user create zoe --generate --mechanism SCRAM-SHA-256";
    let created =
        assert_fields(cluster, line, json!({ "user": "zoe", "mechanisms": mechanisms, "client_file": null }));
    assert!(created["password"].as_str().is_some_and(|password| password.len() >= 16), "{created}");
    let typed = cluster.quorate(&["user", "password", "zoe", "--json"], "typed-secret-of-zoe");
    assert!(has(&documented(&typed, "user password"), &json!({ "user": "zoe", "password": null })));
    assert!(!format!("{typed:?}").contains("typed-secret"), "{typed:?}");
    let users = assert_fields(cluster, "user list", json!({}));
    assert!(
        users["users"]
            .as_array()
            .expect("a list")
            .contains(&json!({ "user": "zoe", "mechanisms": mechanisms }))
    );

    let acls = json!([{ "principal": "User:zoe", "permission": "Allow", "operation": "Read", "resource_name": "orders" }]);
    assert_fields(cluster, "acl add zoe --operation Read --topic orders", json!({ "acls": acls }));
    assert_fields(cluster, "acl list zoe", json!({ "acls": acls }));
    assert_fields(
        cluster,
        "acl why zoe Read orders",
        json!({ "allowed": true, "decisions": [{ "brokers": [1], "remedy": null }] }),
    );
    assert_fields(cluster, "acl why zoe Write orders", json!({ "allowed": false, "acls": acls }));
    assert_fields(cluster, "user delete zoe", json!({ "user": "zoe", "remaining_acl_count": 1 }));
    let removed = json!({ "acls": acls, "missing_acls": [{ "resource_name": "other" }] });
    assert_fields(cluster, "acl remove zoe --operation Read --topic orders --topic other", removed);

    let quota = |key, value| json!({ "user": null, "default_user": true, "client_id": "c", "key": key, "value": value });
    let quotas = json!({ "quotas": [quota("producer_byte_rate", json!(1000)), quota("request_percentage", json!(12.5))] });
    let entity = "--default-user --client-id c";
    assert_fields(
        cluster,
        &format!("quota set {entity} producer_byte_rate=1000 request_percentage=12.5"),
        quotas.clone(),
    );
    assert_fields(cluster, "quota list", quotas.clone());
    assert_fields(cluster, &format!("quota delete {entity}"), quotas);
}

fn brokers(cluster: &Cluster) {
    let verdict = assert_fields(
        cluster,
        "broker can-stop 1",
        json!({ "can_stop": true, "nodes": [1], "endangers_quorum": true }),
    );
    let endangered =
        json!({ "topic": "orders", "partition": 1, "isr": [1], "min_isr": 1, "replication_factor": 1 });
    assert!(verdict["endangered_partitions"].as_array().expect("a list").contains(&endangered), "{verdict}");
    assert_fields(cluster, "broker can-stop 7", json!({ "can_stop": false, "error": "unknown node 7" }));
    assert_fields(cluster, "broker cordon 1", json!({ "cordoned_brokers": [1] }));
    assert_fields(cluster, "broker uncordon 1", json!({ "uncordoned_brokers": [1] }));
    let loads = json!([{ "broker": 1, "running": true, "cordoned": false }]);
    assert_fields(cluster, "rebalance --dry-run", json!({ "dry_run": true, "moves": [], "loads": loads }));
    assert_fields(
        cluster,
        "rebalance --cancel",
        json!({ "dry_run": false, "moves": [], "throttle_removed": false }),
    );
    assert_fields(cluster, "broker drain --keep 1", json!({ "brokers": [], "drained": true }));
    assert_fields(
        cluster,
        "broker drain --keep 2 --check",
        json!({ "brokers": [1], "drained": false, "error": "broker 1 has" }),
    );
    assert_fields(cluster, "broker unregister --keep 1", json!({ "unregistered_brokers": [] }));
    let features = assert_fields(cluster, "feature describe", json!({}));
    assert!(
        has(
            &features["features"][0],
            &json!({ "feature": "group.version", "supported": [{ "brokers": [1] }] })
        ),
        "{features}"
    );
    assert_fields(cluster, "feature upgrade --dry-run", json!({ "dry_run": true, "upgrades": [] }));

    let (side, address) = (Side::of(cluster), cluster.bootstrap());
    let file = side.files.as_ref().expect("a login").java.display();
    let healthy = json!({ "healthy": true, "controller": 1, "log_dirs": [{ "broker": 1 }], "under_replicated_partitions": [] });
    assert_local_fields(&format!("doctor {address} --command-config {file}"), healthy);
    let refused =
        assert_local_fields(&format!("doctor {address}"), json!({ "healthy": false, "error": "has failed" }));
    let last = refused["checks"].as_array().and_then(|checks| checks.last()).expect("a check");
    assert!(last["status"] == "failed" && last["remedy"].is_string(), "{refused}");
}

fn consensus(cluster: &mut Cluster) {
    let members = json!([{ "node": 1, "role": "leader" }]);
    assert_fields(
        cluster,
        "consensus status",
        json!({ "leader": 1, "members": members, "generation": 1, "switch": null }),
    );
    let planned = json!({ "dry_run": true, "voters": [1], "changes": [{ "action": "add", "node": 2, "endpoint": "127.0.0.1:2" }] });
    assert_fields(cluster, "consensus set-voters 1@127.0.0.1:1,2@127.0.0.1:2 --dry-run", planned);
    assert_fields(cluster, "consensus resume-cleanup", json!({ "paused": false, "effects": [] }));
    for output in ["-", "/dev/fd/1"] {
        assert_fields(cluster, &format!("consensus backup {output}"), json!({ "error": "name a file" }));
    }
    let backup = cluster.directory().join("backup").display().to_string();
    let taken = assert_fields(
        cluster,
        &format!("consensus backup {backup}"),
        json!({ "file": backup, "backup": { "generation": 1 } }),
    );
    assert_eq!(taken["size_bytes"], std::fs::metadata(&backup).expect("the backup").len());

    cluster.node(1).kill();
    let file = cluster.node(1).properties().display().to_string();
    let checked =
        assert_local_fields(&format!("server --check {file} --override num.partitions=7"), json!({}));
    let config = |key| {
        checked["configs"].as_array().into_iter().flatten().find(|config| config["key"] == key).expect(key)
    };
    assert!(has(
        config("num.partitions"),
        &json!({ "value": "7", "source": "command line", "sensitive": false })
    ));
    assert_local_fields(
        &format!("server --check {file} --override num.partitions=x"),
        json!({ "error": "num.partitions" }),
    );
    let kept = json!({ "node": 1, "log_dirs": [{}], "lacks_votes": false });
    assert_local_fields(&format!("log-dirs accept-loss {file}"), kept);
    let plan = json!({ "dry_run": true, "prepared": false, "backup": taken["backup"], "generation": 11, "voters": [1] });
    assert_local_fields(&format!("consensus restore {backup} {file} --dry-run"), plan);
    assert_local_fields(
        &format!("consensus restore {backup} {file} --yes"),
        json!({ "prepared": true, "lost_partitions": [] }),
    );
}

#[test]
fn the_commands_of_a_mirror_print_their_results_as_documented() {
    let [first, second] = [(); 2].map(|()| start(prepare_target(1, "")));
    let source = Side::of(&first);
    for topic in ["a", "b"] {
        source.quorate(&format!("topic create {topic} --partitions 1"));
        source.produce(topic, "x y z");
    }
    source.quorate("group reset-offsets g --topic a --to-offset 2 --execute");
    define_source(&second, &source);
    wait_for("the source", Duration::from_secs(60), || {
        second.quorate(&["mirror", "check", "source"], "").ok.then_some(())
    });

    let found =
        json!({ "broker_count": 1, "group_count": 1, "topics": [{ "topic": "a", "partition_count": 1 }] });
    assert_fields(
        &second,
        "mirror check source --topics a",
        json!({ "name": "source", "source": found, "mirror": null }),
    );
    let mirror = json!({ "topics": [{ "name": "a", "state": "mirroring" }, { "name": "b" }] });
    assert_fields(&second, "mirror create source", json!({ "mirror": mirror }));
    assert!(second.quorate(&["mirror", "status", "source", "--wait"], "").ok);
    let verified = json!({ "compared_topics": ["a", "b"], "offset_count": 6, "complete": true });
    assert_fields(&second, "mirror verify source", json!({ "verified": verified, "differences": [] }));
    assert_fields(&second, "mirror resync source", json!({ "dropped": [] }));
    assert_fields(
        &second,
        "mirror promote source --topics a",
        json!({ "end_offsets": [], "error": "not confirmed" }),
    );
    let moved = json!({
        "end_offsets": [{ "topic": "a", "partition": 0, "source_offset": 3, "offset": 3 }],
        "group_offsets": [{ "group": "g", "source_offset": 2, "offset": 2 }],
        "bootstrap_servers": [second.bootstrap()],
    });
    assert_fields(&second, "migrate source --topics a --yes", moved);
    assert_fields(
        &second,
        "mirror failover source --yes",
        json!({ "lags": [{ "topic": "b" }], "aborted_transactions": [] }),
    );
    assert_fields(
        &second,
        "mirror delete source --yes",
        json!({ "kept_topics": ["a", "b"], "deleted_topics": [], "mirror": null }),
    );
}

#[test]
fn the_files_of_a_secured_cluster_are_listed() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let dir = temporary.path().join("cluster").display().to_string();
    let expected = json!({ "issued_nodes": [{ "node": 1, "endpoint": "a.test:9092" }], "issued_users": [{ "user": "admin" }] });
    let output = quorate(&["secure", &dir, "--nodes", "a.test", "--json"], "");
    let secured = documented(&output, "secure");
    assert!(has(&secured, &expected), "{secured}");
    let [password, file] = [&secured["password"], &secured["issued_users"][0]["client_file"]]
        .map(|text| text.as_str().expect("text"));
    assert!(
        std::fs::read_to_string(file).expect(file).contains(password) && !output.stderr.contains(password)
    );
    assert_local_fields(
        &format!("certificate node {dir} b.test"),
        json!({ "issued_nodes": [{ "node": 2 }], "issued_users": [] }),
    );
    assert_local_fields(
        &format!("certificate user {dir} zoe"),
        json!({ "issued_users": [{ "user": "zoe" }] }),
    );
    let partly = json!({ "issued_nodes": [{ "node": 2 }], "error": "has no certificate" });
    assert_local_fields(&format!("certificate renew {dir} --node 2 --user none"), partly);
}
