//! Reads the first batch of each partition, and looks for hanging transactions.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use quorate_protocol::{
    batch::{BatchError, BatchHeader},
    bodies::{DescribeProducersRequest, describe_producers_request::TopicRequest, topic_name},
    client::Client,
    errors::ErrorCode,
};

use super::{Clusters, findings::Findings, topics::denied};
use crate::{
    broker::mirror_source::{OffsetQuery, SourceError},
    ids::{NodeId, Offset},
};

/// A broker returns a batch above the size limit only for the first partition of a request. So each partition has its own
/// request, and they are pipelined.
const FETCHES_MAX: usize = 32;
/// The time for all of them. A quota of the source may prolong them.
const FETCHES_TIMEOUT: Duration = Duration::from_secs(6);
/// The default of `transaction.max.timeout.ms`: a coordinator would have ended an older transaction.
const HANGING_AFTER_MS: i64 = 15 * 60_000;

/// A topic's name and an index.
type Partition = (String, i32);
type Offsets = BTreeMap<Partition, Offset>;

pub(super) async fn check(clusters: &Clusters<'_>, findings: &mut Findings) {
    let mut partitions = Vec::new();
    for (name, topic) in &clusters.metadata.topics {
        for partition in &topic.partitions {
            match partition.leader {
                Some(leader) if clusters.brokers.contains(&leader) => {
                    partitions.push((name.clone(), partition.index));
                }
                _ => findings.warning(name, "a partition has no leader that responds, and is not checked"),
            }
        }
    }
    // If the time is too short, every topic has had its turn first.
    partitions.sort_by_key(|(_, index)| *index);
    let ends = offsets(clusters, &partitions, OffsetQuery::Latest, findings).await;
    let stable = offsets(clusters, &partitions, OffsetQuery::Stable, findings).await;
    let open =
        stable.iter().filter(|(partition, stable)| ends.get(*partition).is_some_and(|end| *stable < end));
    let open: Vec<_> = open.map(|(partition, _)| partition).collect();
    check_transactions(clusters, &open, findings).await;
    let (mut by_time, mut starts) = (BTreeMap::<_, Vec<_>>::new(), Offsets::new());
    for partition in &partitions {
        by_time.entry(clusters.spec.options(&partition.0).from_ms).or_default().push(partition.clone());
    }
    for (time, partitions) in by_time {
        let query = if time == 0 { OffsetQuery::Earliest } else { OffsetQuery::Time(time) };
        starts.extend(offsets(clusters, &partitions, query, findings).await);
    }
    let mut reads = Vec::new();
    // At the end, a fetch only checks the permission, which all partitions of a topic share.
    for partition in partitions.iter().filter(|(name, index)| *index == 0 || !clusters.has_copy(name)) {
        let start = starts.get(partition).filter(|start| start.0 >= 0 && !clusters.has_copy(&partition.0));
        reads.extend(start.or(ends.get(partition)).map(|offset| (partition, *offset)));
    }
    check_first_batches(clusters, &reads, findings).await;
}

async fn offsets(
    clusters: &Clusters<'_>,
    partitions: &[Partition],
    query: OffsetQuery,
    findings: &mut Findings,
) -> Offsets {
    let mut offsets = Offsets::new();
    for (partition, listed) in clusters.source.list_offsets(&clusters.metadata, partitions, query).await {
        match listed {
            Ok(listed) => drop(offsets.insert(partition, listed.offset)),
            Err(error) => findings.warning(&partition.0, format!("a partition is not checked: {error}")),
        }
    }
    offsets
}

fn leader(clusters: &Clusters<'_>, (topic, index): &Partition) -> Option<NodeId> {
    clusters.metadata.partition(topic, *index)?.leader
}

async fn check_first_batches(
    clusters: &Clusters<'_>,
    reads: &[(&Partition, Offset)],
    findings: &mut Findings,
) {
    let clock = &clusters.node.runtime.clock;
    let deadline = clock.now().plus(FETCHES_TIMEOUT);
    let (mut waiting, mut in_flight) = (reads.iter(), FuturesUnordered::new());
    loop {
        for (partition, offset) in waiting.by_ref().take(FETCHES_MAX - in_flight.len()) {
            let Some(leader) = leader(clusters, partition) else { continue };
            match clusters.source.broker(leader).await {
                Ok(client) => in_flight.push(first_batch(clusters, client, partition, *offset)),
                Err(error) => return findings.error("", error.to_string()),
            }
        }
        if clock.now() >= deadline && !in_flight.is_empty() {
            break;
        }
        let Ok(next) = clock.timeout(deadline.since(clock.now()), in_flight.next()).await else { break };
        match next {
            None => return,
            Some(((topic, _), Err(SourceError::Code(ErrorCode::TOPIC_AUTHORIZATION_FAILED)))) => {
                findings.error(topic, denied("Read"));
            }
            Some(((topic, _), Err(error))) => {
                findings.warning(topic, format!("a partition is not checked: {error}"))
            }
            Some(((topic, _), Ok(Some(fault)))) => findings.error(topic, fault),
            Some((_, Ok(None))) => {}
        }
    }
    let left = waiting.len() + in_flight.len();
    findings.warning(
        "",
        format!("{left} partitions were not read within {FETCHES_TIMEOUT:?}: check them with --topics"),
    );
}

/// Returns the fault of the batch at `offset`.
async fn first_batch<'a>(
    clusters: &Clusters<'_>,
    client: Client,
    partition: &'a Partition,
    offset: Offset,
) -> (&'a Partition, Result<Option<String>, SourceError>) {
    let read = clusters.source.batch(&client, partition, offset).await;
    (partition, read.map(|batch| fault_of(&batch, partition.1)))
}

fn fault_of(records: &[u8], index: i32) -> Option<String> {
    match BatchHeader::parse(records).err()? {
        BatchError::Incomplete { .. } => None,
        BatchError::Magic(magic @ (0 | 1)) => Some(format!(
            "partition {index} begins with message format {magic}, which is not supported: set message.format.version in \
             the source to 0.11.0 or later, and begin behind the old records with --from"
        )),
        error => Some(format!(
            "the first batch of partition {index} is damaged ({error}): begin behind it with --from"
        )),
    }
}

/// `open` are the partitions with an open transaction, sorted.
async fn check_transactions(clusters: &Clusters<'_>, open: &[&Partition], findings: &mut Findings) {
    let mut led = BTreeMap::<NodeId, Vec<TopicRequest>>::new();
    for partition in open {
        let Some(leader) = leader(clusters, partition) else { continue };
        let topics = led.entry(leader).or_default();
        match topics.last_mut().filter(|topic| topic.name.as_str() == partition.0) {
            Some(topic) => topic.partition_indexes.push(partition.1),
            None => topics.push(
                TopicRequest::default()
                    .with_name(topic_name(&partition.0))
                    .with_partition_indexes(vec![partition.1]),
            ),
        }
    }
    let hanging_before = clusters.node.runtime.clock.wall_ms().saturating_sub(HANGING_AFTER_MS);
    for (leader, topics) in led {
        let request = DescribeProducersRequest::default().with_topics(topics);
        let described =
            async { clusters.source.call(&clusters.source.broker(leader).await?, &request).await }.await;
        if let Err(error) = &described {
            findings.warning("", format!("open transactions are not checked: {error}"));
        }
        for topic in described.unwrap_or_default().topics {
            for partition in &topic.partitions {
                let open = partition
                    .active_producers
                    .iter()
                    .filter(|producer| producer.current_txn_start_offset >= 0);
                let hanging = open.filter(|producer| (0..hanging_before).contains(&producer.last_timestamp));
                let Some(offset) = hanging.map(|producer| producer.current_txn_start_offset).min() else {
                    continue;
                };
                let text = format!(
                    "partition {} has a transaction from offset {offset} on whose last record is more than 15 minutes \
                     old. It blocks read_committed and the promotion: if it hangs, abort it in the source with \
                     kafka-transactions",
                    partition.partition_index
                );
                findings.warning(&topic.name, text);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_or_damaged_first_batch_is_a_fault() {
        let with_magic = |magic| [&[0; 16][..], &[magic], &[0; 60]].concat();
        assert!(fault_of(&with_magic(1), 3).unwrap().starts_with("partition 3 begins with message format 1"));
        assert!(fault_of(&with_magic(2), 3).unwrap().contains("is damaged (invalid batch length 0)"));
        assert_eq!(fault_of(&[], 3), None);
    }
}
