//! Lists the metadata of a node that a recovery without it has lost, so that the operator can repeat those changes.

use std::collections::BTreeSet;

use quorate_core::metadata::{
    Image,
    configs::keys::QUORATE_LOG_CLEANUP_PAUSED,
    generation::Generation,
    image::{Configs, Topic},
};

use crate::config::secrets::is_secret;

/// Prints the differences from `current`, the image of the cluster, if `own` has entries that `generation` lacks.
pub(super) fn print(own: &Image, generation: &Generation, current: &Image) {
    let is_newer = generation.loss.as_ref().is_some_and(|loss| own.index > loss.origin);
    let differences = differences(own, current);
    if is_newer && !differences.is_empty() {
        outputln!("This node has newer metadata than the recovery had. Repeat the changes that you need:");
        differences.iter().for_each(|line| outputln!("  {line}"));
    }
}

fn differences(own: &Image, current: &Image) -> Vec<String> {
    let mut lines: Vec<_> = own.topics.values().flat_map(|topic| of_topic(topic, current)).collect();
    lines.extend(of_configs("all brokers", &own.cluster_configs, Some(&current.cluster_configs)));
    for (node, configs) in &own.broker_configs {
        let others = current.broker_configs.get(node).map(AsRef::as_ref);
        lines.extend(of_configs(&format!("broker {node}"), configs, others));
    }
    for (group, configs) in &own.group_configs {
        let others = current.group_configs.get(group).map(AsRef::as_ref);
        lines.extend(of_configs(&format!("group {}", group.escape_debug()), configs, others));
    }
    let (own, current) = (&own.security, &current.security);
    let security = [
        ("users", own.users != current.users),
        ("ACLs", own.acls != current.acls),
        ("quotas", own.quotas != current.quotas),
    ];
    lines.extend(
        security.iter().filter(|(_, differs)| *differs).map(|(name, _)| format!("the {name} differ")),
    );
    lines
}

fn of_topic(topic: &Topic, current: &Image) -> Vec<String> {
    let (subject, other) = (format!("topic {}", topic.name), current.topics.get(&topic.id));
    let (count, other_count) = (topic.partitions.len(), other.map_or(0, |other| other.partitions.len()));
    let partitions = (count > other_count)
        .then(|| format!("{subject}: {count} partition(s) here, {other_count} in the cluster"));
    partitions
        .into_iter()
        .chain(of_configs(&subject, &topic.configs, other.map(|other| &*other.configs)))
        .collect()
}

fn of_configs(subject: &str, own: &Configs, current: Option<&Configs>) -> Vec<String> {
    let keys: BTreeSet<&String> = own.keys().chain(current.into_iter().flat_map(Configs::keys)).collect();
    let lines = keys.into_iter().filter(|key| *key != QUORATE_LOG_CLEANUP_PAUSED.name).filter_map(|key| {
        let values = [own.get(key), current.and_then(|current| current.get(key))];
        let [here, there] = values.map(|value| match value {
            None => "not set".to_owned(),
            Some(_) if is_secret(key) => "set".to_owned(),
            Some(value) => value.escape_debug().to_string(),
        });
        (here != there)
            .then(|| format!("{subject}: {} is {here} here, {there} in the cluster", key.escape_debug()))
    });
    lines.collect()
}
