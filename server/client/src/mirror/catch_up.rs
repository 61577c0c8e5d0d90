//! Waits until the copies have the records of the source.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::runtime::Moment;
use quorate_metadata::mirror::MirrorState;

use super::{
    selection,
    session::Session,
    status::{MirrorStatus, TopicStatus, partitions},
    wording::{self, named, some_of},
};
pub use crate::released::catch_up::*;
use crate::{Error, offsets::TopicPartition};

/// A source that is written to is always ahead. A mirror has caught up if it needs at most this time for the records that it
/// lacks.
const ROUND_MAX: Duration = Duration::from_secs(3);

/// The ends that the source has had since the beginning of a round.
#[derive(Default)]
struct Round {
    targets: BTreeMap<TopicPartition, i64>,
}

/// Waits until the matching topics have all records that the source had at the call, and are close behind it. Returns the
/// last status. Fails if a halted partition is not copied.
pub async fn try_wait(
    session: &mut Session<'_>,
    patterns: &[String],
    limit: Option<Duration>,
) -> Result<MirrorStatus, Error> {
    wait_since(session, patterns, limit, session.now()).await
}

/// As [`wait`], for the records that the source had at the time `begun`.
pub(super) async fn wait_since(
    session: &mut Session<'_>,
    patterns: &[String],
    limit: Option<Duration>,
    mut begun: Moment,
) -> Result<MirrorStatus, Error> {
    let (wait, mut round) = (session.wait(limit), Round::default());
    loop {
        let elapsed = session.now().since(begun);
        let status = session.try_status().await?;
        let mut selected = status.clone();
        selected.topics = selection::in_states(&status, patterns, |state| state == MirrorState::Mirroring);
        let partitions = selected.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.filter(|one| one.awaits_verification()).for_each(|one| one.mirrored.halt = None);
        session.check_halts(&selected.topics)?;
        let behind = round.behind(&selected.topics, elapsed);
        if behind.is_empty() {
            if elapsed <= ROUND_MAX || selected.lag() == 0 {
                return Ok(status);
            }
            (round, begun) = (Round::default(), session.now());
        }
        let awaited = format!("the copy of {}", some_of(&behind));
        if let Some(problem) = problem(&selected) {
            session.try_pause(wait, &format!("{awaited}: {problem}")).await?;
        } else if selected.lag() > 0 {
            let lagging = selected.topics.iter().filter(|topic| topic.lag() > 0);
            let text = format!("{}: copying {}", wording::lag(&selected), named(lagging));
            session.operator.progress(&text, Some(fraction(&selected)));
            session.try_sleep(wait, &format!("{awaited} ({})", wording::lag(&selected))).await?;
        } else {
            session.try_pause(wait, &format!("the source's ends of {}", some_of(&behind))).await?;
        }
    }
}

/// Waits for a complete import of the groups' offsets that begins now. After the client's timeout, the status has the error.
pub async fn try_offsets(session: &mut Session<'_>) -> Result<MirrorStatus, Error> {
    let wait = session.wait(Some(session.cluster.timeout));
    loop {
        let status = session.try_import_offsets().await?;
        let is_complete = status.groups.error.is_none() && !status.misses_groups;
        if is_complete || status.copies().next().is_none() {
            return Ok(status);
        }
        if session.try_pause(wait, "the import of the groups' offsets").await.is_err() {
            return Ok(status);
        }
    }
}

/// Returns the first reason why a partition is not copied now.
pub fn problem(status: &MirrorStatus) -> Option<String> {
    let of_broker = status.errors.iter().chain(&status.absent_brokers).next();
    let of_broker = of_broker.map(|(node, error)| format!("broker {node}: {error}"));
    of_broker.or_else(|| status.copies().find_map(partition_problem))
}

/// Returns the first error of a partition after which its fetch is repeated.
pub fn partition_problem(topic: &TopicStatus) -> Option<String> {
    topic.partitions.iter().find_map(|partition| {
        let error = partition.progress.as_ref()?.error.as_ref()?;
        Some(format!("{}-{}: {error}", topic.name, partition.index))
    })
}

fn fraction(status: &MirrorStatus) -> f64 {
    let progress = status.topics.iter().flat_map(TopicStatus::progress);
    let copied: f64 =
        progress.map(|led| led.high_watermark.saturating_sub(led.log_start).max(0) as f64).sum();
    copied / (copied + status.lag() as f64).max(1.0)
}

impl Round {
    /// Returns the partitions that have not reached an end that the source has reported in the last `elapsed`.
    fn behind(&mut self, topics: &[TopicStatus], elapsed: Duration) -> Vec<String> {
        let mut behind = Vec::new();
        for (topic, partition) in partitions(topics) {
            let key = (topic.name.clone(), partition.index);
            let progress = partition.progress.as_ref().filter(|progress| progress.is_verified);
            let is_recent = |age: u64| Duration::from_millis(age) < elapsed;
            let recent = progress.filter(|progress| progress.source_age_ms.is_some_and(is_recent));
            if let Some(end) = recent.and_then(|progress| progress.source_end) {
                // A source that has lost records reports a lower end.
                let target = self.targets.entry(key.clone()).or_insert(end);
                *target = end.min(*target);
            }
            if progress.zip(self.targets.get(&key)).is_none_or(|(led, target)| led.high_watermark < *target) {
                behind.push(format!("{}-{}", key.0, key.1));
            }
        }
        behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::testing::{progress, topic};

    #[test]
    fn a_round_ends_at_the_first_end_that_the_source_has_reported_since_its_beginning() {
        let (mut round, mut topics) = (Round::default(), [topic("a", MirrorState::Mirroring)]);
        for (end, source_end, age_ms, is_behind) in
            [(10, 10, 5000, true), (10, 20, 0, true), (20, 30, 0, false)]
        {
            let mut led = progress(0, end, source_end);
            led.source_age_ms = Some(age_ms);
            topics[0].partitions[0].progress = Some(led);
            assert_eq!(
                round.behind(&topics, Duration::from_secs(1)).len(),
                usize::from(is_behind),
                "{source_end}"
            );
        }
    }
}
