//! `quorate consume`: reads records and prints them.
//!
//! It also decodes, filters and formats the records of `dump-log`, which reads segments without the code of the broker.

pub(super) mod formatter;
mod group;
mod last;
mod line_buffer;
pub(super) mod output;
mod reader;
mod share;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use self::{
    formatter::{Formatter, Marks},
    last::print_last,
    reader::Reader,
};
use super::args::{ConsumeArgs, Layout};
use crate::{
    Error,
    cluster::{ClusterClient, subject},
    offsets::{EARLIEST, Isolation, LATEST, list_visible_offsets},
    records::{Snapshot, TopicReader},
};

/// Kafka Streams commits every 100 ms.
const STABLE_TIMEOUT: Duration = Duration::from_secs(2);
const STABLE_BACKOFF: Duration = Duration::from_millis(20);

/// Reads and prints records until the end of each partition, or without end with `--follow`.
pub(crate) async fn run(args: &ConsumeArgs, mut cluster: ClusterClient) -> Result<(), Error> {
    let start = match args.offset.as_str() {
        "beginning" => EARLIEST,
        "end" => LATEST,
        number => number
            .parse()
            .ok()
            .filter(|offset| *offset >= 0)
            .ok_or_else(|| format!("--offset {number}: use a number from 0, 'beginning' or 'end'"))?,
    };
    if args.share.is_some() && args.print.has_filter() && !args.discard_unmatched {
        // A released record would return at once, until the delivery count limit discards it too.
        return Err("a share group cannot leave the records that do not match to other members: pass --discard-unmatched \
                    to accept them without printing them, or search the topic without --share".into());
    }
    let formatter = formatter(args)?;
    let topic = cluster.with_retries(async |cluster| cluster.topic(&args.topic, false).await).await?;
    match (&args.group, &args.share) {
        (Some(group), _) => {
            group::consume(cluster, Reader::new(topic, args, formatter.for_member())?, group, start).await
        }
        (_, Some(group)) => {
            Box::pin(share::consume(cluster, topic, args, group, formatter.for_member())).await
        }
        (None, None) => read_selected(cluster, Reader::new(topic, args, formatter)?, args, start).await,
    }
}

/// Decodes only if a flag needs it, so that a registry in the client file does not change the output of scripts.
fn formatter(args: &ConsumeArgs) -> Result<Formatter, Error> {
    let (print, layout) = (&args.print, args.print.layout(args.cluster.json).unwrap_or(Layout::Value));
    let decodes = layout == Layout::Jsonl || print.has_filter() || print.formats.is_given();
    let schemas = decodes.then(|| print.formats.schemas_of(&args.cluster)).transpose()?;
    let mut formatter = Formatter::new(print, layout, &args.topic, schemas.as_ref())?;
    formatter.marks = match (layout, args.isolation) {
        (Layout::Jsonl, None) => Marks::Binding,
        (Layout::Jsonl, Some(Isolation::ReadUncommitted)) => Marks::Shown,
        _ => Marks::Omitted,
    };
    Ok(formatter)
}

/// Reads all partitions, or the one of `--partition`.
async fn read_selected(
    mut cluster: ClusterClient,
    mut reader: Reader,
    args: &ConsumeArgs,
    start: i64,
) -> Result<(), Error> {
    let selected: BTreeSet<i32> =
        reader.topic.select(args.partition)?.iter().map(|partition| partition.index).collect();
    let mut topic = TopicReader { topic: reader.topic.clone() };
    let mut positions = if start >= 0 {
        selected.iter().map(|index| (*index, start)).collect()
    } else {
        let isolation = args.isolation.unwrap_or(Isolation::ReadUncommitted);
        offsets(&mut cluster, &args.topic, &selected, start, isolation).await?
    };
    let (mut ends, mut high_watermarks) = (BTreeMap::new(), BTreeMap::new());
    if !args.follow || args.last.is_some() || args.print.since.is_some() {
        let partitions = Vec::from_iter(selected.iter().copied());
        ends = if reader.formatter.is_jsonl() && !args.follow {
            reader.snapshot = Snapshot::take(&mut cluster, &mut topic, &partitions).await?;
            reader.snapshot.ends.clone()
        } else {
            topic.try_offsets(&mut cluster, &partitions, LATEST).await?
        };
        let beyond = ends.iter().find(|(index, end)| positions.get(index).is_some_and(|at| at > end));
        if let Some((partition, end)) = beyond {
            let subject = subject(&args.topic, *partition);
            return Err(format!("{subject}: offset {start} is beyond the log end offset {end}").into());
        }
        high_watermarks.clone_from(&ends);
        if reader.isolation == Isolation::ReadCommitted {
            ends = stable_ends(&mut cluster, &reader, &ends).await?;
        }
    }
    if let Some(since) = args.print.since {
        // After the ends, so that a record that is appended meanwhile is not missed. Older records may follow the first match.
        let firsts = offsets(&mut cluster, &args.topic, &selected, since, reader.isolation).await?;
        positions = ends.clone();
        positions.extend(firsts.into_iter().filter(|(_, first)| *first >= 0));
    }
    if let Some(count) = args.last {
        let searched = if reader.hides_uncommitted { &ends } else { &high_watermarks };
        let ranges = searched.iter().map(|(index, end)| (*index, *positions.get(index).unwrap_or(end)..*end));
        positions = print_last(&mut cluster, &mut reader, ranges.collect(), &ends, count as usize).await?;
    }
    let is_blocked = reader.formatter.is_jsonl() && !args.follow && ends != high_watermarks;
    reader.assign(positions, ends);
    while !reader.is_complete() {
        reader.read(&mut cluster).await?;
        if args.follow && args.partition.is_none() {
            assign_added_partitions(&mut cluster, &mut reader).await?;
        }
    }
    // A number of records may end anywhere.
    let is_counted = reader.remaining == 0 || args.last.is_some();
    if !is_counted && reader.may_divide_transaction(&mut cluster).await? {
        return Err(format!(
            "topic '{}' has running transactions, so the output may have only a part of a committed one: discard it, and repeat \
             the command when they have ended or with --follow",
            args.topic
        )
        .into());
    }
    if is_blocked {
        errorln!("quorate: topic '{}' has an open transaction, so the output may be incomplete", args.topic);
    }
    Ok(())
}

/// Lowers `ends` to the last stable offsets. An export first waits for the running transactions, as committed ones lie behind them.
async fn stable_ends(
    cluster: &mut ClusterClient,
    reader: &Reader,
    ends: &BTreeMap<i32, i64>,
) -> Result<BTreeMap<i32, i64>, Error> {
    let (partitions, begun) = (ends.keys().copied().collect(), cluster.runtime.clock.now());
    loop {
        let mut stable =
            offsets(cluster, &reader.topic.name, &partitions, LATEST, Isolation::ReadCommitted).await?;
        stable.values_mut().zip(ends.values()).for_each(|(stable, end)| *stable = (*stable).min(*end));
        if stable == *ends
            || !reader.snapshot.is_whole
            || cluster.runtime.clock.now().since(begun) > STABLE_TIMEOUT
        {
            return Ok(stable);
        }
        cluster.runtime.clock.sleep(STABLE_BACKOFF).await;
    }
}

/// Reads added partitions from their beginning, as all their records are new.
async fn assign_added_partitions(cluster: &mut ClusterClient, reader: &mut Reader) -> Result<(), Error> {
    let added: BTreeSet<i32> = (0..).take(reader.partition_count).skip(reader.positions.len()).collect();
    if !added.is_empty() {
        let mut positions = offsets(cluster, &reader.topic.name, &added, EARLIEST, reader.isolation).await?;
        positions.extend(&reader.positions);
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
) -> Result<BTreeMap<i32, i64>, Error> {
    let partitions = partitions.iter().map(|index| (name.to_owned(), *index)).collect();
    let found = cluster.with_retries(async |cluster| {
        let topic = cluster.topic(name, false).await?;
        list_visible_offsets(cluster, &[topic], &partitions, timestamp, isolation).await
    });
    Ok(found.await?.into_iter().map(|((_, index), offset)| (index, offset)).collect())
}
