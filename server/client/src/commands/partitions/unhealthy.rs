//! `quorate topic describe` with a filter: lists the partitions that lack in-sync replicas or a leader.

use std::collections::BTreeMap;

use quorate_metadata::{configs::keys::topic::MIN_INSYNC_REPLICAS, security::Operation};
use quorate_protocol::{bodies::DescribeClusterRequest, tags::TAG_HIDDEN_TOPICS};
use serde_json::json;

use crate::{
    Error,
    cluster::{ClusterClient, PartitionDescription, TopicDescription},
    commands::args::PartitionFilter,
    reassign::{Assignments, requests::configs_of},
    terminal::{Output, table::cell_or},
    topics::all_partitions,
};

/// `adding` has the replicas that reassignments add, which are not missing while they copy.
pub(crate) async fn describe(
    filter: PartitionFilter,
    topics: &[TopicDescription],
    adding: &Assignments,
    cluster: &mut ClusterClient,
) -> Result<Output, Error> {
    let mut min_isrs = BTreeMap::new();
    if filter.under_min_isr {
        min_isrs = cluster
            .with_retries(async |cluster| configs_of(cluster, topics, &[MIN_INSYNC_REPLICAS.name]).await)
            .await?;
    }
    let mut rows = Vec::new();
    for (name, partition) in all_partitions(topics) {
        let min_isr = min_isrs.get(&name.0).and_then(|values| values.first()?.parse().ok());
        let adding = adding.get(&name).map(Vec::as_slice).unwrap_or_default();
        if !matches(filter, partition, adding, min_isr) {
            continue;
        }
        let PartitionDescription { index, replicas, isr, .. } = partition;
        let missing = replicas.iter().filter(|node| !isr.contains(node) && !adding.contains(node));
        rows.push(row! {
            "topic": name.0, "partition": index, "leader": partition.reachable_leader().ok() => leader_text(partition),
            "replicas": replicas, "isr": isr, "missing_replicas": Vec::from_iter(missing),
        });
    }
    // As with Kafka's tool, a script can test for empty output.
    if rows.is_empty() {
        errorln!("quorate: no partition matches");
        return Ok(Output::new(json!({ "partitions": [] }), String::new()));
    }
    Ok(Output::table("partitions", ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "MISSING"], rows))
}

/// Formats the id of the leader, or the reason why none can be reached.
pub(crate) fn leader_text(partition: &PartitionDescription) -> String {
    let absent = if partition.lacks_listener { "lacks this listener" } else { "none" };
    cell_or(partition.reachable_leader().ok(), absent)
}

/// A search of all topics sees only those that the user may describe, so that its empty result may prove nothing.
pub(crate) async fn note_hidden_topics(cluster: &mut ClusterClient) {
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let Ok(response) = cluster.send_describe_cluster(request).await else { return };
    // Only a user with Describe on the cluster is told of hidden topics.
    if response.cluster_authorized_operations & (1 << Operation::Describe.code()) == 0
        || response.unknown_tagged_fields.contains_key(&TAG_HIDDEN_TOPICS)
    {
        errorln!("quorate: partitions may be missing: this omits the topics that this user may not describe");
    }
}

/// The conditions of `kafka-topics`. Several filters select the partitions of each.
fn matches(
    filter: PartitionFilter,
    partition: &PartitionDescription,
    adding: &[i32],
    min_isr: Option<usize>,
) -> bool {
    let is_offline = partition.leader < 0 && !partition.lacks_listener;
    let factor = partition.replicas.iter().filter(|node| !adding.contains(node)).count();
    (filter.offline && is_offline)
        || (filter.under_replicated && partition.isr.len() < factor)
        || (filter.under_min_isr && (is_offline || min_isr.is_some_and(|min| partition.isr.len() < min)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_filter_has_its_condition() {
        let selected = |leader, isr: &[i32], adding: &[i32]| {
            let (replicas, isr, offline) = (vec![1, 2, 3], isr.to_vec(), Vec::new());
            let partition = PartitionDescription {
                index: 0,
                leader,
                lacks_listener: false,
                epoch: 0,
                replicas,
                isr,
                offline,
            };
            [0, 1, 2].map(|at| {
                let filter =
                    PartitionFilter { under_replicated: at == 0, under_min_isr: at == 1, offline: at == 2 };
                matches(filter, &partition, adding, Some(2))
            })
        };
        assert_eq!(selected(1, &[1, 2, 3], &[]), [false; 3]);
        assert_eq!(selected(1, &[1, 2], &[3]), [false; 3]);
        assert_eq!(selected(1, &[1, 2], &[]), [true, false, false]);
        assert_eq!(selected(1, &[1], &[]), [true, true, false]);
        assert_eq!(selected(-1, &[1, 2], &[]), [true; 3]);
    }
}
