//! Sets and removes the same configs as `kafka-reassign-partitions --throttle`.

use quorate_metadata::configs::{
    items, keys,
    resource_type::{BROKER, TOPIC},
};
use quorate_protocol::bodies::{
    IncrementalAlterConfigsRequest, incremental_alter_configs_request::AlterConfigsResource,
};

use super::{
    layout::Brokers,
    requests::{self, Move, by_topic, check, topic_configs},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    resource_configs::config_changes,
};

/// Each resource is an entry of the metadata log.
const RESOURCES_PER_REQUEST: usize = 100;

/// A longer list may exceed the size of a config value: all replicas of its topic are throttled.
const LISTED_REPLICAS_MAX: usize = 1500;

/// The key for leaders, and that for followers.
type Sides = [&'static str; 2];

const RATES: Sides =
    [keys::LEADER_REPLICATION_THROTTLED_RATE.key.name, keys::FOLLOWER_REPLICATION_THROTTLED_RATE.key.name];
const REPLICAS: Sides = [
    keys::topic::LEADER_REPLICATION_THROTTLED_REPLICAS.key.name,
    keys::topic::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.key.name,
];

pub(crate) async fn set(
    cluster: &mut ClusterClient,
    brokers: &Brokers,
    moves: &[Move],
    bytes_per_second: i64,
) -> Result<(), Error> {
    let replicas = by_topic(moves).map(|(topic, moves)| {
        // An added replica may become the leader while another one is still copying.
        let lists = [list(moves, |one| one.from.iter().chain(one.adding())), list(moves, Move::adding)];
        resource(TOPIC, topic, REPLICAS, lists.map(Some))
    });
    alter(cluster, rates(brokers, Some(bytes_per_second)).chain(replicas).collect()).await
}

/// Removes the throttle from all topics: the moves of an interrupted command may have completed, and be in no plan.
pub(crate) async fn remove(cluster: &mut ClusterClient, brokers: &Brokers) -> Result<(), Error> {
    let topics = cluster.with_retries(throttled_topics).await?;
    let replicas = topics.iter().map(|topic| resource(TOPIC, topic, REPLICAS, [None, None]));
    alter(cluster, rates(brokers, None).chain(replicas).collect()).await
}

/// Removes the throttle from one topic, and from the brokers unless another topic has one.
pub(crate) async fn remove_from(cluster: &mut ClusterClient, topic: &str) -> Result<(), Error> {
    let is_last = cluster.with_retries(throttled_topics).await?.iter().all(|throttled| throttled == topic)
        && !cluster.with_retries(requests::has_hidden_topics).await?;
    let brokers = if is_last { cluster.with_retries(requests::brokers).await? } else { Brokers::new() };
    alter(cluster, rates(&brokers, None).chain([resource(TOPIC, topic, REPLICAS, [None, None])]).collect())
        .await
}

pub(crate) async fn is_throttled(cluster: &mut ClusterClient, topic: &str) -> Result<bool, AttemptError> {
    let topics = cluster.existing_topics([&topic.to_owned()]).await?;
    let lists = requests::configs_of(cluster, &topics, &REPLICAS).await?;
    Ok(lists.values().flatten().any(|list| !list.is_empty()))
}

/// Removes the throttle from all brokers and topics. Returns false, and changes nothing, if no topic has one.
pub async fn try_remove_throttle(cluster: &mut ClusterClient) -> Result<bool, Error> {
    if cluster.with_retries(throttled_topics).await?.is_empty() {
        return Ok(false);
    }
    let brokers = cluster.with_retries(requests::brokers).await?;
    remove(cluster, &brokers).await.map(|()| true)
}

pub(crate) async fn throttled_topics(cluster: &mut ClusterClient) -> Result<Vec<String>, AttemptError> {
    let mut lists = topic_configs(cluster, &REPLICAS).await?;
    lists.retain(|_, lists| lists.iter().any(|list| !list.is_empty()));
    Ok(lists.into_keys().collect())
}

/// Returns whether a throttle lists a replica of one of `nodes`.
pub(crate) async fn names_any(cluster: &mut ClusterClient, nodes: &[i32]) -> Result<bool, Error> {
    let lists = cluster.with_retries(async |cluster| topic_configs(cluster, &REPLICAS).await).await?;
    let replicas = lists.values().flatten().flat_map(|list| items(list));
    let mut named = replicas.filter_map(|replica| replica.split_once(':')?.1.parse::<i32>().ok());
    Ok(named.any(|node| nodes.contains(&node)))
}

fn rates(brokers: &Brokers, bytes_per_second: Option<i64>) -> impl Iterator<Item = AlterConfigsResource> {
    let values = RATES.map(|_| bytes_per_second.map(|rate| rate.to_string()));
    brokers.keys().map(move |node| resource(BROKER, &node.to_string(), RATES, values.clone()))
}

async fn alter(cluster: &mut ClusterClient, resources: Vec<AlterConfigsResource>) -> Result<(), Error> {
    for resources in resources.chunks(RESOURCES_PER_REQUEST) {
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.to_vec());
        let altered = cluster.with_retries(async |cluster| {
            let results = cluster.send_to_controller(&request).await?.responses;
            results
                .iter()
                .try_for_each(|one| check(one.error_code, "the throttle", one.error_message.as_deref()))
        });
        altered.await?;
    }
    Ok(())
}

fn list<'a, I: Iterator<Item = &'a i32>>(moves: &'a [Move], nodes: impl Fn(&'a Move) -> I) -> String {
    let replicas: Vec<String> =
        moves.iter().flat_map(|one| nodes(one).map(|node| format!("{}:{node}", one.index))).collect();
    if replicas.len() > LISTED_REPLICAS_MAX { "*".to_owned() } else { replicas.join(",") }
}

/// `values` are those of the leader's and of the follower's key; `None` deletes it.
fn resource(kind: i8, name: &str, sides: Sides, values: [Option<String>; 2]) -> AlterConfigsResource {
    config_changes(kind, name, &Vec::from_iter(sides.into_iter().zip(values.iter().map(Option::as_deref))))
}
