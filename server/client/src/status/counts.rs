//! The numbers of records, by Quorate's API DescribeCounts. Kafka and earlier releases report none.

use std::{collections::BTreeMap, time::Duration};

use quorate_protocol::{
    counts::{DescribeCountsRequest, DescribeCountsResponse, PartitionCount, TopicCount},
    status::{PartitionName, TOPICS_MAX},
};

use super::broadcast::send_to_all;
use crate::cluster::{AttemptError, ClusterClient};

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
    let (responses, _) = send_to_all(cluster, &Vec::from_iter(requests), wait, check).await?;
    let mut sums = BTreeMap::<String, TopicCount>::new();
    for topic in responses.into_iter().flat_map(|(_, response)| response.topics) {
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
    let name = |index| PartitionName { topic: topic.to_owned(), index };
    let requests = indexes.chunks(TOPICS_MAX).map(|indexes| {
        let mut request = DescribeCountsRequest::default();
        request.partitions = indexes.iter().copied().map(name).collect();
        request
    });
    let (responses, _) = send_to_all(cluster, &Vec::from_iter(requests), wait, check).await?;
    let partitions = responses.into_iter().flat_map(|(_, response)| response.partitions);
    Ok(partitions.map(|one| (one.partition.index, one)).collect())
}

fn check(response: &DescribeCountsResponse) -> Result<(), AttemptError> {
    AttemptError::check(response.error, "the topics", response.message.as_deref())
}
