//! The log lines for the changes of the metadata that clients have requested.

use crate::{
    ids::TopicId,
    metadata::{
        Command, CommandOutput, Image,
        command::{ConfigChange, ConfigOperation, ConfigTarget, Election, Id, SetConfigs, uuid},
        configs::broker_key,
        reassignment::TargetAssignment,
    },
};

/// Lists of throttled replicas are far longer.
const VALUE_CHARS_MAX: usize = 200;

/// Describes an applied command. `before` names the topics.
pub(super) fn describe(before: &Image, command: &Command, output: &CommandOutput) -> Vec<String> {
    let line = match (command, output) {
        (Command::CreateTopic(created), _) => {
            let replicas = created.partitions.first().map_or(0, |first| first.replicas.len());
            let configs =
                created.configs.iter().map(|config| format!(", {}", assignment(&config.name, &config.value)));
            format!(
                "created topic {} with id {}: partitions {}, replication factor {replicas}{}",
                created.name,
                TopicId(uuid(created.topic)),
                created.partitions.len(),
                configs.collect::<String>()
            )
        }
        (Command::DeleteTopic(deleted), _) => {
            format!("deleted topic {} with id {}", name(before, deleted.topic), TopicId(uuid(deleted.topic)))
        }
        (Command::CreatePartitions(added), _) => {
            let count = i64::from(added.first) + i64::try_from(added.partitions.len()).unwrap_or(0);
            format!(
                "increased the partitions of topic {} from {} to {count}",
                name(before, added.topic),
                added.first
            )
        }
        (Command::SetConfigs(set), _) => return configs(before, set).into_iter().collect(),
        (Command::ReassignPartitions(requested), CommandOutput::Reassigned(results)) => {
            let accepted = requested.partitions.iter().zip(results).filter(|(_, result)| result.is_ok());
            return accepted.map(|(partition, _)| reassignment(before, partition)).collect();
        }
        (Command::ElectLeaders(requested), CommandOutput::Elected(results)) => {
            let kind = if requested.election == Election::Unclean as i32 { "unclean" } else { "preferred" };
            let elected = requested.partitions.iter().zip(results).filter(|(_, result)| result.is_ok());
            let lines = elected.map(|(key, _)| {
                format!("{}-{}: {kind} election on request", name(before, key.topic), key.partition)
            });
            return lines.collect();
        }
        (Command::UnregisterBroker(broker), _) => format!("unregistered broker {}", broker.node),
        (other, _) => format!("applied {other:?}"),
    };
    vec![line]
}

/// Returns the name of a topic, or its id if it is newer than the image.
fn name(image: &Image, id: Option<Id>) -> String {
    let id = TopicId(uuid(id));
    image.topics.get(&id).map_or_else(|| id.to_string(), |topic| topic.name.to_string())
}

fn reassignment(image: &Image, partition: &TargetAssignment) -> String {
    let name = format!("{}-{}", name(image, partition.topic), partition.partition);
    match &partition.target {
        Some(target) => format!("{name}: reassignment to the brokers {:?}", target.replicas),
        None => format!("{name}: reassignment cancelled"),
    }
}

fn configs(image: &Image, set: &SetConfigs) -> Option<String> {
    let resource = match set.target.as_ref().filter(|_| !set.changes.is_empty())? {
        ConfigTarget::Topic(id) => format!("topic {}", name(image, Some(*id))),
        ConfigTarget::Broker(node) => format!("broker {node}"),
        ConfigTarget::Cluster(_) => "all brokers".to_owned(),
        ConfigTarget::Group(group) => format!("group {group:?}"),
        ConfigTarget::ClientMetrics(subscription) => format!("metrics subscription {subscription:?}"),
    };
    let changes: Vec<String> = set.changes.iter().map(change).collect();
    Some(format!("changed the configs of {resource}: {}", changes.join(", ")))
}

fn change(change: &ConfigChange) -> String {
    let assignment = assignment(&change.name, &change.value);
    match ConfigOperation::try_from(change.operation) {
        Ok(ConfigOperation::Delete) => format!("delete {}", change.name),
        Ok(ConfigOperation::Append) => format!("append {assignment}"),
        Ok(ConfigOperation::Subtract) => format!("subtract {assignment}"),
        Ok(ConfigOperation::Set) | Err(_) => format!("set {assignment}"),
    }
}

fn assignment(key: &str, value: &str) -> String {
    if broker_key(key).is_ok_and(|key| key.is_sensitive()) {
        return format!("{key}=[hidden]");
    }
    let shown: String = value.chars().take(VALUE_CHARS_MAX).collect();
    format!("{key}={shown:?}{}", if shown.len() < value.len() { "..." } else { "" })
}
