//! `quorate topic`: creates, lists, describes, alters, deletes and adopts topics.

use quorate_metadata::{configs::keys::QUORATE_TIERED_TOPIC_DELETE_DELAY_MS, internal_topics::is_internal};
use quorate_protocol::errors::ErrorCode;
use serde_json::{Value, json};

use super::{
    args::{TopicAlterArgs, TopicCommand, TopicCreateArgs, TopicDeleteArgs, TopicDescribeArgs},
    partitions,
    reassign::of_topic,
    topic_tiers::Tiers,
};
use crate::{
    cluster::{ClusterClient, TopicDescription},
    reassign::adding_replicas,
    status::is_tiered,
    terminal::{
        json,
        plural::plural,
        table::{list, table},
    },
    topics,
};

/// Runs the command.
///
/// # Errors
/// The message for the user.
pub(crate) async fn run(command: &TopicCommand, cluster: ClusterClient) -> Result<(), String> {
    match command {
        TopicCommand::Create(args) => create(args, cluster).await,
        TopicCommand::List(_) => list_topics(cluster).await,
        TopicCommand::Delete(args) => delete(args, cluster).await,
        TopicCommand::Adopt(args) => super::adopt::run(args, cluster).await,
        TopicCommand::Restore(args) => super::restore_topic::run(args, cluster).await,
        TopicCommand::Describe(args) => describe(args, cluster).await,
        TopicCommand::Configs { topic, .. } => list_configs(topic, cluster).await,
        TopicCommand::Alter(args) => alter(args, cluster).await,
        TopicCommand::DeleteRecords(args) => partitions::delete_records::run(args, cluster).await,
        TopicCommand::Reassign(args) => Box::pin(of_topic::reassign(args, cluster)).await,
        TopicCommand::ElectLeaders(args) => partitions::elect_leaders::run(args, cluster).await,
    }
}

async fn list_topics(mut cluster: ClusterClient) -> Result<(), String> {
    let mut topics = cluster.retry(async |cluster| cluster.topics(None, false).await).await?;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    json::print(json!({ "topics": Vec::from_iter(topics.iter().map(summary_json)) }));
    topics.iter().for_each(|topic| textln!("{}", topic.name));
    Ok(())
}

async fn create(args: &TopicCreateArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let configs = parse_configs(&args.configs)?;
    let topic = topics::new_topic(&args.topic, args.partitions, args.replication_factor, &configs);
    let subject = format!("topic '{}'", args.topic);
    let created = topics::create(&mut cluster, topic).await?;
    let (partitions, replication) = created.unzip();
    json::print(
        json!({ "topic": args.topic, "partition_count": partitions, "replication_factor": replication }),
    );
    match created {
        Some((partitions, replication)) => {
            let partitions = plural(partitions, "partition");
            textln!("created {subject}: {partitions}, replication factor {replication}");
        }
        None => textln!("created {subject}"),
    }
    Ok(())
}

async fn delete(args: &TopicDeleteArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let (name, was_tiered) = (&args.topic, is_tiered(&mut cluster, &args.topic).await);
    topics::delete(&mut cluster, name).await?;
    json::print(json!({ "topic": name, "restorable": was_tiered }));
    textln!("deleted topic '{name}'");
    if was_tiered {
        outputln!(
            "its uploaded records stay in the bucket for {}, by default a day; to bring them back: quorate topic restore {name}{}",
            QUORATE_TIERED_TOPIC_DELETE_DELAY_MS.name,
            args.cluster.flags()
        );
    }
    Ok(())
}

/// Begins with the configs, because new partitions cannot be removed if those are rejected.
async fn alter(args: &TopicAlterArgs, mut cluster: ClusterClient) -> Result<(), String> {
    json::print(
        json!({ "topic": args.topic, "set_configs": [], "deleted_configs": [], "partition_count": null }),
    );
    if let Some(factor) = args.replication_factor {
        return Box::pin(of_topic::change_factor(args, factor, cluster)).await;
    }
    if args.changes_configs() {
        let set = parse_configs(&args.configs)?.into_iter().map(|(key, value)| (key, Some(value)));
        let changes = Vec::from_iter(set.chain(args.deleted_configs.iter().map(|key| (key.as_str(), None))));
        topics::alter_configs(&mut cluster, &args.topic, &changes).await?;
        let set = Vec::from_iter(changes.iter().filter_map(|(key, value)| value.and(Some(key))));
        json::print(json!({ "set_configs": set, "deleted_configs": args.deleted_configs }));
        textln!("altered {} of topic '{}'", plural(changes.len(), "config"), args.topic);
    }
    if let Some(total) = args.partitions {
        topics::add_partitions(&mut cluster, &args.topic, total).await?;
        json::print(json!({ "partition_count": total }));
        textln!("topic '{}' has {total} partitions", args.topic);
    }
    Ok(())
}

fn parse_configs(assignments: &[String]) -> Result<Vec<(&str, &str)>, String> {
    assignments
        .iter()
        .map(|one| topics::parse_config(one).map_err(|problem| format!("--config {problem}")))
        .collect()
}

async fn list_configs(topic: &str, mut cluster: ClusterClient) -> Result<(), String> {
    let configs = cluster.retry(async |cluster| topics::describe_configs(cluster, topic).await).await?;
    let items = configs.iter().map(|config| {
        json!({ "key": config.key, "value": config.value, "source": config.source(), "broker_key": config.broker_key })
    });
    json::print(json!({ "topic": topic, "configs": Vec::from_iter(items) }));
    let rows = configs.into_iter().map(|config| {
        let source = config.source().to_owned();
        [config.key, config.value, source, config.broker_key.unwrap_or_default()]
    });
    text!("{}", table(["KEY", "VALUE", "SOURCE", "BROKER KEY"], &Vec::from_iter(rows)));
    Ok(())
}

async fn describe(args: &TopicDescribeArgs, mut cluster: ClusterClient) -> Result<(), String> {
    const REASSIGNMENTS_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);
    let names = (!args.topics.is_empty()).then_some(args.topics.as_slice());
    let mut topics = cluster.retry(async |cluster| cluster.topics(names, false).await).await?;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    // The reassignments need a controller, and the rest is useful without one.
    let clock = cluster.runtime.clock.clone();
    let adding = clock.timeout(REASSIGNMENTS_TIMEOUT, async {
        if cluster.may_describe_cluster().await { adding_replicas(&mut cluster).await.ok() } else { None }
    });
    let adding = adding.await.ok().flatten().unwrap_or_default();
    if args.filter.is_set() {
        if names.is_none() {
            partitions::unhealthy::note_hidden_topics(&mut cluster).await;
        }
        return partitions::unhealthy::print(args.filter, &topics, &adding, &mut cluster).await;
    }
    let tiers = cluster.retry(async |cluster| super::topic_tiers::describe(cluster, &topics).await).await?;
    json::print(json!({ "topics": [] }));
    for topic in &topics {
        let adding = |index| adding.get(&(topic.name.clone(), index)).cloned().unwrap_or_default();
        if json::is_on() {
            json::push("topics", description_json(topic, adding, &tiers));
        }
        text!("{}{}", description(topic, adding), tiers.text(topic));
    }
    Ok(())
}

/// Without the replicas that a reassignment adds.
fn replication_factor(topic: &TopicDescription, adding: impl Fn(i32) -> Vec<i32>) -> usize {
    let first = topic.partitions.first();
    first.map_or(0, |first| first.replicas.iter().filter(|node| !adding(first.index).contains(node)).count())
}

fn summary_json(topic: &TopicDescription) -> Value {
    json!({
        "topic": topic.name,
        "topic_id": topic.id.to_string(),
        "internal": is_internal(&topic.name),
        "partition_count": topic.partitions.len(),
    })
}

fn description_json(topic: &TopicDescription, adding: impl Fn(i32) -> Vec<i32>, tiers: &Tiers) -> Value {
    let partitions = topic.partitions.iter().map(|partition| {
        json!({
            "partition": partition.index,
            "leader": json::known(partition.leader),
            "leader_epoch": json::known(partition.epoch),
            "lacks_listener": partition.lacks_listener,
            "replicas": partition.replicas,
            "isr": partition.isr,
            "offline_replicas": partition.offline,
            "adding_replicas": adding(partition.index),
            "tiers": tiers.partition_json(&topic.name, partition.index),
        })
    });
    let details = json!({
        "partitions": Vec::from_iter(partitions),
        "replication_factor": replication_factor(topic, &adding),
        "tiers": tiers.topic_json(topic),
    });
    json::merged(summary_json(topic), details)
}

fn description(topic: &TopicDescription, adding: impl Fn(i32) -> Vec<i32>) -> String {
    let replication = replication_factor(topic, &adding);
    let mut text = format!(
        "{}  id {}  {}  replication factor {replication}\n",
        topic.name,
        topic.id,
        plural(topic.partitions.len(), "partition")
    );
    for partition in &topic.partitions {
        let leader = match partition.reachable_leader() {
            Ok(leader) => leader.to_string(),
            Err(ErrorCode::LISTENER_NOT_FOUND) => "lacks this listener".to_owned(),
            Err(_) => "none".to_owned(),
        };
        let optional = |name, nodes: &[i32]| {
            if nodes.is_empty() { String::new() } else { format!("  {name} {}", list(nodes)) }
        };
        let others = optional("offline", &partition.offline) + &optional("adding", &adding(partition.index));
        text += &format!(
            "  partition {}  leader {leader} (epoch {})  replicas {}  isr {}{others}\n",
            partition.index,
            partition.epoch,
            list(&partition.replicas),
            list(&partition.isr)
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PartitionDescription;
    use quorate_consensus::ids::TopicId;

    #[test]
    fn a_description_contains_leaders_replicas_and_isr() {
        let partition = |index, leader, offline: &[i32]| PartitionDescription {
            index,
            leader,
            lacks_listener: false,
            epoch: 4,
            replicas: vec![1, 2],
            isr: vec![2],
            offline: offline.to_vec(),
        };
        let partitions = vec![partition(0, 2, &[]), partition(1, -1, &[1])];
        let text = description(
            &TopicDescription { name: "t".to_owned(), id: TopicId::default(), partitions },
            |_| Vec::new(),
        );
        assert!(
            text.starts_with("t  id AAAAAAAAAAAAAAAAAAAAAA  2 partitions  replication factor 2\n"),
            "{text}"
        );
        assert!(text.contains("  partition 0  leader 2 (epoch 4)  replicas 1,2  isr 2\n"), "{text}");
        assert!(
            text.contains("  partition 1  leader none (epoch 4)  replicas 1,2  isr 2  offline 1\n"),
            "{text}"
        );
    }
}
