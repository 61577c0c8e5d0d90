//! The sizes, offsets and problems of tiered topics, by Quorate's API DescribeTiers. Kafka and earlier releases report no tiered
//! topic. Without one, each function sends only to one broker.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_protocol::{
    status::{PartitionName, TOPICS_MAX},
    tiers::{DescribeTiersRequest, DescribeTiersResponse, NodeTiers, PartitionTiers, TopicTiers},
};

use super::broadcast::send_to_all;
use crate::{
    cluster::{AttemptError, ClusterClient, describe_status::send_to_any},
    offsets::TopicPartition,
};

/// Selects the topics that are tiered.
pub async fn tiered_topics(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<Vec<String>, AttemptError> {
    let mut tiered = Vec::new();
    for names in names.chunks(TOPICS_MAX) {
        let Some(response) = send_to_any(cluster, &of_topics(names)).await? else { break };
        check(&response)?;
        tiered.extend(response.topics.into_iter().map(|topic| topic.name));
    }
    Ok(tiered)
}

/// Returns false also if the request fails.
pub async fn is_tiered(cluster: &mut ClusterClient, name: &str) -> bool {
    tiered_topics(cluster, &[name.to_owned()]).await.is_ok_and(|tiered| !tiered.is_empty())
}

/// Sums each tiered topic among `names` over the leaders that respond.
pub async fn topic_tiers(
    cluster: &mut ClusterClient,
    names: &[String],
    wait: Duration,
) -> Result<BTreeMap<String, TopicTiers>, AttemptError> {
    let mut sums = BTreeMap::<String, TopicTiers>::new();
    for names in tiered_topics(cluster, names).await?.chunks(TOPICS_MAX) {
        let (responses, _) = send_to_all(cluster, &[of_topics(names)], wait, check).await?;
        for topic in responses.into_iter().flat_map(|(_, response)| response.topics) {
            sums.entry(topic.name.clone()).and_modify(|sum| sum.usage.include(&topic.usage)).or_insert(topic);
        }
    }
    Ok(sums)
}

/// Describes partitions of tiered topics. Omits those whose leaders do not respond.
pub async fn partition_tiers(
    cluster: &mut ClusterClient,
    partitions: &BTreeSet<TopicPartition>,
    wait: Duration,
) -> Result<BTreeMap<TopicPartition, PartitionTiers>, AttemptError> {
    let names = partitions.iter().cloned().map(|(topic, index)| PartitionName { topic, index });
    let mut found = BTreeMap::new();
    for names in Vec::from_iter(names).chunks(TOPICS_MAX) {
        let mut request = DescribeTiersRequest::default();
        request.partitions = names.to_vec();
        let (responses, _) = send_to_all(cluster, &[request], wait, check).await?;
        for one in responses.into_iter().flat_map(|(_, response)| response.partitions) {
            found.insert((one.partition.topic.clone(), one.partition.index), one);
        }
    }
    Ok(found)
}

/// Describes each broker that responds; empty if the cluster does not use a bucket. Needs Describe on the cluster.
pub async fn node_tiers(
    cluster: &mut ClusterClient,
    wait: Duration,
) -> Result<BTreeMap<i32, NodeTiers>, AttemptError> {
    let mut request = DescribeTiersRequest::default();
    request.include_node = true;
    let first = send_to_any(cluster, &request).await?;
    first.iter().try_for_each(check)?;
    if !first.is_some_and(|first| first.node.has_bucket || first.node.topics > 0) {
        return Ok(BTreeMap::new());
    }
    let (responses, _) = send_to_all(cluster, &[request], wait, check).await?;
    Ok(responses.into_iter().map(|(node, response)| (node, response.node)).collect())
}

fn of_topics(names: &[String]) -> DescribeTiersRequest {
    let mut request = DescribeTiersRequest::default();
    request.topics = names.to_vec();
    request
}

fn check(response: &DescribeTiersResponse) -> Result<(), AttemptError> {
    AttemptError::check(response.error, "the tiered topics", response.message.as_deref())
}
