//! Searches the topics, and sums their sizes and traffic. All functions need only Describe on the topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_metadata::internal_topics::is_internal;
use quorate_protocol::status::{
    DescribeStatusRequest, DescribeStatusResponse, PartitionName, TopicList, TopicSearch, TopicSummary,
    TopicUsage,
};

use super::broadcast::send_to_all;
use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription, describe_status::send_to_any},
    offsets::TopicPartition,
};

/// The usage of topics, summed over brokers.
#[derive(Clone, Default)]
pub struct Usage {
    pub topics: BTreeMap<String, TopicUsage>,
    /// The brokers that have responded. Only sums over the same ones can be compared.
    pub brokers: Vec<i32>,
    /// True if these are all brokers that are not fenced.
    pub is_complete: bool,
}

/// Returns a page of the topics. A broker of an earlier release sends all partitions for it.
pub async fn search_topics(
    cluster: &mut ClusterClient,
    search: &TopicSearch,
) -> Result<TopicList, AttemptError> {
    let request = DescribeStatusRequest { search: search.clone(), ..Default::default() };
    let Some(response) = send_to_any(cluster, &request).await? else {
        return Ok(search_in(cluster.topics(None, false).await?, search));
    };
    check(&response)?;
    Ok(response.found)
}

/// Omits the topics that do not exist.
pub async fn topic_usage(
    cluster: &mut ClusterClient,
    names: &[String],
    wait: Duration,
) -> Result<Usage, AttemptError> {
    let request = DescribeStatusRequest { usage_of: names.to_vec(), ..Default::default() };
    let (responses, is_complete) = send_to_all(cluster, &[request], wait, check).await?;
    let mut usage = Usage { is_complete, ..Usage::default() };
    for (node, response) in responses {
        usage.brokers.push(node);
        for topic in response.usage {
            let sum = usage.topics.entry(topic.name.clone()).or_default();
            sum.name = topic.name;
            sum.leader_bytes += topic.leader_bytes;
            sum.replica_bytes += topic.replica_bytes;
            sum.produced_records += topic.produced_records;
            sum.produced_bytes += topic.produced_bytes;
            sum.fetched_bytes += topic.fetched_bytes;
        }
    }
    Ok(usage)
}

/// Returns the bytes of each replica by its broker. Omits the replicas that are being loaded or truncated.
pub async fn replica_sizes(
    cluster: &mut ClusterClient,
    partitions: &BTreeSet<TopicPartition>,
    wait: Duration,
) -> Result<BTreeMap<TopicPartition, BTreeMap<i32, u64>>, AttemptError> {
    let sizes_of = partitions.iter().cloned().map(|(topic, index)| PartitionName { topic, index }).collect();
    let request = DescribeStatusRequest { sizes_of, ..Default::default() };
    let (responses, _) = send_to_all(cluster, &[request], wait, check).await?;
    let mut sizes = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (node, response) in responses {
        for replica in response.sizes {
            let PartitionName { topic, index } = replica.partition;
            sizes.entry((topic, index)).or_default().insert(node, replica.bytes);
        }
    }
    Ok(sizes)
}

fn check(response: &DescribeStatusResponse) -> Result<(), AttemptError> {
    AttemptError::check(response.error, "the topics", response.message.as_deref())
}

/// Searches a response to Metadata, which is sorted by name.
fn search_in(mut topics: Vec<TopicDescription>, search: &TopicSearch) -> TopicList {
    let is_match = search.matcher(is_internal);
    topics.retain(|topic| is_match(&topic.name));
    let page = topics.iter().skip(search.skip as usize).take(search.limit as usize);
    TopicList { matches: topics.len() as u64, topics: page.map(summary).collect() }
}

fn summary(TopicDescription { name, partitions, .. }: &TopicDescription) -> TopicSummary {
    let led = || partitions.iter().filter(|partition| partition.leader >= 0 || partition.lacks_listener);
    TopicSummary {
        name: name.clone(),
        partitions: partitions.len() as u64,
        replication_factor: partitions.first().map_or(0, |first| first.replicas.len() as u64),
        offline: (partitions.len() - led().count()) as u64,
        under_replicated: led().filter(|partition| partition.isr.len() < partition.replicas.len()).count()
            as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::PartitionDescription;

    #[test]
    fn the_metadata_of_an_earlier_release_is_searched_and_paged() {
        let partitions =
            [(1, vec![1, 2]), (1, vec![1]), (-1, vec![])].map(|(leader, isr)| PartitionDescription {
                index: 0,
                leader,
                lacks_listener: false,
                epoch: 0,
                replicas: vec![1, 2],
                isr,
                offline: Vec::new(),
            });
        let topics = ["__consumer_offsets", "a", "o1", "o2", "o3"].map(|name| TopicDescription {
            name: name.into(),
            id: Default::default(),
            partitions: partitions.to_vec(),
        });
        let search = TopicSearch { text: "O".into(), include_internal: false, skip: 1, limit: 1 };
        let second = TopicSummary {
            name: "o2".into(),
            partitions: 3,
            replication_factor: 2,
            offline: 1,
            under_replicated: 1,
        };
        assert_eq!(search_in(topics.to_vec(), &search), TopicList { matches: 3, topics: vec![second] });
    }
}
