//! `quorate consume`: reads records and prints their values.

mod group;
mod line_buffer;
mod output;
mod reader;
mod share;

use std::collections::{BTreeMap, BTreeSet};

use self::reader::Reader;
use super::args::ConsumeArgs;
use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    offsets::{EARLIEST, Isolation, LATEST, TopicPartition, list_visible_offsets},
};

/// Reads and prints records until the end of each partition, or without end with `--follow`.
///
/// # Errors
/// The message for the user.
pub(crate) async fn run(args: &ConsumeArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let start = match args.offset.as_str() {
        "beginning" => EARLIEST,
        "end" => LATEST,
        number => number
            .parse()
            .ok()
            .filter(|offset| *offset >= 0)
            .ok_or_else(|| format!("--offset {number}: use a number from 0, 'beginning' or 'end'"))?,
    };
    let topic = cluster.retry(async |cluster| cluster.topic(&args.topic, false).await).await?;
    let outcome = match (&args.group, &args.share) {
        (Some(group), _) => group::consume(cluster, Reader::new(topic, args)?, group, start).await,
        (_, Some(group)) => Box::pin(share::consume(cluster, topic, args, group)).await,
        (None, None) => read_selected(cluster, topic, args, start).await,
    };
    match outcome {
        // The reader of the standard output has closed it.
        Err(problem) if problem.is_empty() => Ok(()),
        outcome => outcome,
    }
}

/// Reads all partitions, or the one of `--partition`.
async fn read_selected(
    mut cluster: ClusterClient,
    topic: TopicDescription,
    args: &ConsumeArgs,
    start: i64,
) -> Result<(), String> {
    let selected: BTreeSet<i32> =
        topic.select(args.partition)?.iter().map(|partition| partition.index).collect();
    let name = &topic.name;
    let mut find = async |timestamp, isolation| {
        cluster.retry(async |cluster| offsets(cluster, name, &selected, timestamp, isolation).await).await
    };
    let positions = if start >= 0 {
        selected.iter().map(|index| (*index, start)).collect()
    } else {
        find(start, args.isolation).await?
    };
    let mut ends = BTreeMap::new();
    if !args.follow {
        ends = find(LATEST, Isolation::ReadUncommitted).await?;
        let beyond = ends.iter().find(|(index, end)| positions.get(index).is_some_and(|at| at > end));
        if let Some((partition, end)) = beyond {
            return Err(format!(
                "partition {partition} of topic '{name}': offset {start} is beyond the log end offset {end}"
            ));
        }
        if args.isolation == Isolation::ReadCommitted {
            ends = find(LATEST, args.isolation).await?;
        }
    }
    let mut reader = Reader::new(topic, args)?;
    reader.assign(positions, ends);
    while !reader.is_complete() {
        reader.read(&mut cluster).await?;
        if args.follow && args.partition.is_none() {
            assign_added_partitions(&mut cluster, &mut reader).await?;
        }
    }
    Ok(())
}

/// Reads added partitions from their beginning, as all their records are new.
async fn assign_added_partitions(cluster: &mut ClusterClient, reader: &mut Reader) -> Result<(), String> {
    let added: BTreeSet<i32> = (0..).take(reader.partition_count).skip(reader.positions().len()).collect();
    if !added.is_empty() {
        let name = &reader.topic.name;
        let mut positions = cluster
            .retry(async |cluster| offsets(cluster, name, &added, EARLIEST, reader.isolation).await)
            .await?;
        positions.extend(reader.positions());
        reader.assign(positions, BTreeMap::new());
    }
    Ok(())
}

/// Requests the offsets of a topic's partitions for `timestamp`.
async fn offsets(
    cluster: &mut ClusterClient,
    name: &str,
    partitions: &BTreeSet<i32>,
    timestamp: i64,
    isolation: Isolation,
) -> Result<BTreeMap<i32, i64>, AttemptError> {
    let topic = cluster.topic(name, false).await?;
    let partitions: BTreeSet<TopicPartition> =
        partitions.iter().map(|index| (name.to_owned(), *index)).collect();
    let found = list_visible_offsets(cluster, &[topic], &partitions, timestamp, isolation).await?;
    Ok(found.into_iter().map(|((_, index), offset)| (index, offset)).collect())
}
