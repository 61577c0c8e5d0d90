//! `quorate topic`: creates, lists, describes, alters, deletes and adopts topics.

use quorate_metadata::{configs::keys::QUORATE_TIERED_TOPIC_DELETE_DELAY_MS, internal_topics::is_internal};
use serde_json::{Value, json};

use super::{
    Context,
    args::{TopicAlterArgs, TopicCommand, TopicCreateArgs, TopicDeleteArgs, TopicDescribeArgs},
    partitions,
    reassign::of_topic,
    topic_tiers::Tiers,
};
use crate::{
    Error,
    cluster::{ClusterClient, TopicDescription},
    reassign::adding_replicas,
    status::is_tiered,
    terminal::{Output, json, plural::plural, table::list},
    topics,
};

/// Runs the command.
pub(crate) async fn run(command: &TopicCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    match command {
        TopicCommand::Create(args) => cx.out.print(create(args, cx.cluster).await?),
        TopicCommand::List(_) => cx.out.print(list_topics(cx.cluster).await?),
        TopicCommand::Delete(args) => delete(args, cx).await?,
        TopicCommand::Adopt(args) => super::adopt::run(args, cx).await?,
        TopicCommand::Restore(args) => super::restore_topic::run(args, cx).await?,
        TopicCommand::Describe(args) => cx.out.print(describe(args, cx.cluster).await?),
        TopicCommand::Configs { topic, .. } => cx.out.print(list_configs(topic, cx.cluster).await?),
        TopicCommand::Alter(args) => alter(args, cx).await?,
        TopicCommand::DeleteRecords(args) => partitions::delete_records::run(args, cx).await?,
        TopicCommand::Reassign(args) => Box::pin(of_topic::reassign(args, cx)).await?,
        TopicCommand::ElectLeaders(args) => partitions::elect_leaders::run(args, cx).await?,
    }
    Ok(())
}

async fn list_topics(cluster: &mut ClusterClient) -> Result<Output, Error> {
    let mut topics = cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let fields = json!({ "topics": Vec::from_iter(topics.iter().map(summary_json)) });
    Ok(Output::lines(fields, topics.iter().map(|topic| &topic.name)))
}

async fn create(args: &TopicCreateArgs, cluster: &mut ClusterClient) -> Result<Output, Error> {
    let configs = parse_configs(&args.configs)?;
    let topic = topics::new_topic(&args.topic, args.partitions, args.replication_factor, &configs);
    let created = topics::try_create(cluster, topic).await?;
    let (count, factor) = created.unzip();
    let fields = json!({ "topic": args.topic, "partition_count": count, "replication_factor": factor });
    let details = created
        .map(|(count, factor)| format!(": {}, replication factor {factor}", plural(count, "partition")));
    Ok(Output::line(fields, format!("created topic '{}'{}", args.topic, details.unwrap_or_default())))
}

async fn delete(args: &TopicDeleteArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let (name, was_tiered) = (&args.topic, is_tiered(cx.cluster, &args.topic).await);
    topics::try_delete(cx.cluster, name).await?;
    cx.out.set(json!({ "topic": name, "restorable": was_tiered }));
    cx.out.line(format!("deleted topic '{name}'"));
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
async fn alter(args: &TopicAlterArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(
        json!({ "topic": args.topic, "set_configs": [], "deleted_configs": [], "partition_count": null }),
    );
    if let Some(factor) = args.replication_factor {
        return Box::pin(of_topic::change_factor(args, factor, cx)).await;
    }
    if args.changes_configs() {
        let set = parse_configs(&args.configs)?.into_iter().map(|(key, value)| (key, Some(value)));
        let changes = Vec::from_iter(set.chain(args.deleted_configs.iter().map(|key| (key.as_str(), None))));
        topics::try_alter_configs(cx.cluster, &args.topic, &changes).await?;
        let set = Vec::from_iter(changes.iter().filter_map(|(key, value)| value.and(Some(key))));
        cx.out.set(json!({ "set_configs": set, "deleted_configs": args.deleted_configs }));
        cx.out.line(format!("altered {} of topic '{}'", plural(changes.len(), "config"), args.topic));
    }
    if let Some(total) = args.partitions {
        topics::try_add_partitions(cx.cluster, &args.topic, total).await?;
        cx.out.set(json!({ "partition_count": total }));
        cx.out.line(format!("topic '{}' has {total} partitions", args.topic));
    }
    Ok(())
}

fn parse_configs(assignments: &[String]) -> Result<Vec<(&str, &str)>, String> {
    assignments
        .iter()
        .map(|one| topics::parse_config(one).map_err(|problem| format!("--config {problem}")))
        .collect()
}

async fn list_configs(topic: &str, cluster: &mut ClusterClient) -> Result<Output, Error> {
    let configs =
        cluster.with_retries(async |cluster| topics::describe_configs(cluster, topic).await).await?;
    let rows = configs.iter().map(|config| {
        row! { "key": config.key, "value": config.value, "source": config.source(), "broker_key": config.broker_key }
    });
    Ok(Output::table("configs", ["KEY", "VALUE", "SOURCE", "BROKER KEY"], rows)
        .with(json!({ "topic": topic })))
}

async fn describe(args: &TopicDescribeArgs, cluster: &mut ClusterClient) -> Result<Output, Error> {
    const REASSIGNMENTS_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);
    let names = (!args.topics.is_empty()).then_some(args.topics.as_slice());
    let mut topics = cluster.with_retries(async |cluster| cluster.topics(names, false).await).await?;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    // The reassignments need a controller, and the rest is useful without one.
    let clock = cluster.runtime.clock.clone();
    let adding = clock.timeout(REASSIGNMENTS_TIMEOUT, async {
        if cluster.may_describe_cluster().await { adding_replicas(cluster).await.ok() } else { None }
    });
    let adding = adding.await.ok().flatten().unwrap_or_default();
    if args.filter.is_set() {
        if names.is_none() {
            partitions::unhealthy::note_hidden_topics(cluster).await;
        }
        return partitions::unhealthy::describe(args.filter, &topics, &adding, cluster).await;
    }
    let tiers =
        cluster.with_retries(async |cluster| super::topic_tiers::describe(cluster, &topics).await).await?;
    let (mut items, mut text) = (Vec::new(), String::new());
    for topic in &topics {
        let adding = |index| adding.get(&(topic.name.clone(), index)).cloned().unwrap_or_default();
        if json::is_on() {
            items.push(description_json(topic, adding, &tiers));
        } else {
            text.extend([description(topic, adding), tiers.text(topic)]);
        }
    }
    Ok(Output::new(Value::from_iter([("topics", items)]), text))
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
        let leader = partitions::unhealthy::leader_text(partition);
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
