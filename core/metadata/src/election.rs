//! Computes the state of a partition from a new ISR: the eligible leader replicas (KIP-966) and the leader.
//!
//! ```text
//!   replicas ⊇ ISR ∪ ELR,  ISR ∩ ELR = ∅,  leader ∈ ISR,  |ISR| ≥ minimum ⇒ ELR = ∅
//! ```
//! A replica that leaves an ISR which is below the minimum stays complete, because the high watermark does not move
//! below the minimum: it is *eligible*, and may lead again when no member of the ISR is left.
//!
//! If ISR and ELR are empty, the [longest log](super::longest_log) leads. The election waits for the last known leader, which
//! has lost at most its page cache, and for all replicas if that one may have lost synced records. It counts as unclean.

use quorate_consensus::ids::{LeaderEpoch, NodeId, PartitionEpoch};

use super::{
    image::{Image, Nodes, Partition, Topic},
    longest_log, settings,
    version::{self, MetadataVersion},
};

/// Configs and broker states that an election depends on.
pub(super) struct Rules<'a> {
    /// The least ISR that acknowledges records, never more than there are replicas.
    min_isr: usize,
    unclean: UncleanElections,
    /// Returns true for a broker that may lead.
    active: &'a dyn Fn(NodeId) -> bool,
    version: MetadataVersion,
    /// See [`longest_log::is_absent`] and [`longest_log::may_return`].
    awaits_offline_logs: bool,
}

/// Elections of replicas that may lack acknowledged records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UncleanElections {
    /// `unclean.leader.election.enable=false`.
    Disabled,
    /// `unclean.leader.election.enable=true`. A replica that has lost its log does not lead while another one may return
    /// with records: all others would truncate their logs to the empty one.
    Enabled,
    /// An operator requests the election of any live replica.
    Requested,
}

impl<'a> Rules<'a> {
    /// Returns the rules of a topic for these active brokers.
    pub(super) fn of(image: &Image, topic: &Topic, active: &'a dyn Fn(NodeId) -> bool) -> Self {
        let unclean = match settings::unclean_election(image, topic) {
            true => UncleanElections::Enabled,
            false => UncleanElections::Disabled,
        };
        Self {
            min_isr: settings::min_isr(image, topic),
            unclean,
            active,
            version: version::of(image),
            awaits_offline_logs: version::has_mirror_version(image),
        }
    }

    /// Returns the same rules for an unclean election that an operator requests.
    pub(super) fn on_request(self) -> Self {
        Self { unclean: UncleanElections::Requested, ..self }
    }
}

/// Records that a replica has lost. It is neither in the ISR nor eligible until it has caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The latest records: the page cache was lost. An unclean election prefers the replica.
    Tail(NodeId),
    /// Possibly synced records, so that any other replica may have more. The rest of the log is known.
    Damage(NodeId),
    /// The records since a backup. The log counts as lost, and ranks above the other lost ones.
    Outdated(NodeId),
    /// Any records: the log is damaged or its directory was lost.
    Log(NodeId),
}

impl Loss {
    fn node(self) -> NodeId {
        let (Self::Tail(node) | Self::Damage(node) | Self::Outdated(node) | Self::Log(node)) = self;
        node
    }
}

/// Returns whether the replica of `node` has lost more than its latest records.
fn exceeds_tail(loss: Option<Loss>, node: NodeId) -> bool {
    matches!(loss, Some(Loss::Outdated(lost) | Loss::Log(lost)) if lost == node)
}

/// A partition's next state.
pub(super) struct Change {
    /// The state; the same as before if nothing changed.
    pub(super) after: Partition,
    /// The new leader may lack acknowledged records.
    pub(super) unclean: bool,
}

/// An epoch has come to the end of its range.
#[derive(Debug)]
pub(super) struct Exhausted;

/// Returns the state of `before` with this ISR, after `loss`.
pub(super) fn change(
    before: &Partition,
    isr: &[NodeId],
    loss: Option<Loss>,
    rules: &Rules<'_>,
) -> Result<Change, Exhausted> {
    let mut after = before.clone();
    after.isr = in_replica_order(before, |node| isr.contains(&node));
    update_elr(before, &mut after, loss, rules);
    if rules.version >= MetadataVersion::LastKnownLeader {
        record_losses(before, &mut after, loss);
    }
    let elects_longest_log = rules.version >= MetadataVersion::LongestLog;
    // An adopted sole replica reports too, because its broker takes the log from a stray directory only before the election.
    let is_adopted = rules.version >= MetadataVersion::Adoptions && after.is_isr_unknown;
    after.log_summaries =
        (elects_longest_log && after.isr.is_empty() && (after.replicas.len() > 1 || is_adopted))
            .then(|| after.log_summaries.take().unwrap_or_default());
    let unclean = elect(&mut after, loss.map(Loss::node), rules);
    clear_elr_at_min_isr(&mut after, rules);
    forget_losses(&mut after);
    if elects_longest_log && after != *before {
        let was_consistent = |node| before.consistent.contains(&node) || before.is_complete(node);
        let stays = |node| !unclean && was_consistent(node) && !after.has_lost_log(node);
        after.consistent = in_replica_order(before, |node| after.isr.contains(&node) || stays(node));
    }
    number(before, &mut after)?;
    Ok(Change { after, unclean })
}

/// Returns the state of `before` with other replicas. A new replica is empty, and counts as a lost log.
///
/// A removal begins a leader epoch, so that no fetch from before the deletion of a log counts if its replica is added again.
/// So does another replication factor, because leader and controller must use the same minimum of the ISR.
pub(super) fn assign(
    before: &Partition,
    replicas: &[NodeId],
    replication_factor: usize,
    rules: &Rules<'_>,
) -> Result<Change, Exhausted> {
    let stays = |node: &NodeId| replicas.contains(node);
    let new = replicas.iter().filter(|node| !before.has_replica(**node));
    let mut assigned = Partition {
        leader: Some(before.leader).filter(stays).unwrap_or(NodeId::NONE),
        replicas: Nodes::from_slice(replicas),
        added_replicas: replicas
            .len()
            .saturating_sub(replication_factor)
            .try_into()
            .map_err(|_| Exhausted)?,
        last_leader: before.last_leader.filter(stays),
        lost_logs: before.lost_logs.iter().chain(new).copied().filter(stays).collect(),
        consistent: before.consistent.iter().copied().filter(stays).collect(),
        ..before.clone()
    };
    assigned.log_summaries.iter_mut().for_each(|summaries| summaries.retain(|one| stays(&NodeId(one.node))));
    let Change { mut after, unclean } = change(&assigned, &before.isr, None, rules)?;
    (after.leader_epoch, after.partition_epoch) = (before.leader_epoch, before.partition_epoch);
    if before.replicas.iter().all(stays) && replication_factor == before.replication_factor() {
        number(before, &mut after)?;
    } else {
        renew(before, &mut after)?;
    }
    Ok(Change { after, unclean })
}

impl Image {
    /// Returns the live member of the ISR that a preferred election makes the new leader: the first replica, or any if the
    /// leader is demoted. Never a demoted one.
    #[must_use]
    pub fn preferred_successor(&self, partition: &Partition, demoted: &[NodeId]) -> Option<NodeId> {
        let candidates = if demoted.contains(&partition.leader) { usize::MAX } else { 1 };
        partition.replicas.iter().copied().take(candidates).find(|node| {
            *node != partition.leader
                && !demoted.contains(node)
                && partition.isr.contains(node)
                && self.is_active(*node)
        })
    }
}

/// Makes `leader`, a live member of the ISR, the leader.
pub(super) fn lead(before: &Partition, leader: NodeId) -> Result<Partition, Exhausted> {
    let mut after = Partition { leader, ..before.clone() };
    number(before, &mut after)?;
    Ok(after)
}

/// Makes `leader`, the sole replica, whose log is damaged, the leader with what is left.
pub(super) fn lead_with_rest(before: &Partition, leader: NodeId) -> Result<Change, Exhausted> {
    let mut after = Partition {
        leader,
        isr: Nodes::from_slice(&[leader]),
        elr: Nodes::new(),
        last_known_elr: Nodes::new(),
        last_leader: None,
        lost_logs: Nodes::new(),
        recovering: true,
        log_summaries: None,
        is_isr_unknown: before.is_isr_unknown && before.log_summaries.is_none(),
        ..before.clone()
    };
    renew(before, &mut after)?;
    Ok(Change { after, unclean: true })
}

/// Elects the leader again, uncleanly, so that the other replicas give up committed records that it removes.
pub(super) fn lead_uncleanly(before: &Partition) -> Result<Change, Exhausted> {
    let mut after = Partition {
        isr: Nodes::from_slice(&[before.leader]),
        consistent: Nodes::from_slice(&[before.leader]),
        elr: Nodes::new(),
        last_known_elr: Nodes::new(),
        recovering: true,
        ..before.clone()
    };
    renew(before, &mut after)?;
    Ok(Change { after, unclean: true })
}

/// Begins a leader epoch with the same leader and ISR.
pub(super) fn lead_again(before: &Partition) -> Result<Change, Exhausted> {
    let mut after = before.clone();
    renew(before, &mut after)?;
    Ok(Change { after, unclean: false })
}

/// Makes `after`, which follows from `before`, a new leadership, though the leader may be the same.
pub(super) fn renew(before: &Partition, after: &mut Partition) -> Result<(), Exhausted> {
    after.leader_epoch = LeaderEpoch(before.leader_epoch.0.checked_add(1).ok_or(Exhausted)?);
    after.partition_epoch = PartitionEpoch(before.partition_epoch.0.checked_add(1).ok_or(Exhausted)?);
    Ok(())
}

/// Adds replicas that leave an ISR below the minimum to the ELR, unless they have lost records. Replicas that leave the ELR
/// are the last known ELR, unless they have lost more than the latest records.
fn update_elr(before: &Partition, after: &mut Partition, loss: Option<Loss>, rules: &Rules<'_>) {
    let isr = after.isr.clone();
    let lost = loss.map(Loss::node);
    let candidate = |node: NodeId| before.isr.contains(&node) || before.elr.contains(&node);
    let elr = in_replica_order(before, |node| candidate(node) && !isr.contains(&node) && Some(node) != lost);
    let known = |node: NodeId| {
        (candidate(node) || before.last_known_elr.contains(&node)) && !exceeds_tail(loss, node)
    };
    after.last_known_elr =
        in_replica_order(before, |node| known(node) && !isr.contains(&node) && !elr.contains(&node));
    after.elr = elr;
    clear_elr_at_min_isr(after, rules);
}

/// Records the last known leader of a partition that is about to lose its leader, and the replicas without their log.
fn record_losses(before: &Partition, after: &mut Partition, loss: Option<Loss>) {
    let last_leader = if before.has_leader() { Some(before.leader) } else { before.last_leader };
    let last_leader = last_leader.filter(|node| loss != Some(Loss::Damage(*node)));
    after.last_leader = last_leader.filter(|node| !exceeds_tail(loss, *node));
    after.lost_logs.retain(|node| !exceeds_tail(loss, *node));
    match loss {
        Some(Loss::Outdated(node)) => after.lost_logs.insert(0, node),
        Some(Loss::Log(node)) => after.lost_logs.push(node),
        Some(Loss::Tail(_) | Loss::Damage(_)) | None => {}
    }
}

/// Clears the last known leader and the log summaries when there is a leader, and a lost log when its replica is in the ISR again.
fn forget_losses(after: &mut Partition) {
    let Partition { leader, isr, last_leader, lost_logs, log_summaries, is_isr_unknown, .. } = after;
    *is_isr_unknown &= *leader == NodeId::NONE;
    log_summaries.take_if(|_| *leader != NodeId::NONE);
    *last_leader = last_leader.filter(|_| *leader == NodeId::NONE);
    lost_logs.retain(|node| !isr.contains(node));
}

/// Clears the ELR if the ISR has the minimum: the high watermark advances, and only the ISR has all records.
fn clear_elr_at_min_isr(after: &mut Partition, rules: &Rules<'_>) {
    if after.isr.len() >= rules.min_isr.min(after.replication_factor()) {
        after.elr.clear();
        after.last_known_elr.clear();
    }
}

/// Finds a leader where the present one cannot stay. Returns whether it may lack acknowledged records.
fn elect(after: &mut Partition, lost: Option<NodeId>, rules: &Rules<'_>) -> bool {
    let may_lead = |node: NodeId, of: &Nodes| of.contains(&node) && (rules.active)(node);
    if may_lead(after.leader, &after.isr) {
        return false;
    }
    if let Some(&leader) = after.replicas.iter().find(|node| may_lead(**node, &after.isr)) {
        after.leader = leader;
        return false;
    }
    if after.isr.is_empty()
        && let Some(&leader) = after.replicas.iter().find(|node| may_lead(**node, &after.elr))
    {
        after.leader = leader;
        after.elr.retain(|node| *node != leader);
        after.isr = Nodes::from_slice(&[leader]);
        return false;
    }
    match unclean_winner(after, lost, rules) {
        Some(leader) => {
            after.leader = leader;
            after.isr = Nodes::from_slice(&[leader]);
            after.elr.clear();
            after.last_known_elr.clear();
            after.recovering = true;
            true
        }
        None => {
            after.leader = NodeId::NONE;
            false
        }
    }
}

/// Returns the leader of a partition without a complete replica.
fn unclean_winner(partition: &Partition, lost: Option<NodeId>, rules: &Rules<'_>) -> Option<NodeId> {
    if partition.log_summaries.is_none() {
        return unclean_leader(partition, lost, rules);
    }
    let is_absent = |node| rules.awaits_offline_logs && longest_log::is_absent(partition, node);
    let active = |node| (rules.active)(node) && !is_absent(node);
    let awaits_lost_logs = rules.awaits_offline_logs && rules.unclean == UncleanElections::Disabled;
    if awaits_lost_logs && longest_log::may_return(partition, &active) {
        return None;
    }
    let mut present = partition.clone();
    present.log_summaries.iter_mut().for_each(|all| all.retain(|one| !is_absent(NodeId(one.node))));
    let eligible = unclean_leader(&present, lost, &Rules { active: &active, ..*rules });
    longest_log::elect(&present, eligible, rules.unclean, &active)
}

/// Returns a replica that may lead although it may lack acknowledged records: the last known leader, else the one that has
/// most likely the most of them.
fn unclean_leader(partition: &Partition, lost: Option<NodeId>, rules: &Rules<'_>) -> Option<NodeId> {
    if !partition.isr.is_empty() {
        return None;
    }
    let live =
        || partition.replicas.iter().copied().filter(|node| Some(*node) != lost && (rules.active)(*node));
    if partition.elr.is_empty()
        && let Some(leader) = live().find(|node| Some(*node) == partition.last_leader)
    {
        return Some(leader);
    }
    // No replica with all records can return if there is only one, or if all have lost their logs.
    let is_sole = partition.replicas.len() == 1 && partition.elr.is_empty();
    let is_lost = partition.replicas.iter().all(|node| partition.has_lost_log(*node));
    if rules.unclean == UncleanElections::Disabled && !is_sole && !is_lost {
        return None;
    }
    let known = live().find(|node| partition.last_known_elr.contains(node));
    let with_log = || live().find(|node| !partition.has_lost_log(*node));
    let candidates = match rules.unclean {
        UncleanElections::Requested => usize::MAX,
        _ if !is_lost => 0,
        // The replica that lost its log first may have fetched most records again before the others lost theirs.
        _ if rules.version >= MetadataVersion::LostLogs => 1,
        _ => usize::MAX,
    };
    let without_log =
        || partition.lost_logs.iter().copied().take(candidates).find(|node| live().any(|live| live == *node));
    known.or_else(with_log).or_else(without_log)
}

/// Every change of the leader is a new leader epoch, and every change at all a new partition epoch.
fn number(before: &Partition, after: &mut Partition) -> Result<(), Exhausted> {
    if after.leader != before.leader {
        after.leader_epoch = LeaderEpoch(before.leader_epoch.0.checked_add(1).ok_or(Exhausted)?);
    }
    if after != before {
        after.partition_epoch = PartitionEpoch(before.partition_epoch.0.checked_add(1).ok_or(Exhausted)?);
    }
    Ok(())
}

fn in_replica_order(partition: &Partition, keep: impl Fn(NodeId) -> bool) -> Nodes {
    partition.replicas.iter().copied().filter(|node| keep(*node)).collect()
}
