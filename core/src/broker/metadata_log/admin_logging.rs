//! The log lines for the changes of the metadata that clients have requested. Every node writes them when it applies the
//! entry, because the active controller may fail before it does.

use std::collections::BTreeSet;

use crate::{
    ids::{NodeId, TopicId},
    metadata::{
        ApplyResult, Command, CommandOutput, Image,
        balancer::STATE_NODE,
        command::{ConfigTarget, Election, Id, SetConfigs, uuid},
        configs::broker_keys,
        reassignment::TargetAssignment,
        security::QuotaEntity,
        switch,
        tiered::{TieredAction, ownership},
    },
};

/// Lists of throttled replicas are far longer.
const VALUE_CHARS_MAX: usize = 200;

/// Logs an entry that has changed the image `before` to `after`.
pub(super) fn log(before: &Image, after: &Image, entry: &[u8], result: &ApplyResult) {
    if let (Ok(command), ApplyResult::Applied(output)) = (Command::from_entry(entry), result) {
        for line in describe(before, after, &command, output) {
            tracing::info!(index = %after.index, "{line}");
        }
    }
}

fn describe(before: &Image, after: &Image, command: &Command, output: &CommandOutput) -> Vec<String> {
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
        (Command::SetConfigs(set), _) => return configs(after, set).into_iter().collect(),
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
        (Command::CreateAcls(_), CommandOutput::Acls(acls)) => {
            return acls.iter().map(|acl| format!("created ACL: {acl}")).collect();
        }
        (Command::DeleteAcls(_), CommandOutput::Acls(acls)) => {
            return acls.iter().map(|acl| format!("deleted ACL: {acl}")).collect();
        }
        (Command::AlterUsers(altered), _) => {
            return altered.changes.iter().map(ToString::to_string).collect();
        }
        (Command::CreateToken(token), _) => format!("created {token}"),
        (Command::AlterToken(altered), CommandOutput::Token(token)) if altered.removes => {
            format!("removed {token}")
        }
        (_, CommandOutput::Token(token)) => {
            format!("set the expiry timestamp of {token} to {}", token.expiry_ms)
        }
        (Command::AlterQuotas(altered), _) => quotas(after, &altered.entity()),
        (Command::AlterMirror(altered), _) => return altered.describe(before),
        (Command::AlterTiered(altered), _) => match &altered.action {
            Some(TieredAction::RestoreTopic(restored)) => {
                format!(
                    "restored topic {} with id {} from the bucket",
                    restored.name,
                    restored.prefix.key().0
                )
            }
            _ => return Vec::new(),
        },
        (Command::NoOp(_), _) => return Vec::new(),
        (other, _) => switch::describe_request(other).unwrap_or_else(|| format!("applied {other:?}")),
    };
    vec![line]
}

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

/// Describes the result, as a request to append to a list may have several steps.
fn configs(after: &Image, set: &SetConfigs) -> Option<String> {
    let (resource, configs) = match set
        .target
        .as_ref()
        .filter(|_| set.changes.iter().any(|change| change.name != ownership::TOKENS))?
    {
        ConfigTarget::Topic(id) => {
            let topic = after.topics.get(&TopicId((*id).into()))?;
            (format!("topic {}", topic.name), Some(&topic.configs))
        }
        // The controller logs these changes with their reasons.
        ConfigTarget::Broker(node) if *node == STATE_NODE.0 => return None,
        ConfigTarget::Broker(node) => (format!("broker {node}"), after.broker_configs.get(&NodeId(*node))),
        ConfigTarget::Cluster(_) => ("all brokers".to_owned(), Some(&after.cluster_configs)),
        ConfigTarget::Group(group) => (format!("group {group:?}"), after.group_configs.get(group.as_str())),
        ConfigTarget::ClientMetrics(name) => {
            (format!("metrics subscription {name:?}"), after.client_metrics_configs.get(name.as_str()))
        }
    };
    let keys: BTreeSet<&String> = set.changes.iter().map(|change| &change.name).collect();
    let change = |key: &String| match configs.and_then(|configs| configs.get(key)) {
        Some(value) => format!("set {}", assignment(key, value)),
        None => format!("deleted {key}"),
    };
    let changes: Vec<String> = keys.into_iter().map(change).collect();
    Some(format!("changed the configs of {resource}: {}", changes.join(", ")))
}

fn quotas(after: &Image, entity: &QuotaEntity) -> String {
    let Some(quotas) = after.security.quotas.get(entity) else {
        return format!("deleted the quotas of {entity}");
    };
    let values: Vec<String> = quotas.iter().map(|(key, value)| format!("{key}={value}")).collect();
    format!("changed the quotas of {entity} to {}", values.join(", "))
}

fn assignment(key: &str, value: &str) -> String {
    if broker_keys().any(|known| known.name == key && known.is_sensitive()) {
        return format!("{key}=[hidden]");
    }
    let shown: String = value.chars().take(VALUE_CHARS_MAX).collect();
    format!("{key}={shown:?}{}", if shown.len() < value.len() { "..." } else { "" })
}
