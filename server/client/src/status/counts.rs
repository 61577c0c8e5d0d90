//! The numbers of records, by Quorate's API DescribeCounts. Kafka and earlier releases report none.

use std::{collections::BTreeMap, time::Duration};

use quorate_protocol::{
    bodies::DescribeClusterRequest,
    counts::{DescribeCountsRequest, DescribeCountsResponse, PartitionCount, TopicCount},
    status::{PartitionName, TOPICS_MAX},
};

use crate::cluster::{
    AttemptError, ClusterClient,
    describe_status::{describe_cluster, send_to_each},
};

/// Sums each topic over the leaders that respond. Omits the topics that do not exist.
pub async fn topic_counts(
    cluster: &mut ClusterClient,
    names: &[String],
    wait: Duration,
) -> Result<BTreeMap<String, TopicCount>, AttemptError> {
    let requests = names.chunks(TOPICS_MAX).map(|names| {
        let mut request = DescribeCountsRequest::default();
        request.topics = names.to_vec();
        request
    });
    let mut sums = BTreeMap::<String, TopicCount>::new();
    for topic in send_to_all(cluster, requests, wait).await?.into_iter().flat_map(|all| all.topics) {
        let sum = sums.entry(topic.name.clone()).or_default();
        sum.name = topic.name;
        sum.partitions = sum.partitions.max(topic.partitions);
        sum.counted += topic.counted;
        sum.offsets = sum.offsets.saturating_add(topic.offsets);
        sum.has_gaps |= topic.has_gaps;
    }
    Ok(sums)
}

/// Describes partitions of a topic by their indexes. Omits those whose leaders do not respond.
pub async fn partition_counts(
    cluster: &mut ClusterClient,
    topic: &str,
    indexes: &[i32],
    wait: Duration,
) -> Result<BTreeMap<i32, PartitionCount>, AttemptError> {
    let requests = indexes.chunks(TOPICS_MAX).map(|indexes| {
        let mut request = DescribeCountsRequest::default();
        request
            .partitions
            .extend(indexes.iter().map(|&index| PartitionName { topic: topic.to_owned(), index }));
        request
    });
    let partitions = send_to_all(cluster, requests, wait).await?.into_iter().flat_map(|all| all.partitions);
    Ok(partitions.map(|one| (one.partition.index, one)).collect())
}

/// A broker that has not responded gets no further request.
async fn send_to_all(
    cluster: &mut ClusterClient,
    requests: impl Iterator<Item = DescribeCountsRequest>,
    wait: Duration,
) -> Result<Vec<DescribeCountsResponse>, AttemptError> {
    let unfenced = describe_cluster(cluster, &DescribeClusterRequest::default()).await?.brokers;
    let (mut brokers, mut received) = (Vec::from_iter(&unfenced), Vec::new());
    for request in requests {
        let responses = send_to_each(cluster, &brokers, &request, wait).await;
        brokers.retain(|broker| responses.get(&broker.broker_id.0).is_some_and(Result::is_ok));
        for response in responses.into_values().flatten() {
            AttemptError::check(response.error, "the topics", response.message.as_deref())?;
            received.push(response);
        }
    }
    Ok(received)
}
