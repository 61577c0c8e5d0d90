//! Invariants of share groups. They compare the observations of the clients with the logs of the leaders.

mod completion;
mod deliveries;
mod states;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use completion::{check_history, not_converged};
use quorate_consensus::{
    ids::{Offset, PartitionId, TopicId},
    runtime::Moment,
};
pub(super) use states::check_snapshots;
use uuid::Uuid;

use self::deliveries::Deliveries;
use super::{Violation, ensure, records::running};
use crate::{
    client::share::{AcknowledgeType, Delivery, Exchange, ShareEvent},
    cluster::SimulatedCluster,
    expected::topic_of,
    topics::{OFFSETS, SHARE_STATE, Topic},
};

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    deliveries: BTreeMap<(&'static str, PartitionId), Deliveries>,
    ended_sessions: BTreeSet<Uuid>,
    /// The number of partitions that a topic had when a group had certainly started on it.
    initial_partitions: BTreeMap<(&'static str, TopicId), usize>,
    /// The highest log start offset of any replica, or the log end at the last loss of a coordinator.
    log_starts: BTreeMap<PartitionId, i64>,
    /// The log end offset of each leader, and since when it has it.
    log_ends: BTreeMap<PartitionId, (i64, Moment)>,
}

pub(super) fn check(cluster: &mut SimulatedCluster) -> Result<(), Violation> {
    let events = std::mem::take(&mut cluster.history.lock().shares.events);
    if !is_asserted(cluster) {
        return Ok(());
    }
    observe_logs(cluster);
    if forget_lost_states(cluster) {
        return Ok(());
    }
    events.into_iter().try_for_each(|(group, event)| apply(cluster, group, event))
}

fn is_asserted(cluster: &SimulatedCluster) -> bool {
    !cluster.shared.share_groups.is_empty()
}

/// Excuses the deliveries whose state a coordinator may have lost.
fn forget_lost_states(cluster: &mut SimulatedCluster) -> bool {
    let now = cluster.shared.clock.now();
    let is_lost = [OFFSETS, SHARE_STATE].iter().any(|topic| cluster.expected.may_have_lost(topic, now));
    if is_lost {
        let Observed { deliveries, initial_partitions, log_starts, log_ends, .. } =
            &mut cluster.checker.shares;
        (*deliveries, *initial_partitions) = Default::default();
        for (id, (end, _)) in log_ends {
            log_starts.entry(*id).and_modify(|start| *start = (*start).max(*end));
        }
    }
    is_lost
}

fn is_read_committed(cluster: &SimulatedCluster, group: &str) -> bool {
    cluster.shared.share_groups.iter().any(|one| one.name == group && one.is_read_committed)
}

fn partitions_of(cluster: &SimulatedCluster, topic: &Topic) -> Vec<PartitionId> {
    let image = cluster.expected.newest();
    let Some(topic) = image.topic(topic.name) else { return Vec::new() };
    (0..).take(topic.partitions.len()).map(|index| PartitionId { topic: topic.id, index }).collect()
}

fn name_of(cluster: &SimulatedCluster, group: &str, id: PartitionId) -> String {
    let topic = topic_of(&cluster.expected.newest(), id).map(|topic| topic.name.clone());
    format!("{group} on {}-{}", topic.as_deref().unwrap_or("a deleted topic"), id.index)
}

fn observe_logs(cluster: &mut SimulatedCluster) {
    let now = cluster.shared.clock.now();
    for one in running(cluster) {
        let (id, progress, observed) = (one.replica.partition, one.progress, &mut cluster.checker.shares);
        let start = observed.log_starts.entry(id).or_default();
        *start = progress.log_start.0.max(*start);
        if *one.replica.topic == *SHARE_STATE.name {
            cluster.counts.pruned_states = cluster.counts.pruned_states.max(start.unsigned_abs());
        }
        if !progress.leads {
            continue;
        }
        if observed.log_ends.get(&id).is_none_or(|(end, _)| *end != progress.log_end.0) {
            observed.log_ends.insert(id, (progress.log_end.0, now));
        }
        if cluster.expected.losses.of(id).overlaps(0..i64::MAX) {
            let epochs = one.replica.with_log(|log, _| log.epochs().clone());
            let epoch_at =
                |offset| epochs.epoch_for_offset(Offset(offset)).filter(|_| offset < progress.log_end.0);
            let of_partition = observed.deliveries.iter_mut().filter(|((_, of), _)| *of == id);
            of_partition.for_each(|(_, deliveries)| deliveries.mark_lost(progress.leader_epoch, epoch_at));
        }
    }
}

fn apply(cluster: &mut SimulatedCluster, group: &'static str, event: ShareEvent) -> Result<(), Violation> {
    tracing::debug!(group, ?event);
    let observed = &mut cluster.checker.shares;
    match event {
        ShareEvent::Fetched(exchange, deliveries) => {
            return check_fetch(cluster, group, exchange, deliveries);
        }
        ShareEvent::FetchLost(id, now) => observed.of(group, id).lose_fetch(now),
        ShareEvent::Acknowledging(session, id, sent) => observed.of(group, id).acknowledge(session, &sent),
        ShareEvent::Refused(id, sent) => observed.of(group, id).refuse(&sent),
        ShareEvent::Confirmed(exchange, sent) => {
            let accepted = sent.iter().filter(|(_, kind)| *kind == AcknowledgeType::Accept);
            cluster.counts.accepted += accepted.count() as u64;
            let name = name_of(cluster, group, exchange.id);
            return cluster.checker.shares.of(group, exchange.id).confirm(&name, exchange, &sent);
        }
        ShareEvent::SessionEnded(session) => observed.ended_sessions.extend([session]),
        ShareEvent::Reset(id, offset) => {
            *observed.of(group, id) = Deliveries::default();
            observed.of(group, id).reset = Some(offset);
            cluster.counts.share_resets += 1;
            cluster.note(format!("{} is reset to {offset}", name_of(cluster, group, id)));
        }
        ShareEvent::Deleted(topic) => {
            let is_deleted = |of: &str, id: TopicId| of == group && topic.is_none_or(|topic| topic == id);
            observed.deliveries.retain(|(of, id), _| !is_deleted(of, id.topic));
            observed.initial_partitions.retain(|(of, id), _| !is_deleted(of, *id));
            cluster.counts.share_deletions += 1;
            cluster.note(format!("the offsets of {group} are deleted, of the topic {topic:?}"));
            let left = states::live(cluster).into_iter().find(|(of, id)| is_deleted(of, id.topic));
            ensure!(67, left.is_none(), "the state of {left:?} remains after its deletion");
        }
    }
    Ok(())
}

fn check_fetch(
    cluster: &mut SimulatedCluster,
    group: &'static str,
    exchange: Exchange,
    deliveries: Vec<Delivery>,
) -> Result<(), Violation> {
    let (id, served, image) = (exchange.id, exchange.served, cluster.expected.newest());
    let (name, is_current) = (name_of(cluster, group, id), served.is_current(&image, id));
    let is_committed = is_read_committed(cluster, group);
    let lost = cluster.expected.losses.of(id);
    let observed = &mut cluster.checker.shares;
    let partition = observed.deliveries.entry((group, id)).or_default();
    let first = deliveries.first().map(|delivery| delivery.record.0);
    if let (true, Some(progress)) = (is_current, served.progress) {
        // A deposed leader may have a state from before a reset or a deletion.
        let reset = partition.reset.filter(|reset| !lost.contains(reset - 1));
        ensure!(
            63,
            first.is_none() || first >= reset,
            "{name}: {first:?} is delivered after a reset to {reset:?}"
        );
        let started = first.unwrap_or(progress.log_end.0);
        partition.latest = Some(partition.latest.map_or(started, |latest| latest.min(started)));
        let count = topic_of(&image, id).map_or(0, |topic| topic.partitions.len());
        observed.initial_partitions.entry((group, id.topic)).or_insert(count);
        let end = if is_committed { progress.last_stable } else { progress.high_watermark };
        let last = deliveries.last().map(|delivery| delivery.record.0);
        ensure!(16, last < Some(end.0), "{name}: {last:?} is delivered by a leader with {progress:?}");
    }
    for delivery in deliveries {
        partition.deliver(&name, (exchange, &observed.ended_sessions), delivery)?;
    }
    Ok(())
}

impl Observed {
    fn of(&mut self, group: &'static str, id: PartitionId) -> &mut Deliveries {
        self.deliveries.entry((group, id)).or_default()
    }
}
