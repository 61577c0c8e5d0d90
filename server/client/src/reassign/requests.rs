//! The requests that read and change replica assignments.

use std::collections::BTreeMap;

use quorate_metadata::configs::{keys, resource_type::TOPIC};
use quorate_planner::Broker;
use quorate_protocol::{
    bodies::{
        AlterPartitionReassignmentsRequest, BrokerId, DescribeClusterRequest, DescribeClusterResponse,
        ListPartitionReassignmentsRequest,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        topic_name,
    },
    errors::ErrorCode,
    tags::{TAG_CORDONED, TAG_HIDDEN_TOPICS, TAG_SHUTTING_DOWN},
};

use super::layout::{Assignments, Brokers, ids, running};
use crate::{
    Error,
    cluster::{AttemptError, CONTROLLER_TIMEOUT_MS, ClusterClient, TopicDescription, configs_request},
};

/// Limits the time that the controller needs for a request.
pub(super) const PARTITIONS_PER_REQUEST: usize = 1000;

const TOPICS_PER_REQUEST: usize = 100;

/// The reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub topic: String,
    pub index: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

impl Move {
    /// The brokers that get a replica.
    pub fn adding(&self) -> impl Iterator<Item = &i32> {
        self.to.iter().filter(|node| !self.from.contains(node))
    }
}

/// Returns planned moves in the order of their partitions.
pub(crate) fn in_order<'a>(moves: impl IntoIterator<Item = &'a quorate_planner::Move>) -> Vec<Move> {
    let converted = moves.into_iter().map(|one| Move {
        topic: one.topic.to_string(),
        index: one.index,
        from: ids(&one.from),
        to: ids(&one.to),
    });
    let mut moves = Vec::from_iter(converted);
    moves.sort_unstable_by(|one, other| (&one.topic, one.index).cmp(&(&other.topic, other.index)));
    moves
}

/// Classifies an error code. A topic that was deleted in the meantime needs no change.
pub(crate) fn check(code: i16, subject: &str, message: Option<&str>) -> Result<(), AttemptError> {
    match ErrorCode(code) {
        ErrorCode::NONE
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::ELECTION_NOT_NEEDED
        | ErrorCode::NO_REASSIGNMENT_IN_PROGRESS => Ok(()),
        error => Err(AttemptError::new(error, subject, message)),
    }
}

/// Groups moves that are sorted by topic.
pub(crate) fn by_topic(moves: &[Move]) -> impl Iterator<Item = (&str, &[Move])> {
    moves.chunk_by(|a, b| a.topic == b.topic).filter_map(|moves| Some((moves.first()?.topic.as_str(), moves)))
}

/// Describes the registered brokers, fenced ones included.
pub(crate) async fn describe_cluster(
    cluster: &mut ClusterClient,
) -> Result<DescribeClusterResponse, AttemptError> {
    let response = cluster
        .send_describe_cluster(DescribeClusterRequest::default().with_include_fenced_brokers(true))
        .await?;
    check(response.error_code, "the brokers", response.error_message.as_deref())?;
    Ok(response)
}

pub(crate) async fn brokers(cluster: &mut ClusterClient) -> Result<Brokers, AttemptError> {
    let brokers = describe_cluster(cluster).await?.brokers.into_iter().map(|described| {
        let (mut broker, tags) = (Broker::default(), &described.unknown_tagged_fields);
        broker.rack = described.rack.as_ref().map(ToString::to_string);
        broker.is_running = !described.is_fenced && !tags.contains_key(&TAG_SHUTTING_DOWN);
        broker.is_cordoned = tags.contains_key(&TAG_CORDONED);
        (described.broker_id.0, broker)
    });
    Ok(brokers.collect())
}

/// Returns whether the list of topics lacks some. Only a user with Describe on the cluster is told so.
pub(crate) async fn has_hidden_topics(cluster: &mut ClusterClient) -> Result<bool, AttemptError> {
    Ok(describe_cluster(cluster).await?.unknown_tagged_fields.contains_key(&TAG_HIDDEN_TOPICS))
}

/// Fails if the client may not describe all topics.
pub async fn require_all_topics(cluster: &mut ClusterClient) -> Result<(), AttemptError> {
    if has_hidden_topics(cluster).await? {
        let problem = "this user may not describe some topics, whose replicas and throttles would stay";
        return Err(AttemptError::Denied(problem.to_owned()));
    }
    Ok(())
}

/// Returns the brokers that are neither fenced nor shutting down.
pub async fn running_brokers(cluster: &mut ClusterClient) -> Result<Vec<i32>, AttemptError> {
    Ok(running(&brokers(cluster).await?).collect())
}

/// Returns the values of some configs of all topics.
pub(crate) async fn topic_configs(
    cluster: &mut ClusterClient,
    names: &[&'static str],
) -> Result<BTreeMap<String, Vec<String>>, AttemptError> {
    let topics = cluster.topics(None, false).await?;
    configs_of(cluster, &topics, names).await
}

/// As [`topic_configs`], for some topics.
pub(crate) async fn configs_of(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    names: &[&'static str],
) -> Result<BTreeMap<String, Vec<String>>, AttemptError> {
    let mut values = BTreeMap::new();
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        let request = configs_request(TOPIC, topics.iter().map(|topic| &topic.name), Some(names));
        for result in cluster.send(&request).await?.results {
            check(result.error_code, "the topic configs", result.error_message.as_deref())?;
            let set = result.configs.iter().filter_map(|config| Some(config.value.as_ref()?.to_string()));
            values.insert(result.resource_name.to_string(), set.collect());
        }
    }
    Ok(values)
}

/// Returns `min.insync.replicas` by topic.
pub(crate) async fn min_isrs(cluster: &mut ClusterClient) -> Result<BTreeMap<String, usize>, AttemptError> {
    let values = topic_configs(cluster, &[keys::topic::MIN_INSYNC_REPLICAS.name]).await?.into_iter();
    Ok(values.filter_map(|(topic, values)| Some((topic, values.first()?.parse().ok()?))).collect())
}

/// Returns the reassignments in progress.
pub async fn ongoing(cluster: &mut ClusterClient) -> Result<Vec<Move>, AttemptError> {
    let request =
        ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let response = cluster.send_to_controller(&request).await?;
    check(response.error_code, "the reassignments", response.error_message.as_deref())?;
    let mut moves = Vec::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let [from, to] = [&partition.adding_replicas, &partition.removing_replicas].map(|others| {
                partition.replicas.iter().filter(|node| !others.contains(node)).map(|node| node.0).collect()
            });
            moves.push(Move { topic: topic.name.to_string(), index: partition.partition_index, from, to });
        }
    }
    Ok(moves)
}

/// Returns the replicas that reassignments are adding, by partition.
pub async fn adding_replicas(cluster: &mut ClusterClient) -> Result<Assignments, AttemptError> {
    let adding = |Move { topic, index, from, mut to }| {
        to.retain(|node| !from.contains(node));
        ((topic, index), to)
    };
    Ok(ongoing(cluster).await?.into_iter().map(adding).collect())
}

/// Without `may_change_factor`, the moves keep the replication factor, also if another client has changed it since the plan.
pub(crate) async fn start(
    cluster: &mut ClusterClient,
    moves: &[Move],
    may_change_factor: bool,
) -> Result<(), Error> {
    for moves in moves.chunks(PARTITIONS_PER_REQUEST) {
        let request = alter_request(moves, |one| Some(&one.to));
        let request = request.with_allow_replication_factor_change(may_change_factor);
        cluster.with_retries(async |cluster| send_reassignments(cluster, &request).await).await?;
    }
    Ok(())
}

/// Cancels as many of the moves as the controller permits, and fails with the first refusal.
pub async fn try_cancel(cluster: &mut ClusterClient, moves: &[Move]) -> Result<(), Error> {
    let mut first_refusal = None;
    for moves in moves.chunks(PARTITIONS_PER_REQUEST) {
        let request = alter_request(moves, |_| None);
        let refusal =
            cluster.with_retries(async |cluster| match send_reassignments(cluster, &request).await {
                Err(AttemptError::Fatal(refusal)) => Ok(Some(refusal)),
                sent => sent.map(|()| None),
            });
        first_refusal = first_refusal.or(refusal.await?);
    }
    let Some(refusal) = first_refusal else { return Ok(()) };
    Err(format!("{refusal}; 'quorate rebalance --cancel --dry-run' lists the reassignments that continue")
        .into())
}

/// A `target` of `None` cancels a move.
fn alter_request(moves: &[Move], target: fn(&Move) -> Option<&[i32]>) -> AlterPartitionReassignmentsRequest {
    let partition = |one: &Move| {
        let replicas = target(one).map(|nodes| nodes.iter().copied().map(BrokerId).collect());
        ReassignablePartition::default().with_partition_index(one.index).with_replicas(replicas)
    };
    let topics = by_topic(moves).map(|(topic, moves)| {
        let partitions = moves.iter().map(partition).collect();
        ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
    });
    AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(false)
        .with_topics(topics.collect())
        .with_timeout_ms(CONTROLLER_TIMEOUT_MS)
}

async fn send_reassignments(
    cluster: &mut ClusterClient,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<(), AttemptError> {
    let response = cluster.send_to_controller(request).await?;
    for topic in &response.responses {
        for result in &topic.partitions {
            let subject = format!("{}-{}", topic.name.as_str(), result.partition_index);
            check(result.error_code, &subject, result.error_message.as_deref())?;
        }
    }
    check(response.error_code, "the reassignments", response.error_message.as_deref())
}
