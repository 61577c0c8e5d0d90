//! `kafka-topics`.

use quorate_metadata::internal_topics::is_internal;
use quorate_protocol::{
    bodies::{
        BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
        create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic},
        create_topics_request::{CreatableReplicaAssignment, CreatableTopic},
        delete_topics_request::DeleteTopicState,
        topic_name,
    },
    errors::ErrorCode,
};

use super::{
    admin::{Node, all_topics, call, check, connect, topic_filter},
    client::{BOOTSTRAP_SERVER, COMMAND_CONFIG},
    format::joined,
    options::{Failure, Options, Outcome, Rule},
    tool::Tool,
    topic_description::describe,
};
use crate::{
    Error,
    cluster::{CONTROLLER_TIMEOUT_MS, Change, ClusterClient, TopicDescription},
    topics::new_topic,
};

const FILTERS: &str =
    "under-replicated-partitions unavailable-partitions under-min-isr-partitions at-min-isr-partitions";
/// The topic id that stands for none.
const ZERO_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";

pub(super) const TOOL: Tool = Tool {
    name: "kafka-topics",
    about: "Create, list, describe, extend or delete topics.",
    subcommand: None,
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        ("create", "Create a topic"),
        ("list", "Print the names of topics"),
        ("describe", "Print the configs and the partitions of topics"),
        ("alter", "Raise the number of partitions"),
        ("delete", "Delete topics"),
        ("topic TOPIC", "A name; except with --create, a regular expression"),
        ("topic-id ID", "The topic to describe"),
        ("partitions COUNT", "The number of partitions [default: the cluster's]"),
        ("replication-factor COUNT", "The number of replicas [default: the cluster's]"),
        ("replica-assignment LIST", "The brokers of each partition, as in 1:2,2:3"),
        ("config KEY=VALUE…", "A config of the new topic"),
        ("if-exists", "Succeed if no topic matches"),
        ("if-not-exists", "Succeed if the topic exists"),
        ("exclude-internal", "Omit internal topics"),
        ("topics-with-overrides", "Describe only topics with a config that is not the default"),
        ("under-replicated-partitions", "Describe only partitions with a replica outside the ISR"),
        ("unavailable-partitions", "Describe only partitions without a leader"),
        ("under-min-isr-partitions", "Describe only partitions below their minimum ISR"),
        ("at-min-isr-partitions", "Describe only partitions at their minimum ISR"),
        ("partition-size-limit-per-response COUNT", "The partitions in one response [default: 2000]"),
    ],
    rules: &[
        Rule::ExactlyOne("list describe create alter delete"),
        Rule::ExactlyOne("bootstrap-server"),
        Rule::Needs("create alter delete", "topic"),
        Rule::Needs("alter", "partitions"),
        Rule::Needs("config replication-factor if-not-exists", "create"),
        Rule::Needs("partitions replica-assignment", "create alter"),
        Rule::Needs("if-exists", "alter delete describe"),
        Rule::Needs("if-exists", "topic topic-id"),
        Rule::Needs("exclude-internal", "list describe"),
        Rule::Needs(FILTERS, "describe"),
        Rule::Needs("topics-with-overrides", "describe"),
        Rule::Excludes("topics-with-overrides", FILTERS),
    ],
    run: |options| Box::pin(run(options)),
    report: |message| {
        outputln!("Error while executing topic command : {message}");
        1
    },
};

async fn run(options: &Options) -> Outcome {
    if options.has("create") {
        return create(options).await;
    }
    let id = options.value("topic-id").filter(|id| options.has("describe") && *id != ZERO_ID);
    let mut cluster = connect(options).await?;
    let topics = select(options, id, all_topics(&mut cluster).await?)?;
    if options.has("list") {
        output!("{}\n", joined(topics.iter().map(|topic| &topic.name), "\n"));
        Ok(())
    } else if topics.is_empty() {
        Ok(())
    } else if options.has("describe") {
        describe(options, &mut cluster, topics, id.is_some()).await
    } else if options.has("alter") {
        add_partitions(options, &mut cluster, &topics).await
    } else {
        Ok(delete(&mut cluster, &topics).await?)
    }
}

/// Returns the topics that the flags select, by name.
fn select(
    options: &Options,
    id: Option<&str>,
    mut topics: Vec<TopicDescription>,
) -> Outcome<Vec<TopicDescription>> {
    let pattern = options.value("topic");
    let filter = pattern.filter(|_| id.is_none()).map(topic_filter).transpose()?;
    topics.retain(|topic| {
        id.is_none_or(|id| topic.id.to_string() == id)
            && filter.as_ref().is_none_or(|filter| filter.is_match(topic.name.as_bytes()))
            && !(options.has("exclude-internal") && is_internal(&topic.name))
    });
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    match (id, pattern.filter(|pattern| !pattern.is_empty())) {
        _ if !topics.is_empty() || options.has("list if-exists") => Ok(topics),
        (Some(id), _) => Err(format!("TopicId '{id}' does not exist as expected").into()),
        (None, Some(pattern)) => Err(format!("Topic '{pattern}' does not exist as expected").into()),
        (None, None) => Ok(topics),
    }
}

async fn create(options: &Options) -> Outcome {
    let topic = creatable_topic(options)?;
    let name = topic.name.to_string();
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let mut cluster = connect(options).await?;
    let change = Change::new(&cluster, String::new(), ErrorCode::TOPIC_ALREADY_EXISTS);
    for result in call(&mut cluster, Node::Controller, &request).await?.topics {
        match ErrorCode(result.error_code) {
            code if change.was_applied(&cluster, code) => {}
            ErrorCode::TOPIC_ALREADY_EXISTS if options.has("if-not-exists") => continue,
            code => check(code.0, result.error_message.as_deref())?,
        }
        outputln!("Created topic {name}.");
    }
    Ok(())
}

fn creatable_topic(options: &Options) -> Outcome<CreatableTopic> {
    options.check(&Rule::Excludes("replica-assignment", "partitions replication-factor"))?;
    let name = options.value("topic").unwrap_or_default();
    let (partitions, factor) = (count(options, "partitions")?, count(options, "replication-factor")?);
    let assignments = (0..).zip(assignment(options)?).map(|(index, brokers)| {
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(brokers)
    });
    let configs = options.values("config").into_iter().map(|config| {
        let (key, value) =
            config.split_once('=').filter(|(_, value)| !value.is_empty() && !value.contains('='))?;
        Some((key.trim(), value.trim()))
    });
    let configs = configs.collect::<Option<Vec<_>>>().ok_or_else(|| {
        r#"requirement failed: Invalid topic config: all configs to be added must be in the format "key=val"."#.to_owned()
    })?;
    if name.contains(['.', '_']) {
        outputln!(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To \
             avoid issues it is best to use either, but not both."
        );
    }
    let factor = factor.map(|factor| i16::try_from(factor).unwrap_or(0));
    if factor.is_some_and(|factor| factor < 1) {
        return Err(format!("The replication factor must be between 1 and {} inclusive", i16::MAX).into());
    }
    if partitions.is_some_and(|count| count < 1) {
        return Err(Failure::Request("The partitions must be greater than 0".to_owned()));
    }
    Ok(new_topic(name, partitions, factor, &configs).with_assignments(assignments.collect()))
}

fn count(options: &Options, flag: &str) -> Result<Option<i32>, String> {
    let parse =
        |text: &str| text.parse().map_err(|_| format!("Cannot parse argument '{text}' of option {flag}"));
    options.value(flag).map(parse).transpose()
}

/// The brokers of each partition in `--replica-assignment`. The controller checks them.
fn assignment(options: &Options) -> Result<Vec<Vec<BrokerId>>, String> {
    let broker = |id: &str| {
        id.trim().parse().map(BrokerId).map_err(|_| format!("For input string: \"{}\"", id.trim()))
    };
    let partitions = options.value("replica-assignment").unwrap_or_default().split_terminator(',');
    partitions.map(|brokers| brokers.split(':').map(broker).collect()).collect()
}

async fn add_partitions(
    options: &Options,
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
) -> Outcome {
    let (total, assignment) = (count(options, "partitions")?.unwrap_or(0), assignment(options)?);
    let topics = topics.iter().map(|topic| {
        let added = assignment.iter().skip(topic.partitions.len());
        let added =
            added.map(|brokers| CreatePartitionsAssignment::default().with_broker_ids(brokers.clone()));
        CreatePartitionsTopic::default()
            .with_name(topic_name(topic.name.clone()))
            .with_count(total)
            .with_assignments((!assignment.is_empty()).then(|| added.collect()))
    });
    let request = CreatePartitionsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let results = call(cluster, Node::Controller, &request).await?.results;
    Ok(results.iter().try_for_each(|result| check(result.error_code, result.error_message.as_deref()))?)
}

/// Deletes by id, so that a retry cannot delete a topic that was created again.
async fn delete(cluster: &mut ClusterClient, topics: &[TopicDescription]) -> Result<(), Error> {
    let topics =
        topics.iter().map(|topic| DeleteTopicState::default().with_name(None).with_topic_id(topic.id.0));
    let request =
        DeleteTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let mut results = call(cluster, Node::Controller, &request).await?.responses;
    results.retain(|result| ErrorCode(result.error_code) != ErrorCode::UNKNOWN_TOPIC_ID);
    results.iter().try_for_each(|result| check(result.error_code, result.error_message.as_deref()))
}
