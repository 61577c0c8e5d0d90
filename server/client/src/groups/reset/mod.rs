//! Moves the committed offsets of a group without members.

mod selection;
mod target;

use std::collections::BTreeMap;

use quorate_protocol::errors::ErrorCode;

pub use self::{
    selection::TopicPartitions,
    target::{Reset, Target},
};
use self::{selection::select, target::Log};
use super::{
    Membership, alter_share_offsets, commit_offsets, committed_offsets,
    describe::{SHARE, describe_with_type},
    group_error, share_start_offsets,
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, error_text, subject},
    offsets::{EARLIEST, LATEST, TopicPartition, list_offsets},
};

/// The old and new offsets of a group.
pub struct Plan {
    pub resets: BTreeMap<TopicPartition, Reset>,
    group: String,
    topics: Vec<TopicDescription>,
    is_share: bool,
}

impl Plan {
    /// Computes the new offsets. An empty `scope` selects all partitions with a committed offset.
    pub async fn new(
        cluster: &mut ClusterClient,
        group: &str,
        scope: &[TopicPartitions],
        target: Target,
    ) -> Result<Self, AttemptError> {
        Self::compute(cluster, group, scope, target, false).await
    }

    /// As [`Plan::new`]. A group that does not exist becomes a share group, and one of another type is an error.
    pub async fn for_share_group(
        cluster: &mut ClusterClient,
        group: &str,
        scope: &[TopicPartitions],
        target: Target,
    ) -> Result<Self, AttemptError> {
        Self::compute(cluster, group, scope, target, true).await
    }

    /// Returns true if the offsets are the start offsets of a share group.
    pub fn is_share(&self) -> bool {
        self.is_share
    }

    /// A group that does not exist yet can also get offsets.
    async fn compute(
        cluster: &mut ClusterClient,
        group: &str,
        scope: &[TopicPartitions],
        target: Target,
        must_be_share: bool,
    ) -> Result<Self, AttemptError> {
        let is_share = match describe_with_type(cluster, group).await? {
            Some((_, found)) if !found.members.is_empty() => {
                return Err(group_error(ErrorCode::NON_EMPTY_GROUP, group));
            }
            Some((SHARE, _)) => true,
            Some((other, _)) if must_be_share => {
                let problem = format!("group '{group}' is a {other} group, not a share group");
                return Err(AttemptError::Fatal(problem));
            }
            _ => must_be_share,
        };
        if is_share && matches!(target, Target::Shift(_)) {
            return Err(AttemptError::Fatal(format!(
                "share group '{group}' cannot be shifted, because records above its start offset may be finished: reset it to \
                 an offset or a time"
            )));
        }
        let committed = if is_share {
            share_start_offsets(cluster, group).await?
        } else {
            committed_offsets(cluster, group).await?
        };
        let (topics, partitions) = select(cluster, scope, &committed).await?;
        if partitions.is_empty() {
            return Err(AttemptError::Fatal(format!(
                "group '{group}' has no committed offsets; select its topics with --topic"
            )));
        }
        let starts = list_offsets(cluster, &topics, &partitions, EARLIEST).await?;
        let ends = list_offsets(cluster, &topics, &partitions, LATEST).await?;
        let at_time = match target {
            // Negative timestamps stand for the ends of the log.
            Target::Time(time_ms) => list_offsets(cluster, &topics, &partitions, time_ms.max(0)).await?,
            _ => BTreeMap::new(),
        };
        let mut resets = BTreeMap::new();
        for partition in partitions {
            let offset =
                |offsets: &BTreeMap<TopicPartition, i64>| offsets.get(&partition).copied().unwrap_or(-1);
            let log = Log { start: offset(&starts), end: offset(&ends), at_time: offset(&at_time) };
            let from = committed.get(&partition).copied().filter(|offset| *offset >= 0);
            let failed =
                |problem| AttemptError::Fatal(format!("{}: {problem}", subject(&partition.0, partition.1)));
            let reset = Reset::new(target, from, log).map_err(failed)?;
            resets.insert(partition, reset);
        }
        Ok(Self { resets, group: group.to_owned(), topics, is_share })
    }

    /// Returns the offsets as one line, for [`Plan::restore`].
    pub fn save(&self) -> String {
        let entry =
            |(partition, reset): (_, &Reset)| format!("{}{}", entry_prefix(partition, reset), reset.to);
        Vec::from_iter(self.resets.iter().map(entry)).join(" ")
    }

    /// Replaces the new offsets with those of an earlier plan, so that a reset to the end of a log does not skip the records
    /// since its preview. Returns `None` if the partitions or their committed offsets differ, or a log lacks a saved offset.
    pub fn restore(mut self, saved: &str) -> Option<Self> {
        let mut entries = saved.split(' ');
        for (partition, reset) in &mut self.resets {
            let offset = entries.next()?.strip_prefix(&entry_prefix(partition, reset))?;
            *reset = reset.with_offset(offset.parse().ok()?)?;
        }
        entries.next().is_none().then_some(self)
    }

    /// Commits the new offsets.
    pub async fn try_commit(&self, cluster: &mut ClusterClient) -> Result<(), Error> {
        let Self { resets, group, topics, is_share } = self;
        let offsets: BTreeMap<TopicPartition, i64> =
            resets.iter().map(|(partition, reset)| (partition.clone(), reset.to)).collect();
        let committed = cluster.with_retries(async |cluster| {
            if *is_share {
                alter_share_offsets(cluster, group, &offsets).await
            } else {
                commit_offsets(cluster, (group, &Membership::none()), topics, &offsets).await
            }
        });
        let error = match committed.await? {
            ErrorCode::NONE => return Ok(()),
            // A consumer has joined in the meantime.
            ErrorCode::UNKNOWN_MEMBER_ID => ErrorCode::NON_EMPTY_GROUP,
            error => error,
        };
        Err(error_text(error, &format!("group '{group}'"), None).into())
    }
}

/// The part of a saved entry that must not have changed.
fn entry_prefix((topic, index): &TopicPartition, reset: &Reset) -> String {
    format!("{topic}:{index}:{}:", reset.from.unwrap_or(-1))
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    fn to_latest(committed: &[Option<i64>], start: i64, end: i64) -> Plan {
        let log = Log { start, end, at_time: -1 };
        let resets = (0..)
            .zip(committed)
            .map(|(index, from)| (("t".to_owned(), index), Reset::new(Target::Latest, *from, log).unwrap()));
        Plan { resets: resets.collect(), group: "g".to_owned(), topics: Vec::new(), is_share: false }
    }

    #[test]
    fn a_restored_plan_does_not_skip_newer_records() {
        let saved = to_latest(&[Some(3), None], 0, 10).save();
        let restored = to_latest(&[Some(3), None], 0, 15).restore(&saved).unwrap();
        let offsets: Vec<_> = restored.resets.values().map(|reset| (reset.to, reset.lag())).collect();
        assert_eq!(offsets, [(10, 5); 2]);
    }

    #[test]
    fn an_outdated_plan_is_not_restored() {
        let saved = to_latest(&[Some(3), None], 0, 10).save();
        for (change, plan) in [
            ("commit", to_latest(&[Some(4), None], 0, 10)),
            ("first commit", to_latest(&[Some(3), Some(0)], 0, 10)),
            ("fewer partitions", to_latest(&[Some(3)], 0, 10)),
            ("more partitions", to_latest(&[Some(3), None, None], 0, 10)),
            ("retention", to_latest(&[Some(3), None], 11, 20)),
            ("truncation", to_latest(&[Some(3), None], 0, 9)),
        ] {
            assert!(plan.restore(&saved).is_none(), "{change}");
        }
    }

    #[test]
    fn damaged_text_restores_no_offset_outside_of_the_log() {
        let rng = Rng::seeded(1);
        let plan = || to_latest(&[Some(3), None], 2, 10);
        let damage = ["", " ", ":", "-", "0", "7", "ä", "99999999999999999999"];
        for _ in 0..1000 {
            let mut saved = plan().save();
            let at = rng.below(saved.len() as u64) as usize;
            saved.replace_range(at..=at, damage[rng.below(damage.len() as u64) as usize]);
            let Some(restored) = plan().restore(&saved) else { continue };
            assert!(restored.resets.values().all(|reset| (2..=10).contains(&reset.to)), "{saved}");
        }
    }
}
