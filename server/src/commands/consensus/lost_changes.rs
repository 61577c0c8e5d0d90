//! Lists the metadata of a node that a recovery without it has lost, so that the operator can repeat those changes.

use std::collections::BTreeSet;

use quorate_client::terminal::Printer;
use quorate_core::metadata::{
    Image,
    balancer::STATE_NODE,
    configs::keys::QUORATE_LOG_CLEANUP_PAUSED,
    generation::Generation,
    image::{Configs, Topic},
    tiered::ownership,
};
use serde_json::{Value, json};

use crate::config::secrets::is_secret;

/// Prints the differences from `current`, the image of the cluster, if `own` has entries that `generation` lacks.
pub(super) fn print(own: &Image, generation: &Generation, current: &Image, out: &mut Printer) {
    let is_newer = generation.loss.as_ref().is_some_and(|loss| own.index > loss.origin);
    let differences = differences(own, current);
    if is_newer && !differences.is_empty() {
        outputln!("This node has newer metadata than the recovery had. Repeat the changes that you need:");
        for Change { line, fields } in differences {
            outputln!("  {line}");
            out.push("lost_changes", fields);
        }
    }
}

/// A difference as text, and as an item of `--json`.
struct Change {
    line: String,
    fields: Value,
}

impl Change {
    /// `values` are that of this node and that of the cluster.
    fn new(
        line: String,
        kind: &str,
        subject: Option<Subject<'_>>,
        key: Option<&str>,
        values: [Value; 2],
    ) -> Self {
        let [own, current] = values;
        let fields = json!({
            "kind": kind,
            "resource_type": subject.map(|(kind, _)| kind),
            "resource_name": subject.and_then(|(_, name)| name),
            "key": key,
            "value": own,
            "cluster_value": current,
        });
        Self { line, fields }
    }
}

/// The type and the name of a resource. Only the cluster has no name.
type Subject<'a> = (&'a str, Option<&'a str>);

fn differences(own: &Image, current: &Image) -> Vec<Change> {
    let mut changes: Vec<_> = own.topics.values().flat_map(|topic| of_topic(topic, current)).collect();
    changes.extend(of_configs(("cluster", None), &own.cluster_configs, Some(&current.cluster_configs)));
    for (node, configs) in own.broker_configs.iter().filter(|(node, _)| **node != STATE_NODE) {
        let others = current.broker_configs.get(node).map(AsRef::as_ref);
        changes.extend(of_configs(("broker", Some(&node.to_string())), configs, others));
    }
    for (group, configs) in &own.group_configs {
        let others = current.group_configs.get(group).map(AsRef::as_ref);
        changes.extend(of_configs(("group", Some(&**group)), configs, others));
    }
    let (own, current) = (&own.security, &current.security);
    let security = [
        ("users", own.users != current.users),
        ("ACLs", own.acls != current.acls),
        ("quotas", own.quotas != current.quotas),
    ];
    changes.extend(security.iter().filter(|(_, differs)| *differs).map(|(name, _)| {
        Change::new(
            format!("the {name} differ"),
            &name.to_lowercase(),
            None,
            None,
            [Value::Null, Value::Null],
        )
    }));
    changes
}

fn of_topic(topic: &Topic, current: &Image) -> Vec<Change> {
    let (subject, other) = (("topic", Some(&*topic.name)), current.topics.get(&topic.id));
    let (count, other_count) = (topic.partitions.len(), other.map_or(0, |other| other.partitions.len()));
    let partitions = (count > other_count).then(|| {
        let line = format!("topic {}: {count} partition(s) here, {other_count} in the cluster", topic.name);
        Change::new(line, "partition_count", Some(subject), None, [count, other_count].map(Value::from))
    });
    partitions
        .into_iter()
        .chain(of_configs(subject, &topic.configs, other.map(|other| &*other.configs)))
        .collect()
}

fn of_configs(subject: Subject<'_>, own: &Configs, current: Option<&Configs>) -> Vec<Change> {
    let title = match subject {
        (kind, Some(name)) => format!("{kind} {}", name.escape_debug()),
        (_, None) => "all brokers".to_owned(),
    };
    let keys: BTreeSet<&String> = own.keys().chain(current.into_iter().flat_map(Configs::keys)).collect();
    let changes = keys
        .into_iter()
        .filter(|key| ![QUORATE_LOG_CLEANUP_PAUSED.name, ownership::TOKENS].contains(&key.as_str()))
        .filter_map(|key| {
            let values = [own.get(key), current.and_then(|current| current.get(key))];
            let [here, there] = values.map(|value| match value {
                None => "not set".to_owned(),
                Some(_) if is_secret(key) => "set".to_owned(),
                Some(value) => value.escape_debug().to_string(),
            });
            (here != there).then(|| {
                let line = format!("{title}: {} is {here} here, {there} in the cluster", key.escape_debug());
                let values = values.map(|value| json!(value.filter(|_| !is_secret(key))));
                Change::new(line, "config", Some(subject), Some(key), values)
            })
        });
    changes.collect()
}
