//! Compares the config keys with those of Apache Kafka.

use std::{collections::BTreeMap, path::Path, time::Duration};

use quorate_core::metadata::configs::{self, ConfigScope, Key};
use quorate_tests::{clients::java, cluster::run};

/// Values that are validated for every key.
const SAMPLES: [&str; 10] =
    ["true", "TRUE", "1", "20", "30000", "delete", "compact, delete", "*", "0:1", "x"];

/// Intended differences: key, attribute and reason.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    ("broker broker.heartbeat.interval.ms", "default", SOONER),
    ("broker broker.heartbeat.interval.ms", "values", TOO_SHORT),
    ("broker broker.id", "default", "node.id has no default either"),
    ("broker broker.session.timeout.ms", "default", SOONER),
    ("broker broker.session.timeout.ms", "values", TOO_SHORT),
    ("broker config.providers", "scope", "only the file's values are resolved"),
    ("broker controller.listener.names", "default", ONE_LINE),
    ("broker controller.quorum.election.timeout.ms", "default", SOONER),
    ("broker controller.quorum.election.timeout.ms", "values", TOO_SHORT),
    ("broker follower.fetch.last.tiered.offset.enable", "default", "a new replica copies only the tail"),
    ("broker group.consumer.assignment.interval.ms", "scope", "coordinators read it at the start"),
    ("broker group.consumer.assignors", "values", "a Java class cannot be an assignor"),
    ("broker group.coordinator.threads", "default", FROM_CORES),
    ("broker num.replica.fetchers", "default", FROM_CORES),
    ("broker listener.security.protocol.map", "default", "the same in another order"),
    ("broker listener.security.protocol.map", "scope", "listeners are bound at the start"),
    ("broker listeners", "default", ONE_LINE),
    ("broker listeners", "scope", "listeners are bound at the start"),
    ("broker max.decompressed.message.bytes", "values", UNPROTECTED),
    ("broker offsets.topic.segment.bytes", "values", "a topic cannot have smaller segments"),
    ("broker process.roles", "default", ONE_LINE),
    ("broker queued.max.request.bytes", "default", "memory is bounded by default"),
    ("broker replica.fetch.backoff.ms", "default", SOONER),
    ("broker replica.selector.class", "values", "a Java class cannot be a selector"),
    ("broker sasl.server.max.receive.size", "default", "it bounds the memory before a login"),
    ("broker socket.connection.setup.timeout.ms", "default", SOONER),
    ("broker socket.listen.backlog.size", "default", "many clients connect at once after a failure"),
    ("group streams.assignor.name", "values", "Kafka compares it with group.streams.assignors later"),
    ("topic compression.lz4.level", "values", NOT_IMPLEMENTED),
    ("topic flush.messages", "default", "quorate.durability determines it"),
    ("topic internal.segment.bytes", "values", NOT_IMPLEMENTED),
    ("topic max.decompressed.message.bytes", "values", UNPROTECTED),
    ("topic preallocate", "values", NOT_IMPLEMENTED),
];
const FROM_CORES: &str = "it depends on the cores";
const NOT_IMPLEMENTED: &str = "the value would have no effect";
const ONE_LINE: &str = "node.id alone configures a single node";
const SOONER: &str = "failures are detected sooner";
const TOO_SHORT: &str = "shorter than the latency of a network permits";
const UNPROTECTED: &str = "ignoring it would be unsafe";

/// Type, default, scope and accepted samples of a key.
type Attributes = BTreeMap<&'static str, String>;

fn kafka_keys() -> BTreeMap<String, Attributes> {
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/java/ConfigKeys.java");
    let printed = run(java(&program.to_string_lossy()).args(SAMPLES), "", Duration::from_secs(120));
    assert!(printed.ok, "{}", printed.stderr);
    let key = |line: &str| {
        let [resource, name, kind, default, scope, accepted] =
            line.split('\t').collect::<Vec<_>>().try_into().expect("six columns");
        let attributes = [("type", kind), ("default", default), ("scope", scope), ("values", accepted)];
        (
            format!("{resource} {name}"),
            attributes.map(|(attribute, text)| (attribute, text.to_owned())).into(),
        )
    };
    printed.stdout.lines().map(key).collect()
}

fn describe(resource: &str, key: &'static Key) -> (String, Attributes) {
    const TYPES: [&str; 10] =
        ["", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD"];
    let number = usize::try_from(key.kind.number()).unwrap_or_default();
    let scope = match key.scope {
        ConfigScope::Topic { .. } | ConfigScope::TopicOnly => "topic",
        ConfigScope::Group { .. } | ConfigScope::GroupOnly => "group",
        ConfigScope::ClientMetrics => "client-metrics",
        ConfigScope::ReadOnly => "read-only",
        ConfigScope::PerBroker => "per-broker",
        ConfigScope::ClusterWide | ConfigScope::ClusterOnly => "cluster-wide",
    };
    let accepted = SAMPLES.map(|sample| if key.read(sample).is_ok() { '1' } else { '0' });
    let attributes = [
        ("type", TYPES.get(number).map(ToString::to_string).unwrap_or_default()),
        ("default", key.default.unwrap_or("null").to_owned()),
        ("scope", scope.to_owned()),
        ("values", accepted.into_iter().collect()),
    ];
    (format!("{resource} {}", key.name), attributes.into())
}

#[test]
fn all_broker_topic_and_group_configs_of_kafka_have_the_same_type_default_scope_and_values() {
    let brokers = configs::broker_keys().map(|key| describe("broker", key));
    let topics = configs::topic_keys().map(|key| describe("topic", key));
    let groups = configs::group_keys().map(|key| describe("group", key));
    let ours: BTreeMap<String, Attributes> = brokers.chain(topics).chain(groups).collect();
    let mut differences = Vec::new();
    for (name, theirs) in kafka_keys() {
        let Some(ours) = ours.get(&name) else {
            differences.push((name, "key", "is missing".to_owned()));
            continue;
        };
        for (attribute, text) in &theirs {
            // Kafka validates many values later than its table does, so only values rejected here alone count.
            let is_rejected = |(ours, theirs)| (ours, theirs) == ('0', '1');
            let differs = match *attribute {
                "values" => ours[attribute].chars().zip(text.chars()).any(is_rejected),
                // Only a node's own file sets its security.
                "scope" if configs::security_keys().any(|key| name == format!("broker {}", key.name)) => {
                    ours[attribute] != "read-only"
                }
                _ => ours[attribute] != *text,
            };
            if differs {
                differences.push((
                    name.clone(),
                    attribute,
                    format!("{} where Kafka has {text}", ours[attribute]),
                ));
            }
        }
    }
    let is_listed =
        |name: &str, attribute: &str| DIFFERENCES.iter().any(|(n, w, _)| (*n, *w) == (name, attribute));
    let unlisted = differences.iter().filter(|(name, attribute, _)| !is_listed(name, attribute));
    let unlisted: Vec<String> =
        unlisted.map(|(name, attribute, text)| format!("{name}: {attribute} {text}")).collect();
    assert!(unlisted.is_empty(), "{}", unlisted.join("\n"));
    assert_eq!(differences.len(), DIFFERENCES.len(), "a listed difference no longer exists");
}
