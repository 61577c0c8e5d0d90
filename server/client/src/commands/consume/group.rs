//! Reads a topic as a member of a consumer group.

use std::{collections::BTreeMap, slice, time::Duration};

use quorate_consensus::runtime::Moment;
use quorate_protocol::errors::ErrorCode;

use super::{offsets, reader::Reader};
use crate::{
    Error,
    cluster::ClusterClient,
    groups::{commit_offsets, fetch_offsets, member::Member},
    offsets::{EARLIEST, Isolation, LATEST},
    terminal::signals::Signals,
};

/// The interval of commits and heartbeats. Another member that joins waits as long for its partitions.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Reads and prints the assigned partitions from their committed offsets, and commits the offsets of the printed records.
/// Partitions without a committed offset are read from `start`, an offset or a timestamp of ListOffsets.
pub(super) async fn consume(
    cluster: ClusterClient,
    reader: Reader,
    group: &str,
    start: i64,
) -> Result<(), Error> {
    let mut signals = Signals::new().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    let member = Member::new(group, &reader.topic.name);
    let next_heartbeat = cluster.runtime.clock.now();
    let mut consumer =
        GroupConsumer { cluster, reader, member, start, committed: BTreeMap::new(), next_heartbeat };
    let outcome = tokio::select! { biased;
        _ = signals.next() => Ok(()),
        outcome = consumer.read() => outcome,
    };
    let finish = async {
        let committed = consumer.commit().await;
        let left = consumer.member.leave(&mut consumer.cluster).await;
        outcome.and(committed).and(left)
    };
    tokio::select! { biased;
        _ = signals.next() => Err(format!("interrupted before this member has left group '{group}'").into()),
        finished = finish => finished,
    }
}

struct GroupConsumer {
    cluster: ClusterClient,
    reader: Reader,
    member: Member,
    start: i64,
    /// The committed offsets of the assigned partitions.
    committed: BTreeMap<i32, i64>,
    next_heartbeat: Moment,
}

impl GroupConsumer {
    async fn read(&mut self) -> Result<(), Error> {
        loop {
            self.join().await?;
            while !self.reader.is_complete() {
                if self.cluster.runtime.clock.now() >= self.next_heartbeat {
                    self.commit().await?;
                    self.next_heartbeat = self.cluster.runtime.clock.now().plus(HEARTBEAT_INTERVAL);
                    if !self.member.heartbeat(&mut self.cluster).await?
                        || self.member.has_unassigned_partitions(&mut self.cluster).await?
                    {
                        break;
                    }
                }
                if self.reader.positions.is_empty() {
                    self.cluster.runtime.clock.sleep_until(self.next_heartbeat).await;
                } else {
                    self.reader.read(&mut self.cluster).await?;
                }
            }
            if self.reader.is_complete() {
                if self.reader.may_divide_transaction(&mut self.cluster).await? {
                    errorln!(
                        "quorate: topic '{}' has running transactions, so its last committed ones may be incomplete here: the next \
                         run of this group continues them",
                        self.reader.topic.name
                    );
                }
                return Ok(());
            }
        }
    }

    /// Joins the group, and continues at the committed offsets of the assigned partitions.
    async fn join(&mut self) -> Result<(), Error> {
        // The partitions may belong to other members from now on.
        self.reader.assign(BTreeMap::new(), BTreeMap::new());
        let assigned = self.member.join(&mut self.cluster).await?;
        self.next_heartbeat = self.cluster.runtime.clock.now().plus(HEARTBEAT_INTERVAL);
        let (group, topic) = (&self.member.group, &self.reader.topic.name);
        let (cluster, isolation) = (&mut self.cluster, self.reader.isolation);
        let committed =
            cluster.with_retries(async |cluster| fetch_offsets(cluster, group, isolation).await).await?;
        let starts = offsets(cluster, topic, &assigned, EARLIEST, isolation).await?;
        let ends = offsets(cluster, topic, &assigned, LATEST, isolation).await?;
        // A committed offset above the last stable offset is still in the log.
        let log_ends = offsets(cluster, topic, &assigned, LATEST, Isolation::ReadUncommitted).await?;
        let own =
            committed.into_iter().filter(|((name, index), _)| name == topic && assigned.contains(index));
        self.committed = own.map(|((_, index), offset)| (index, offset)).collect();
        let mut positions = BTreeMap::new();
        for (index, end) in &ends {
            let log_start = starts.get(index).copied().unwrap_or_default();
            let log_end = *log_ends.get(index).unwrap_or(end);
            let in_log = |offset: &i64| (log_start..=log_end).contains(offset);
            let committed = self.committed.get(index).copied();
            if let Some(offset) = committed.filter(|offset| !in_log(offset)) {
                errorln!(
                    "partition {index}: the committed offset {offset} is not in the log any more; reading from --offset"
                );
            }
            let is_added = self.reader.topic.partitions.iter().all(|partition| partition.index != *index);
            let start = match self.start {
                _ if is_added => log_start,
                EARLIEST => log_start,
                LATEST => *end,
                offset => offset.clamp(log_start, log_end),
            };
            positions.insert(*index, committed.filter(in_log).unwrap_or(start));
        }
        self.reader.assign(positions, ends);
        Ok(())
    }

    /// Commits the positions that have changed.
    async fn commit(&mut self) -> Result<(), Error> {
        let mut changed = self.reader.positions.clone();
        changed.retain(|index, at| self.committed.get(index) != Some(&*at));
        if changed.is_empty() {
            return Ok(());
        }
        let topic = &self.reader.topic;
        let offsets = changed.iter().map(|(index, at)| ((topic.name.clone(), *index), *at)).collect();
        let (group, membership) = (&self.member.group, &self.member.membership);
        let committed = self.cluster.with_retries(async |cluster| {
            commit_offsets(cluster, (group, membership), slice::from_ref(topic), &offsets).await
        });
        match committed.await? {
            ErrorCode::NONE => self.committed.extend(changed),
            ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::REBALANCE_IN_PROGRESS => {
                errorln!(
                    "group '{group}' has rebalanced before the last offsets were committed: some records will be read again"
                );
            }
            error => return Err(format!("group '{group}': the offsets were not committed: {error}").into()),
        }
        Ok(())
    }
}
