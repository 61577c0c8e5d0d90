//! Reads the copies and their source, and compares them.

mod batches;
mod keys;

use std::collections::BTreeSet;

use quorate_metadata::{
    command::Id,
    configs::keys::topic::CLEANUP_POLICY,
    mirror::{
        MirrorState,
        action::{MirrorAction, Resume},
    },
};
use quorate_protocol::apis::ApiKey;

use self::batches::{Comparison, Mismatch, Range, Sides};
use super::{
    comparison::{
        self, Stage,
        copies::{self, Omissions},
    },
    operator::StepResult,
    reader::Bound,
    selection,
    session::Session,
    source,
    status::{MirrorStatus, PartitionStatus, TopicStatus, partitions},
    topic_configs,
    wording::{ROWS_MAX, counted, extent, some_of},
};
pub use crate::released::verify::*;
use crate::{Error, cluster::ClusterClient, terminal::units::size};

/// Compares the matching copies up to their high watermarks. If there are none, compares the promoted topics up to their
/// promotion. Fails if there is a difference, and otherwise ends the halts for tombstones that may have been missed.
pub async fn try_run(session: &mut Session<'_>, patterns: &[String]) -> Result<(), Error> {
    Box::pin(records(session, patterns)).await?;
    let status = session.try_status().await?;
    let names = selection::names(&selection::in_states(&status, patterns, MirrorState::is_copy));
    if !names.is_empty() {
        let mut source = session.try_open_source(&status).await?;
        let differences =
            Box::pin(copies::require(session, &mut source, &names, Stage::Copying, Omissions::default()))
                .await?;
        comparison::record(session, &differences);
    }
    Ok(())
}

/// Verifies copies in a time that does not depend on their size, unless tombstones may have been missed. Their leaders have checked
/// the checksum and the position of each batch while they copied it.
pub(super) async fn recent(
    session: &mut Session<'_>,
    status: &MirrorStatus,
    copies: &[TopicStatus],
) -> Result<(), Error> {
    let mut source = session.try_open_source(status).await?;
    let is_old = source::with_retries(&mut source, async |source| {
        Ok(source::any_broker(source).await?.offered_version(ApiKey::FETCH) < Some(13))
    });
    // Kafka before 3.1 ages tombstones by the times of files, so a missed one causes no halt.
    let mut whole = match is_old.await? {
        true => compacted(session.cluster, copies.iter().map(|topic| &topic.name)).await?,
        false => BTreeSet::new(),
    };
    let halted =
        copies.iter().filter(|topic| topic.partitions.iter().any(PartitionStatus::awaits_verification));
    whole.extend(halted.map(|topic| topic.name.clone()));
    let others = Vec::from_iter(copies.iter().filter(|topic| !whole.contains(&topic.name)).cloned());
    if !others.is_empty() {
        session.operator.record(StepResult::Verified {
            topics: &others,
            offsets: 0,
            bytes: 0,
            is_complete: false,
        });
        session
            .operator
            .show(&format!("verified {} during the copy, by the checksum of each batch", extent(&others)));
    }
    if whole.is_empty() { Ok(()) } else { Box::pin(records(session, &Vec::from_iter(whole))).await }
}

/// As [`run`], only for the records.
pub(super) async fn records(session: &mut Session<'_>, patterns: &[String]) -> Result<(), Error> {
    let status = session.try_status().await?;
    let mut topics = selection::select(&status, patterns)?;
    if patterns.is_empty() && status.copies().next().is_some() {
        topics.retain(|topic| topic.state.is_copy());
    }
    if topics.is_empty() {
        return Err(session.no_topics("status"));
    }
    let mut source = session.try_open_source(&status).await?;
    let mut sides = Sides::open(session, &mut source, &selection::names(&topics)).await?;
    let mut differences = other_topics(session, &sides, &topics);
    let provable = Box::pin(provable(session, &mut sides, &topics)).await?;
    let ranges = Box::pin(ranges(session, &mut sides, &topics)).await?;
    let Comparison { mismatches, bytes, offsets } = Box::pin(sides.compare(session, ranges)).await?;
    let (by_key, mut is_complete) =
        (compacted(session.cluster, mismatches.iter().map(|one| &one.partition.0)).await?, true);
    let mut compacted_count = 0;
    for Mismatch { partition, offset, text, .. } in mismatches {
        let name = format!("{}-{}", partition.0, partition.1);
        let (topic, index) = (partition.0.as_str(), Some(partition.1));
        if !by_key.contains(topic) {
            record_difference(session, topic, index, Some(offset), &text);
            differences.push(format!("{name} at offset {offset}: {text}"));
        } else if status.topic(&partition.0).is_some_and(|topic| topic.state.is_copy()) {
            compacted_count += 1;
            if let Some(text) = Box::pin(keys::compare(session, &mut sides, &partition)).await? {
                record_difference(session, topic, index, None, &text);
                differences.push(format!("{name}: {text}"));
            }
        } else {
            session
                .operator
                .warn(&format!("{name} is promoted and compacted, and not compared from offset {offset} on"));
            is_complete = false;
        }
    }
    if !differences.is_empty() {
        return Err(report_differences(session, &differences).into());
    }
    session.operator.record(StepResult::Verified { topics: &topics, offsets, bytes, is_complete });
    let line = summary(&topics, offsets, bytes, compacted_count);
    session.operator.show(&(line + if is_complete { "" } else { "; see the warnings" }));
    if !provable.is_empty() {
        let partitions = counted(provable.len(), "partition");
        session.try_alter(MirrorAction::Resume(Resume::new(provable))).await?;
        session.operator.show(&format!("no tombstone was missed, which ends the halt of {partitions}"));
    }
    Ok(())
}

fn summary(topics: &[TopicStatus], offsets: i64, bytes: u64, compacted_count: usize) -> String {
    let mut line = format!(
        "verified {}: {} ({}) are equal byte for byte",
        extent(topics),
        counted(offsets, "offset"),
        size(bytes)
    );
    if compacted_count > 0 {
        line += &format!(
            "; in {}, the last value of each key is equal",
            counted(compacted_count, "compacted partition")
        );
    }
    line
}

/// Returns the partitions whose halt ends if no key differs: those that reach the source's last stable offset. They have passed
/// all that it has compacted, and no transaction is open for lack of its marker.
async fn provable(
    session: &mut Session<'_>,
    sides: &mut Sides<'_>,
    topics: &[TopicStatus],
) -> Result<Vec<(Id, i32, Option<i64>)>, Error> {
    let halted =
        partitions(topics).filter(|(topic, one)| topic.state.takes_imports() && one.awaits_verification());
    let halted = Vec::from_iter(halted.map(|(topic, one)| (topic.id, (topic.name.clone(), one.index))));
    if halted.is_empty() {
        return Ok(Vec::new());
    }
    let theirs = sides.source_offsets(Bound::LastStable).await?;
    let wait = session.wait(Some(session.cluster.timeout));
    loop {
        let ours = sides.ours.try_offsets(session.cluster, Bound::LastStable).await?;
        let (reached, behind): (Vec<_>, Vec<_>) =
            halted.iter().partition(|(_, partition)| ours.get(partition) >= theirs.get(partition));
        if !behind.is_empty() {
            let names = some_of(behind.iter().map(|(_, (topic, index))| format!("{topic}-{index}")));
            let awaited = format!("the records and transaction markers of {names}");
            let Err(problem) = session.try_pause(wait, &awaited).await else { continue };
            session.check_interrupt()?;
            session.operator.warn(&format!("{problem}, so the halt remains"));
        }
        return Ok(reached.into_iter().map(|(id, (_, index))| (*id, *index, None)).collect());
    }
}

/// Compares the last batch of each partition.
pub(super) async fn tails(
    session: &mut Session<'_>,
    source: &mut ClusterClient,
    topics: &[TopicStatus],
) -> Result<(), Error> {
    let mut ranges = Vec::new();
    for topic in topics {
        ranges.extend(topic.progress().filter(|led| led.high_watermark > led.log_start).map(|led| Range {
            partition: (topic.name.clone(), led.index),
            start: led.high_watermark - 1,
            end: led.high_watermark,
        }));
    }
    let mut sides = Sides::open(session, source, &selection::names(topics)).await?;
    let mismatches = Box::pin(sides.compare(session, ranges)).await?.mismatches;
    let compacted = compacted(session.cluster, mismatches.iter().map(|one| &one.partition.0)).await?;
    let mut real =
        mismatches.iter().filter(|found| !(found.is_same_append && compacted.contains(&found.partition.0)));
    real.next().map_or(Ok(()), |Mismatch { partition: (topic, index), offset, text, .. }| {
        Err(format!(
            "{topic}-{index} differs at offset {offset}: {text}; run {}",
            session.command("verify", "")
        )
        .into())
    })
}

/// Describes the topics of the source that have another id or partition count.
fn other_topics(session: &mut Session<'_>, sides: &Sides<'_>, topics: &[TopicStatus]) -> Vec<String> {
    let differs = |topic: &TopicStatus| {
        let (name, found) = (&topic.name, sides.theirs.topic(&topic.name)?);
        let (ours, theirs) = (topic.partitions.len(), found.partitions.len());
        if !topic.follows(found.id) {
            return Some(format!("topic {name} was deleted and created again in the source"));
        }
        (ours != theirs && topic.state.is_copy()).then(|| {
            format!("topic {name} has {} here, and {theirs} in the source", counted(ours, "partition"))
        })
    };
    let differences = topics.iter().filter_map(|topic| {
        differs(topic).inspect(|text| record_difference(session, &topic.name, None, None, text))
    });
    differences.collect()
}

fn record_difference(
    session: &mut Session<'_>,
    topic: &str,
    partition: Option<i32>,
    offset: Option<i64>,
    text: &str,
) {
    session.operator.record(StepResult::Difference { topic, partition, offset, text });
}

/// Returns the offsets that both sides must have.
async fn ranges(
    session: &mut Session<'_>,
    sides: &mut Sides<'_>,
    topics: &[TopicStatus],
) -> Result<Vec<Range>, Error> {
    let ends = sides.ours.try_offsets(session.cluster, Bound::HighWatermark).await?;
    let our_starts = sides.ours.try_offsets(session.cluster, Bound::LogStart).await?;
    let their_starts = sides.source_offsets(Bound::LogStart).await?;
    let mut ranges = Vec::new();
    for (topic, one) in partitions(topics) {
        let partition = (topic.name.clone(), one.index);
        let end = if topic.state.is_copy() {
            ends.get(&partition).copied()
        } else {
            one.mirrored.promotion.map(|at| at.end)
        };
        let (Some(ours), Some(theirs), Some(end)) =
            (our_starts.get(&partition), their_starts.get(&partition), end)
        else {
            continue;
        };
        ranges.push(Range { partition, start: *ours.max(theirs), end });
    }
    Ok(ranges)
}

/// Returns the compacted topics among `names`. Their configs are copies of the source's.
async fn compacted(
    cluster: &mut ClusterClient,
    names: impl Iterator<Item = &String>,
) -> Result<BTreeSet<String>, Error> {
    let names = Vec::from_iter(BTreeSet::from_iter(names.cloned()));
    let mut described = Box::pin(topic_configs::describe(cluster, &names)).await?;
    described.retain(|_, configs| {
        configs.get(CLEANUP_POLICY.name).is_some_and(|policy| policy.value.contains("compact"))
    });
    Ok(described.into_keys().collect())
}

fn report_differences(session: &mut Session<'_>, differences: &[String]) -> String {
    differences.iter().take(ROWS_MAX).for_each(|line| session.operator.show(&format!("difference: {line}")));
    format!(
        "the copy has {} from the source, and must not be promoted. If {} shows no halt with its remedy, copy the topic again: \
         run {}, and then {}",
        counted(differences.len(), "difference"),
        session.command("status", ""),
        session.command("delete", "--topics TOPIC --delete-topics"),
        session.command("create", "--topics TOPIC")
    )
}
