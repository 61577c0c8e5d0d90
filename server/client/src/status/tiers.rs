//! The sizes, offsets and problems of tiered topics, by Quorate's API DescribeTiers. Kafka and earlier releases report no tiered
//! topic. Without one, each function sends only to one broker.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_protocol::{
    bodies::DescribeClusterRequest,
    status::{PartitionName, TOPICS_MAX},
    tiers::{DescribeTiersRequest, DescribeTiersResponse, NodeTiers, PartitionTiers, TopicTiers},
};

use crate::{
    cluster::{
        AttemptError, ClusterClient,
        describe_status::{describe_cluster, send_to_any, send_to_each},
    },
    offsets::TopicPartition,
};

const SUBJECT: &str = "the tiered topics";

/// Selects the topics that are tiered.
pub async fn tiered_topics(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<Vec<String>, AttemptError> {
    let mut tiered = Vec::new();
    for names in names.chunks(TOPICS_MAX) {
        let Some(response) = send_to_any(cluster, &of_topics(names)).await? else { break };
        tiered.extend(checked(response)?.topics.into_iter().map(|topic| topic.name));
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
        let responses = send_to_all(cluster, &of_topics(names), wait).await?;
        for topic in responses.into_values().flat_map(|response| response.topics) {
            if let Some(sum) = sums.get_mut(&topic.name) {
                sum.usage.include(&topic.usage);
            } else {
                sums.insert(topic.name.clone(), topic);
            }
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
        for one in send_to_all(cluster, &request, wait).await?.into_values().flat_map(|all| all.partitions) {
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
    let first = send_to_any(cluster, &request).await?.map(checked).transpose()?;
    if !first.is_some_and(|first| first.node.has_bucket || first.node.topics > 0) {
        return Ok(BTreeMap::new());
    }
    let responses = send_to_all(cluster, &request, wait).await?;
    Ok(responses.into_iter().map(|(node, response)| (node, response.node)).collect())
}

fn of_topics(names: &[String]) -> DescribeTiersRequest {
    let mut request = DescribeTiersRequest::default();
    request.topics = names.to_vec();
    request
}

async fn send_to_all(
    cluster: &mut ClusterClient,
    request: &DescribeTiersRequest,
    wait: Duration,
) -> Result<BTreeMap<i32, DescribeTiersResponse>, AttemptError> {
    let unfenced = describe_cluster(cluster, &DescribeClusterRequest::default()).await?.brokers;
    let responses = send_to_each(cluster, &Vec::from_iter(&unfenced), request, wait).await;
    let received = responses.into_iter().filter_map(|(node, response)| Some((node, response.ok()?)));
    received.map(|(node, response)| Ok((node, checked(response)?))).collect()
}

fn checked(response: DescribeTiersResponse) -> Result<DescribeTiersResponse, AttemptError> {
    AttemptError::check(response.error, SUBJECT, response.message.as_deref()).map(|()| response)
}
