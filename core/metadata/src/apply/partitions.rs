//! Changes of partitions: AlterPartition and ElectLeaders requests, and the effects of broker states and configs.

use std::{collections::BTreeSet, ops::RangeBounds};

use quorate_consensus::ids::{BrokerEpoch, NodeId, PartitionId, TopicId};

use super::{
    draft::{current_broker, find, store},
    outcome::{AlterPartitionError, CommandOutput, ElectionError, Rejection},
    reassignments,
};
use crate::{
    command::{AlterPartitions, ElectLeaders, Election, IsrChange, uuid},
    election::{self, Change, Exhausted, Loss, Rules},
    image::{Image, Nodes, Partition, Topic},
    longest_log::LogSummary,
    settings,
    version::{self, MetadataVersion},
};

/// A new ISR for a partition.
pub(super) struct Wanted {
    pub(super) isr: Nodes,
    pub(super) loss: Option<Loss>,
    /// A replica whose log summary is dropped.
    pub(super) leaving: Option<NodeId>,
}

/// Changes every partition for which `decide` wants something.
pub(super) fn change_all(
    draft: &mut Image,
    decide: impl Fn(&Image, &Topic, &Partition) -> Option<Wanted>,
) -> Result<(), Rejection> {
    change_each(draft, |image, topic, _, partition| decide(image, topic, partition))
}

/// As [`change_all`], for a decision that depends on the partition's number.
pub(super) fn change_each(
    draft: &mut Image,
    decide: impl Fn(&Image, &Topic, usize, &Partition) -> Option<Wanted>,
) -> Result<(), Rejection> {
    change_in(draft, .., decide)
}

/// As [`change_each`], for the topics with these ids.
pub(super) fn change_in(
    draft: &mut Image,
    topics: impl RangeBounds<TopicId>,
    decide: impl Fn(&Image, &Topic, usize, &Partition) -> Option<Wanted>,
) -> Result<(), Rejection> {
    let mut changes = Vec::new();
    for (_, topic) in draft.topics.range(topics) {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let Some(wanted) = decide(draft, topic, index, partition) else { continue };
            let change = partition_change(draft, topic, partition, &wanted)?;
            let index = i32::try_from(index).map_err(|_| Exhausted)?;
            changes.push((PartitionId { topic: topic.id, index }, change));
        }
    }
    for (id, change) in changes {
        replace(draft, id, change)?;
    }
    Ok(())
}

/// Elects leaders for partitions without one, if the changed state permits it.
pub(super) fn elect_offline_partitions(
    draft: &mut Image,
    concerned: impl Fn(&Topic, &Partition) -> bool,
) -> Result<(), Rejection> {
    change_all(draft, |_, topic, partition| {
        (!partition.has_leader() && concerned(topic, partition)).then(|| unchanged(partition))
    })
}

/// The ISR that a partition has: for what else may follow from a changed rule.
pub(super) fn unchanged(partition: &Partition) -> Wanted {
    Wanted { isr: partition.isr.clone(), loss: None, leaving: None }
}

/// ISRs that a leader proposes, each with its own result (KIP-497, KIP-841, KIP-903).
pub(super) fn alter(draft: &mut Image, command: &AlterPartitions) -> Result<CommandOutput, Rejection> {
    let sender = NodeId(command.node);
    current_broker(draft, sender, command.broker_epoch)?;
    let mut results = Vec::with_capacity(command.changes.len());
    for change in &command.changes {
        results.push(match alter_one(draft, sender, change) {
            Ok(partition) => Ok(partition),
            Err(Refused::Error(error)) => Err(error),
            Err(Refused::Exhausted) => return Err(Rejection::Exhausted),
        });
    }
    Ok(CommandOutput::Altered(results))
}

/// Runs the requested elections. Each has its own result (KIP-460).
pub(super) fn elect(draft: &mut Image, command: &ElectLeaders) -> Result<CommandOutput, Rejection> {
    let Ok(election) = Election::try_from(command.election) else {
        return Err(Rejection::Malformed("an election is preferred or unclean"));
    };
    if !command.demoted.is_empty() {
        version::require(draft, MetadataVersion::DemotedBrokers)?;
    }
    let demoted: Nodes = command.demoted.iter().copied().map(NodeId).collect();
    let mut results = Vec::with_capacity(command.partitions.len());
    for key in &command.partitions {
        let id = PartitionId { topic: TopicId(uuid(key.topic)), index: key.partition };
        results.push(match elect_one(draft, id, election, &demoted) {
            Ok(()) => Ok(()),
            Err(Unelected::Error(error)) => Err(error),
            Err(Unelected::Exhausted) => return Err(Rejection::Exhausted),
        });
    }
    Ok(CommandOutput::Elected(results))
}

enum Refused {
    Error(AlterPartitionError),
    Exhausted,
}

enum Unelected {
    Error(ElectionError),
    Exhausted,
}

impl From<AlterPartitionError> for Refused {
    fn from(error: AlterPartitionError) -> Self {
        Self::Error(error)
    }
}

impl From<Exhausted> for Refused {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

impl From<ElectionError> for Unelected {
    fn from(error: ElectionError) -> Self {
        Self::Error(error)
    }
}

impl From<Exhausted> for Unelected {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

fn alter_one(draft: &mut Image, sender: NodeId, change: &IsrChange) -> Result<Partition, Refused> {
    let id = PartitionId { topic: TopicId(uuid(change.topic)), index: change.partition };
    if change.withdraws {
        return withdraw(draft, id, sender, change);
    }
    if let Some(log) = &change.log {
        return report(draft, id, LogSummary { node: sender.0, ..log.clone() }, change);
    }
    let (topic, partition) = find(draft, id).ok_or(AlterPartitionError::UnknownPartition)?;
    permit(draft, partition, sender, change)?;
    let isr: Nodes = change.isr.iter().map(|member| NodeId(member.node)).collect();
    let recovered = Partition { recovering: change.recovering, ..partition.clone() };
    let wanted = Wanted { isr, loss: None, leaving: None };
    let mut result = partition_change(draft, &topic, &recovered, &wanted)?;
    // With a second reference, each change of a request would copy a chunk of partitions.
    drop(topic);
    let unnumbered = result.after.partition_epoch == partition.partition_epoch;
    if unnumbered && change.recovering != partition.recovering {
        // The end of a recovery is a change of its own.
        result.after.partition_epoch.0 = partition.partition_epoch.0.checked_add(1).ok_or(Exhausted)?;
    }
    replace(draft, id, result)?;
    // The change may have completed a reassignment.
    Ok(draft.partition(id).cloned().ok_or(AlterPartitionError::UnknownPartition)?)
}

/// Adds the summary of a log to a partition without a leader, and elects one if it was the last that was awaited.
fn report(
    draft: &mut Image,
    id: PartitionId,
    log: LogSummary,
    change: &IsrChange,
) -> Result<Partition, Refused> {
    let (topic, partition) = find(draft, id).ok_or(AlterPartitionError::UnknownPartition)?;
    permit_version(partition, change)?;
    let mut reported = partition.without_log_summary(NodeId(log.node));
    let is_valid = partition.has_replica(NodeId(log.node)) && log.epochs.len() <= LogSummary::EPOCHS_MAX;
    let Some(summaries) = reported.log_summaries.as_mut().filter(|_| is_valid) else {
        return Err(AlterPartitionError::Invalid("only a replica without a leader reports its log").into());
    };
    let trusts_start = version::has_mirror_version(draft) && !partition.was_passed_over(NodeId(log.node));
    summaries.push(if trusts_start { log.with_committed_start() } else { log });
    let result = partition_change(draft, &topic, &reported, &unchanged(&reported))?;
    drop(topic);
    let after = result.after.clone();
    replace(draft, id, result)?;
    Ok(after)
}

/// Removes a replica with a damaged log from ISR and ELR, if another replica is complete. A new leader epoch begins even if
/// the leader stays: the leader forgets the fetch position of the replica, which may truncate its log, and adds it to
/// the ISR only after another fetch.
///
/// Without another complete replica, the sender withdraws if the end of its log is known, so that the longest log can be
/// compared with it, if the log is absent, or if unclean elections are enabled.
/// A damaged replica does not lead while the partition has others, even
/// if they are offline: they would truncate their logs to the readable part of its own. A sole replica leads with the records
/// before the damage. An [interrupted](LogSummary::INTERRUPTED) leader only gets a new epoch.
fn withdraw(
    draft: &mut Image,
    id: PartitionId,
    sender: NodeId,
    change: &IsrChange,
) -> Result<Partition, Refused> {
    let (topic, partition) = find(draft, id).ok_or(AlterPartitionError::UnknownPartition)?;
    permit_version(partition, change)?;
    if change.partition_epoch < partition.partition_epoch.0 {
        return Err(AlterPartitionError::InvalidUpdateVersion.into());
    }
    if !partition.has_replica(sender) {
        return Err(AlterPartitionError::Invalid("only a replica withdraws").into());
    }
    let before = partition.clone();
    let permits_unclean = settings::unclean_election(draft, &topic);
    let has_successor = before.isr.iter().chain(&before.elr).any(|node| *node != sender);
    let has_others = before.replicas.len() > 1;
    // An added replica without records must not replace the only one with some.
    let has_only_empty_others = draft.reassignments.contains_key(&id)
        && before.replicas.iter().all(|node| *node == sender || before.has_lost_log(*node));
    let compares_logs = has_others || before.log_summaries.is_some();
    let log =
        change.log.as_ref().filter(|_| compares_logs && version::of(draft) >= MetadataVersion::LongestLog);
    let may_return = log.is_some_and(LogSummary::is_absent) && version::has_mirror_version(draft);
    let unusable = if may_return { Loss::Damage(sender) } else { Loss::Log(sender) };
    let loss = match log {
        Some(log) if !log.is_damaged => Some(Loss::Damage(sender)),
        _ if has_successor => Some(unusable),
        _ if !has_others || has_only_empty_others => None,
        _ if permits_unclean || may_return => Some(unusable),
        _ => log.and_then(|log| log.written_end).map(|_| Loss::Damage(sender)),
    };
    let is_interrupted = change.log.as_ref().is_some_and(|log| log.start == LogSummary::INTERRUPTED);
    let result = if is_interrupted && before.leader == sender && version::has_mirror_version(draft) {
        election::lead_again(&before)?
    } else if loss.is_some() {
        let isr = before.isr.iter().copied().filter(|node| *node != sender).collect();
        let mut result =
            partition_change(draft, &topic, &before, &Wanted { isr, loss, leaving: Some(sender) })?;
        election::renew(&before, &mut result.after)?;
        result
    } else if !has_others && permits_unclean && draft.is_active(sender) {
        election::lead_with_rest(&before, sender)?
    } else {
        return Err(AlterPartitionError::Invalid("no other replica is complete").into());
    };
    let after = result.after.clone();
    replace(draft, id, result)?;
    Ok(after)
}

fn permit_version(partition: &Partition, change: &IsrChange) -> Result<(), AlterPartitionError> {
    if change.leader_epoch > partition.leader_epoch.0 || change.partition_epoch > partition.partition_epoch.0
    {
        return Err(AlterPartitionError::NotController);
    }
    if change.leader_epoch < partition.leader_epoch.0 {
        return Err(AlterPartitionError::FencedLeaderEpoch);
    }
    Ok(())
}

/// Kafka's checks, in Kafka's order (`ReplicationControlManager.validateAlterPartitionData`).
fn permit(
    draft: &Image,
    partition: &Partition,
    sender: NodeId,
    change: &IsrChange,
) -> Result<(), AlterPartitionError> {
    permit_version(partition, change)?;
    if sender != partition.leader {
        return Err(AlterPartitionError::Invalid("only the leader changes the ISR"));
    }
    if change.partition_epoch < partition.partition_epoch.0 {
        return Err(AlterPartitionError::InvalidUpdateVersion);
    }
    let distinct: BTreeSet<i32> = change.isr.iter().map(|member| member.node).collect();
    if distinct.len() != change.isr.len() || !distinct.iter().all(|node| partition.has_replica(NodeId(*node)))
    {
        return Err(AlterPartitionError::Invalid("the ISR is a set of replicas"));
    }
    if !distinct.contains(&sender.0) {
        return Err(AlterPartitionError::Invalid("the leader is in the ISR"));
    }
    if change.recovering && distinct.len() > 1 {
        return Err(AlterPartitionError::Invalid("the ISR of a leader in recovery is the leader"));
    }
    if change.recovering && !partition.recovering {
        return Err(AlterPartitionError::Invalid("a leader that has recovered cannot be in recovery again"));
    }
    let eligible = |node: NodeId, epoch: i64| {
        draft.is_active(node) && (epoch == -1 || draft.broker_epoch(node) == BrokerEpoch(epoch))
    };
    if !change.isr.iter().all(|member| eligible(NodeId(member.node), member.broker_epoch)) {
        return Err(AlterPartitionError::IneligibleReplica);
    }
    Ok(())
}

fn elect_one(
    draft: &mut Image,
    id: PartitionId,
    election: Election,
    demoted: &[NodeId],
) -> Result<(), Unelected> {
    let (topic, partition) = find(draft, id).ok_or(ElectionError::UnknownPartition)?;
    let change = match election {
        Election::Preferred => {
            let Some(preferred) = draft.preferred_successor(partition, demoted) else {
                return Err(match partition.replicas.first() == Some(&partition.leader) {
                    true => ElectionError::NotNeeded.into(),
                    false => ElectionError::PreferredNotAvailable.into(),
                });
            };
            Change { after: election::lead(partition, preferred)?, unclean: false }
        }
        Election::Unclean => {
            if partition.has_leader() {
                return Err(ElectionError::NotNeeded.into());
            }
            let active = |node| draft.is_active(node);
            let rules = Rules::of(draft, &topic, &active).on_request();
            election::change(partition, &partition.isr, None, &rules)?
        }
    };
    if !change.after.has_leader() {
        return Err(ElectionError::EligibleNotAvailable.into());
    }
    replace(draft, id, change)?;
    Ok(())
}

fn partition_change(
    image: &Image,
    topic: &Topic,
    partition: &Partition,
    wanted: &Wanted,
) -> Result<Change, Exhausted> {
    let active = |node| image.is_active(node);
    let rules = Rules::of(image, topic, &active);
    let has_reported =
        |node: &NodeId| partition.log_summaries.is_some() && !partition.awaits_log_summary(*node);
    let Some(leaving) = wanted.leaving.filter(has_reported) else {
        return election::change(partition, &wanted.isr, wanted.loss, &rules);
    };
    let mut change =
        election::change(&partition.without_log_summary(leaving), &wanted.isr, wanted.loss, &rules)?;
    // A replica reports once in each partition epoch.
    change.after.partition_epoch.0 = partition.partition_epoch.0.checked_add(1).ok_or(Exhausted)?;
    Ok(change)
}

/// Stores a change, and completes a reassignment that has waited for it.
fn replace(draft: &mut Image, id: PartitionId, change: Change) -> Result<(), Exhausted> {
    store(draft, id, change);
    reassignments::try_complete(draft, id)
}
