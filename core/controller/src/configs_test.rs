use quorate_consensus::ids::NodeId;
use quorate_metadata::{
    configs::{
        Configs,
        resource_type::{BROKER, CLIENT_METRICS, GROUP, TOPIC},
    },
    testing::*,
};
use quorate_protocol::errors::ErrorCode;

use super::*;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn plan(resource_type: i8, name: &str, changes: &[(&str, i8, Option<&str>)]) -> ConfigPlan {
    let changes = changes.iter();
    let changes =
        changes.map(|(key, operation, value)| ((*key).to_owned(), *operation, value.map(str::to_owned)));
    ConfigPlan {
        resource_type,
        resource_name: name.to_owned(),
        changes: changes.collect(),
        deletes_others: false,
    }
}

/// Applies the plans, and returns the error code of each.
fn alter(metadata: &mut TestMetadata, file: &Configs, plans: &[ConfigPlan]) -> Vec<ErrorCode> {
    let image = metadata.image.clone();
    let planned: Vec<_> =
        plan_configs(ConfigPlanner { image: &image, node: NodeId(1), file }, plans).collect();
    let codes = planned.into_iter().map(|planned| match planned {
        Ok(command) => {
            metadata.accept(command);
            ErrorCode::NONE
        }
        Err(error) => error.code,
    });
    codes.collect()
}

fn metadata() -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("a", &[&[1]], &[]);
    metadata
}

#[test]
fn a_change_to_synced_needs_a_completed_upgrade() {
    let (older, latest) = (TestMetadata::of_initial_version(1, &[]), TestMetadata::with_brokers(1, &[]));
    for (mut metadata, is_upgraded) in [(older, false), (latest, true)] {
        metadata.create("a", &[&[1]], &[]);
        let mut is_accepted = |(resource_type, name), key, value| {
            let plans = [plan(resource_type, name, &[(key, SET, Some(value))])];
            alter(&mut metadata, &Configs::new(), &plans) == [ErrorCode::NONE]
        };
        assert!(is_accepted((BROKER, ""), "quorate.durability", "replicated"));
        assert_eq!(is_accepted((TOPIC, "a"), "flush.messages", "1"), is_upgraded);
        assert_eq!(is_accepted((BROKER, ""), "quorate.durability", "synced"), is_upgraded);
    }
}

#[test]
fn compaction_is_not_appended_to_the_policy_of_a_tiered_topic() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    metadata.create("a", &[&[1]], &[("remote.storage.enable", "true")]);
    for (policy, code) in [("compact", ErrorCode::INVALID_CONFIG), ("delete", ErrorCode::NONE)] {
        let plans = [plan(TOPIC, "a", &[("cleanup.policy", APPEND, Some(policy))])];
        assert_eq!(alter(&mut metadata, &Configs::new(), &plans), [code], "{policy}");
    }
}

#[test]
fn a_flush_interval_and_replicated_durability_exclude_each_other() {
    let mut metadata = metadata();
    for (resource_type, name, key, value, code) in [
        (BROKER, "", "quorate.durability", "synced", ErrorCode::NONE),
        (TOPIC, "a", "flush.ms", "5", ErrorCode::NONE),
        (TOPIC, "a", "flush.messages", "9223372036854775807", ErrorCode::INVALID_CONFIG),
        (BROKER, "", "quorate.durability", "replicated", ErrorCode::INVALID_CONFIG),
        (TOPIC, "a", "flush.messages", "1", ErrorCode::NONE),
        (BROKER, "", "quorate.durability", "replicated", ErrorCode::NONE),
        (BROKER, "", "log.flush.interval.ms", "5", ErrorCode::INVALID_CONFIG),
        (BROKER, "1", "log.flush.interval.messages", "5", ErrorCode::INVALID_CONFIG),
    ] {
        let plans = [plan(resource_type, name, &[(key, SET, Some(value))])];
        assert_eq!(alter(&mut metadata, &Configs::new(), &plans), [code], "{key}={value}");
    }
}

#[test]
fn invalid_changes_get_kafkas_error_codes() {
    let mut metadata = metadata();
    let mut change = |resource_type, name: &str, key: &str, operation, value: Option<&str>| {
        alter(&mut metadata, &Configs::new(), &[plan(resource_type, name, &[(key, operation, value)])])[0]
    };
    for (resource_type, name, key, operation, value, code) in [
        (TOPIC, "a", "retention.ms", SET, Some("5"), ErrorCode::NONE),
        (TOPIC, "b", "retention.ms", SET, Some("5"), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (TOPIC, "", "retention.ms", SET, Some("5"), ErrorCode::INVALID_REQUEST),
        (TOPIC, "a", "retention.ms", SET, None, ErrorCode::INVALID_REQUEST),
        (TOPIC, "a", "retention.ms", DELETE, None, ErrorCode::NONE),
        (TOPIC, "a", "retention.ms", APPEND, Some("5"), ErrorCode::INVALID_CONFIG),
        (TOPIC, "a", "retention.ms", 9, Some("5"), ErrorCode::INVALID_REQUEST),
        (TOPIC, "a", "cleanup.policy", APPEND, Some("compacted"), ErrorCode::INVALID_CONFIG),
        (TOPIC, "a", "cleanup.policy", SUBTRACT, Some("compacted"), ErrorCode::NONE),
        (TOPIC, "a", "leader.replication.throttled.replicas", APPEND, Some("*"), ErrorCode::NONE),
        (TOPIC, "a", "leader.replication.throttled.replicas", APPEND, Some("0:1"), ErrorCode::INVALID_CONFIG),
        (TOPIC, "a", "leader.replication.throttled.replicas", DELETE, None, ErrorCode::NONE),
        (TOPIC, "a", "frobnicate", SET, Some("5"), ErrorCode::INVALID_CONFIG),
        (TOPIC, "a", "frobnicate", DELETE, None, ErrorCode::NONE),
        (TOPIC, "a", "remote.storage.enable", SET, Some("False"), ErrorCode::NONE),
        (TOPIC, "a", "remote.storage.enable", SET, Some("true"), ErrorCode::INVALID_CONFIG),
        (BROKER, "", "log.retention.ms", SET, Some("5"), ErrorCode::NONE),
        (BROKER, "1", "message.max.bytes", SET, Some("5"), ErrorCode::NONE),
        (BROKER, "1", "num.io.threads", SET, Some("5"), ErrorCode::NONE),
        (BROKER, "1", "min.insync.replicas", SET, Some("5"), ErrorCode::INVALID_CONFIG),
        (BROKER, "1", "node.id", SET, Some("5"), ErrorCode::INVALID_REQUEST),
        (BROKER, "1", "node.id", DELETE, None, ErrorCode::NONE),
        (BROKER, "", "log.retention.ms", SET, Some("0"), ErrorCode::INVALID_CONFIG),
        (BROKER, "1", "log.retention.ms", SET, Some(" 00"), ErrorCode::INVALID_CONFIG),
        (BROKER, "1", "log.retention.ms", SET, Some("-1"), ErrorCode::NONE),
        (TOPIC, "a", "retention.ms", SET, Some("0"), ErrorCode::NONE),
        (BROKER, "", "max.connections", SET, Some("0"), ErrorCode::INVALID_CONFIG),
        (BROKER, "", "log.cleaner.threads", SET, Some("0"), ErrorCode::INVALID_CONFIG),
        (BROKER, "", "max.connection.creation.rate", SET, Some("0"), ErrorCode::INVALID_CONFIG),
        (BROKER, "9", "log.retention.ms", SET, Some("5"), ErrorCode::INVALID_REQUEST),
        (BROKER, "", "cordoned.log.dirs", SET, Some(""), ErrorCode::INVALID_REQUEST),
        (3, "", "log.retention.ms", SET, Some("5"), ErrorCode::INVALID_REQUEST),
        (GROUP, "g", "consumer.session.timeout.ms", SET, Some("50000"), ErrorCode::NONE),
        (GROUP, "g", "consumer.session.timeout.ms", SET, Some("44999"), ErrorCode::INVALID_CONFIG),
        (GROUP, "g", "consumer.session.timeout.ms", SET, Some("x"), ErrorCode::INVALID_CONFIG),
        (GROUP, "g", "consumer.session.timeout.ms", DELETE, None, ErrorCode::NONE),
        (GROUP, "g", "group.consumer.session.timeout.ms", SET, Some("50000"), ErrorCode::INVALID_CONFIG),
        (GROUP, "g", "share.isolation.level", SET, Some("read_committed"), ErrorCode::NONE),
        (GROUP, "g", "streams.rack.aware.assignment.tags", APPEND, Some("a"), ErrorCode::INVALID_CONFIG),
        (GROUP, "", "consumer.session.timeout.ms", SET, Some("50000"), ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(
            change(resource_type, name, key, operation, value),
            code,
            "{name} {key} {operation} {value:?}"
        );
    }
}

/// Brokers would keep their previous limits, and ignore later changes too.
#[test]
fn invalid_connection_limits_are_rejected() {
    const MOST: &str = "max.connections.per.ip";
    const OVERRIDES: &str = "max.connections.per.ip.overrides";
    let mut metadata = metadata();
    for (name, changes, code) in [
        ("", &[(OVERRIDES, SET, Some("x"))][..], ErrorCode::INVALID_CONFIG),
        ("1", &[(MOST, SET, Some("0"))], ErrorCode::INVALID_CONFIG),
        ("1", &[(MOST, SET, Some("0")), (OVERRIDES, SET, Some("10.0.0.1:5"))], ErrorCode::NONE),
        ("1", &[(OVERRIDES, DELETE, None)], ErrorCode::INVALID_CONFIG),
        ("", &[(OVERRIDES, SET, Some("10.0.0.2:5"))], ErrorCode::NONE),
        ("1", &[(OVERRIDES, DELETE, None)], ErrorCode::NONE),
        ("1", &[(MOST, DELETE, None)], ErrorCode::NONE),
        ("", &[(OVERRIDES, DELETE, None)], ErrorCode::NONE),
    ] {
        let altered = alter(&mut metadata, &Configs::new(), &[plan(BROKER, name, changes)]);
        assert_eq!(altered, [code], "{name} {changes:?}");
    }
}

#[test]
fn group_configs_are_limited_by_broker_configs() {
    const MIN: &str = "group.consumer.min.session.timeout.ms";
    let mut metadata = metadata();
    let file = Configs::from([(MIN.to_owned(), "10000".to_owned())]);
    let session = |value| plan(GROUP, "g", &[("consumer.session.timeout.ms", SET, Some(value))]);
    assert_eq!(alter(&mut metadata, &file, &[session("9999")]), [ErrorCode::INVALID_CONFIG]);
    assert_eq!(alter(&mut metadata, &file, &[session("10000")]), [ErrorCode::NONE]);
    let heartbeat = plan(GROUP, "g", &[("consumer.heartbeat.interval.ms", SET, Some("10000"))]);
    assert_eq!(
        alter(&mut metadata, &file, &[heartbeat]),
        [ErrorCode::INVALID_CONFIG],
        "not below the session"
    );
    assert_eq!(metadata.image.group_configs["g"]["consumer.session.timeout.ms"], "10000");
}

#[test]
fn group_configs_need_the_metadata_version() {
    let mut metadata = TestMetadata::of_initial_version(1, &[]);
    let plans = [plan(GROUP, "g", &[("consumer.session.timeout.ms", SET, Some("50000"))])];
    assert_eq!(alter(&mut metadata, &Configs::new(), &plans), [ErrorCode::INVALID_CONFIG]);
}

#[test]
fn subscriptions_to_client_metrics_are_checked_with_kafkas_errors() {
    let mut metadata = metadata();
    for (key, operation, value, code) in [
        ("interval.ms", SET, "100", ErrorCode::NONE),
        ("interval.ms", SET, "99", ErrorCode::INVALID_REQUEST),
        ("interval.ms", SET, "x", ErrorCode::INVALID_CONFIG),
        ("interval", SET, "100", ErrorCode::INVALID_REQUEST),
        ("match", SET, "client_id=a.*,client_source_port=1", ErrorCode::NONE),
        ("match", SET, "client_id=(", ErrorCode::INVALID_CONFIG),
        ("match", SET, "client=a", ErrorCode::INVALID_CONFIG),
        ("metrics", SET, "a,,b", ErrorCode::INVALID_CONFIG),
        ("match", APPEND, "client_id=a", ErrorCode::INVALID_CONFIG),
        ("match", DELETE, "", ErrorCode::NONE),
        ("interval.ms", DELETE, "", ErrorCode::NONE),
    ] {
        let plans = [plan(CLIENT_METRICS, "s", &[(key, operation, Some(value))])];
        assert_eq!(alter(&mut metadata, &Configs::new(), &plans), [code], "{key}={value}");
    }
    assert!(metadata.image.client_metrics_configs.is_empty());
}

#[test]
fn duplicate_resources_and_keys_are_rejected_as_a_whole() {
    let mut metadata = metadata();
    metadata.create("b", &[&[1]], &[]);
    let set = |name, key| plan(TOPIC, name, &[(key, SET, Some("5"))]);
    let plans = [set("a", "retention.ms"), set("a", "retention.bytes"), set("b", "retention.ms")];
    let codes = alter(&mut metadata, &Configs::new(), &plans);
    assert_eq!(codes, [ErrorCode::INVALID_REQUEST, ErrorCode::INVALID_REQUEST, ErrorCode::NONE]);
    let twice = plan(TOPIC, "a", &[("retention.ms", SET, Some("5")), ("retention.ms", DELETE, None)]);
    assert_eq!(alter(&mut metadata, &Configs::new(), &[twice]), [ErrorCode::INVALID_REQUEST]);
    assert!(metadata.image.topic("a").unwrap().configs.is_empty());
}

#[test]
fn append_and_subtract_start_from_the_effective_value() {
    let file = Configs::from([("log.cleanup.policy".to_owned(), "compact".to_owned())]);
    for (file, operation, item, expected) in [
        (&Configs::new(), APPEND, "compact", "delete,compact"),
        (&Configs::new(), APPEND, "delete", "delete"),
        (&Configs::new(), SUBTRACT, "delete", ""),
        (&Configs::new(), SUBTRACT, "compact", "delete"),
        (&file, APPEND, "delete", "compact,delete"),
    ] {
        let mut metadata = metadata();
        let topic = plan(TOPIC, "a", &[("cleanup.policy", operation, Some(item))]);
        let cluster = plan(BROKER, "", &[("log.cleanup.policy", operation, Some(item))]);
        let broker = plan(BROKER, "1", &[("log.cleanup.policy", operation, Some(item))]);
        assert_eq!(alter(&mut metadata, file, &[topic, cluster, broker]), [ErrorCode::NONE; 3]);
        assert_eq!(metadata.image.topic("a").unwrap().configs["cleanup.policy"], expected);
        assert_eq!(metadata.image.cluster_configs["log.cleanup.policy"], expected);
        assert_eq!(metadata.image.broker_configs[&NodeId(1)]["log.cleanup.policy"], expected);
    }
}

/// Both requests are checked against the same image, and both changes are kept.
#[test]
fn concurrent_appends_to_an_unset_list_are_both_kept() {
    let mut metadata = TestMetadata::with_brokers(1, &[("log.cleanup.policy", "")]);
    metadata.create("a", &[&[1]], &[]);
    let (image, file) = (metadata.image.clone(), Configs::new());
    let state = ConfigPlanner { image: &image, node: NodeId(1), file: &file };
    for item in ["delete", "compact"] {
        let planned: Vec<_> =
            plan_configs(state, &[plan(TOPIC, "a", &[("cleanup.policy", APPEND, Some(item))])]).collect();
        metadata.accept(planned.into_iter().next().unwrap().unwrap());
    }
    assert_eq!(metadata.image.topic("a").unwrap().configs["cleanup.policy"], "delete,compact");
}

#[test]
fn alter_configs_replaces_all_configs_of_a_resource() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    metadata.create("a", &[&[1]], &[]);
    let file = Configs::default();
    let first = plan(TOPIC, "a", &[("retention.ms", SET, Some("5")), ("segment.ms", SET, Some("6"))]);
    assert_eq!(alter(&mut metadata, &file, &[first]), [ErrorCode::NONE]);
    let second = plan(TOPIC, "a", &[("segment.ms", SET, Some("7"))]);
    let second = ConfigPlan { deletes_others: true, ..second };
    assert_eq!(alter(&mut metadata, &file, &[second]), [ErrorCode::NONE]);
    let configs = &metadata.image.topic("a").unwrap().configs;
    assert_eq!(
        configs.iter().map(|(name, value)| (&**name, &**value)).collect::<Vec<_>>(),
        [("segment.ms", "7")]
    );
}

#[test]
fn alter_configs_does_not_end_the_pause_of_the_cleanup() {
    let (mut metadata, file) = (TestMetadata::with_brokers(1, &[]), Configs::default());
    for change in [("quorate.log.cleanup.paused", SET, Some("true")), ("log.cleaner.threads", SET, Some("2"))]
    {
        let plan = ConfigPlan { deletes_others: true, ..plan(BROKER, "", &[change]) };
        assert_eq!(alter(&mut metadata, &file, &[plan]), [ErrorCode::NONE]);
    }
    assert!(quorate_metadata::settings::is_cleanup_paused(&metadata.image));
}

#[test]
fn changes_are_checked_together_with_the_existing_configs() {
    let mut metadata = metadata();
    let mut change = |plan| alter(&mut metadata, &Configs::new(), &[plan])[0];
    assert_eq!(change(plan(TOPIC, "a", &[("min.compaction.lag.ms", SET, Some("5000"))])), ErrorCode::NONE);
    assert_eq!(change(plan(BROKER, "", &[("min.insync.replicas", SET, Some("2"))])), ErrorCode::NONE);
    for invalid in [
        plan(TOPIC, "a", &[("max.compaction.lag.ms", SET, Some("1000"))]),
        plan(BROKER, "", &[("min.insync.replicas", DELETE, None)]),
        ConfigPlan { deletes_others: true, ..plan(BROKER, "", &[]) },
    ] {
        assert_eq!(change(invalid), ErrorCode::INVALID_CONFIG);
    }
}
