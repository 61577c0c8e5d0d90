//! The leader's view of the in-sync replicas: the ISR of the metadata, and a pending change.
//!
//! Only the controller changes the ISR (KIP-497). While a change is pending, the leader uses the *maximal ISR*: the
//! current members, and the one that may join. The high watermark waits for all of them, whether or not the controller
//! has applied the change. If the outcome of a request is unknown, the maximal ISR stays until newer metadata arrives.

use quorate_protocol::errors::ErrorCode;

use crate::{
    ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch},
    metadata::{
        image::{Nodes, Partition},
        longest_log::LogSummary,
    },
};

/// In-sync replicas of a partition, as its leader knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSync {
    current: Nodes,
    partition_epoch: PartitionEpoch,
    recovering: bool,
    change: Option<Change>,
}

/// A change of the ISR that the metadata does not have yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Change {
    isr: Nodes,
    joining: Option<NodeId>,
    sent: bool,
}

/// An AlterPartition request for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartition {
    /// Leader epoch of the sender.
    pub leader_epoch: LeaderEpoch,
    /// Partition epoch that the change is based on.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR with the broker epoch of each member's last fetch (KIP-903); [`BrokerEpoch::NONE`] if it has not
    /// fetched.
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    /// The sender is not the leader, but a replica with a damaged log, which the controller removes from ISR and ELR.
    pub withdraws: bool,
    /// The log of a replica that withdraws, or whose partition has no leader.
    pub log: Option<LogSummary>,
}

/// Result of an [`AlterPartition`] request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterPartitionResult {
    /// The change was applied. The fields are the new state.
    Accepted { leader_epoch: LeaderEpoch, partition_epoch: PartitionEpoch, isr: Nodes },
    /// The controller rejected the change.
    Rejected(ErrorCode),
    /// The request has failed, or it is not known whether the change was applied.
    Unknown,
}

/// The next step after an [`AlterPartitionResult`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowUp {
    /// The change is complete. Another one may follow.
    Done,
    /// The change was not applied, or its outcome is unknown: the request is sent again.
    Retry,
    /// The outcome is unknown until newer metadata arrives.
    AwaitMetadata,
}

impl InSync {
    /// Returns the ISR of the metadata, without a pending change.
    #[must_use]
    pub fn of(state: &Partition) -> Self {
        Self {
            current: state.isr.clone(),
            partition_epoch: state.partition_epoch,
            recovering: state.recovering,
            change: None,
        }
    }

    /// Returns the ISR of the newest known metadata.
    #[must_use]
    pub fn current(&self) -> &[NodeId] {
        &self.current
    }

    #[must_use]
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// Returns whether the leader was elected uncleanly and has not completed its recovery (KIP-704).
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        self.recovering
    }

    /// Returns whether a change is pending.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.change.is_some()
    }

    /// Returns the number of members without those that a pending change removes.
    #[must_use]
    pub fn staying(&self) -> usize {
        let proposed_len = self.change.as_ref().map_or(usize::MAX, |change| change.isr.len());
        self.current.len().min(proposed_len)
    }

    /// Returns whether the replica is in the maximal ISR.
    #[must_use]
    pub fn may_contain(&self, node: NodeId) -> bool {
        self.current.contains(&node) || self.joining() == Some(node)
    }

    /// Returns the replica that a pending change adds.
    fn joining(&self) -> Option<NodeId> {
        self.change.as_ref()?.joining
    }

    #[must_use]
    pub fn maximal(&self) -> Nodes {
        let mut nodes = self.current.clone();
        nodes.extend(self.joining());
        nodes
    }

    /// Requests to add a member. Does nothing while a change is pending, during recovery, or if the replica is a
    /// member.
    pub fn expand(&mut self, node: NodeId) -> bool {
        if self.change.is_some() || self.recovering || self.current.contains(&node) {
            return false;
        }
        let mut isr = self.current.clone();
        isr.push(node);
        self.change = Some(Change { isr, joining: Some(node), sent: false });
        true
    }

    /// Requests to remove members. They count for the high watermark until the metadata has the new ISR. Does nothing
    /// while a change is pending, or if none of them is a member.
    pub fn shrink(&mut self, leaving: &[NodeId]) -> bool {
        let isr: Nodes = self.current.iter().copied().filter(|node| !leaving.contains(node)).collect();
        if self.change.is_some() || isr.len() == self.current.len() {
            return false;
        }
        self.change = Some(Change { isr, joining: None, sent: false });
        true
    }

    /// Requests the end of the recovery after an unclean election, with the same ISR.
    pub fn recover(&mut self) -> bool {
        if self.change.is_some() || !self.recovering {
            return false;
        }
        self.change = Some(Change { isr: self.current.clone(), joining: None, sent: false });
        true
    }

    /// Cancels a change that has not been sent.
    pub(crate) fn cancel_unsent(&mut self) {
        self.change.take_if(|change| !change.sent);
    }

    /// Returns whether a request must be sent.
    #[must_use]
    pub fn has_alter_partition(&self) -> bool {
        self.change.as_ref().is_some_and(|change| !change.sent)
    }

    /// Returns the pending request once, and again after [`FollowUp::Retry`].
    pub fn take(
        &mut self,
        leader_epoch: LeaderEpoch,
        broker_epoch: impl Fn(NodeId) -> BrokerEpoch,
    ) -> Option<AlterPartition> {
        let change = self.change.as_mut().filter(|change| !change.sent)?;
        change.sent = true;
        let isr = change.isr.iter().map(|node| (*node, broker_epoch(*node))).collect();
        Some(AlterPartition {
            leader_epoch,
            partition_epoch: self.partition_epoch,
            isr,
            withdraws: false,
            log: None,
        })
    }

    /// Handles the result of `request`. The result is ignored if newer metadata has replaced the change.
    pub fn complete_alter_partition(
        &mut self,
        request: &AlterPartition,
        result: &AlterPartitionResult,
    ) -> FollowUp {
        let overtaken = request.partition_epoch != self.partition_epoch;
        let Some(change) = self.change.as_mut().filter(|change| change.sent && !overtaken) else {
            return FollowUp::Done;
        };
        match result {
            AlterPartitionResult::Accepted { leader_epoch, partition_epoch, isr } => {
                if *leader_epoch != request.leader_epoch || *partition_epoch < self.partition_epoch {
                    return FollowUp::AwaitMetadata;
                }
                self.current = isr.clone();
                self.partition_epoch = *partition_epoch;
                self.recovering = false;
                self.change = None;
                FollowUp::Done
            }
            // These codes mean that the partition epoch was current and that nothing was changed. No later controller
            // can have applied the request before.
            AlterPartitionResult::Rejected(
                ErrorCode::INELIGIBLE_REPLICA | ErrorCode::OPERATION_NOT_ATTEMPTED,
            ) => {
                self.change = None;
                FollowUp::Done
            }
            AlterPartitionResult::Rejected(code) if awaits_metadata(*code) => FollowUp::AwaitMetadata,
            AlterPartitionResult::Rejected(_) | AlterPartitionResult::Unknown => {
                change.sent = false;
                FollowUp::Retry
            }
        }
    }

    /// Applies the state of the metadata if it is newer. It completes a pending change, which was either applied or is
    /// now based on an old partition epoch. A response may be newer than this node's image, so that older state is
    /// ignored.
    pub fn apply_partition_state(&mut self, state: &Partition) -> bool {
        if state.partition_epoch <= self.partition_epoch {
            return false;
        }
        *self = Self::of(state);
        true
    }
}

/// Returns whether the error means that newer metadata will arrive, or that a retry would fail in the same way.
pub(super) fn awaits_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::INVALID_UPDATE_VERSION
            | ErrorCode::INVALID_REQUEST
            | ErrorCode::NEW_LEADER_ELECTED
    )
}

#[cfg(test)]
mod tests {
    use smallvec::smallvec;

    use super::*;

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);
    const THREE: NodeId = NodeId(3);

    fn state(isr: &[NodeId], version: i32) -> Partition {
        Partition {
            leader: ONE,
            leader_epoch: LeaderEpoch(4),
            partition_epoch: PartitionEpoch(version),
            replicas: smallvec![ONE, TWO, THREE],
            isr: isr.iter().copied().collect(),
            ..Partition::default()
        }
    }

    fn taken(isr: &mut InSync) -> AlterPartition {
        isr.take(LeaderEpoch(4), |node| BrokerEpoch(i64::from(node.0) * 100)).unwrap()
    }

    fn accepted(isr: &[NodeId], version: i32) -> AlterPartitionResult {
        AlterPartitionResult::Accepted {
            leader_epoch: LeaderEpoch(4),
            partition_epoch: PartitionEpoch(version),
            isr: isr.iter().copied().collect(),
        }
    }

    #[test]
    fn a_replica_that_joins_counts_from_the_request_on() {
        let mut isr = InSync::of(&state(&[ONE, TWO], 7));
        assert!(isr.expand(THREE));
        assert_eq!(isr.current(), [ONE, TWO]);
        assert_eq!(isr.maximal().as_slice(), [ONE, TWO, THREE]);
        let request = taken(&mut isr);
        assert_eq!(request.partition_epoch, PartitionEpoch(7));
        assert_eq!(request.isr.last(), Some(&(THREE, BrokerEpoch(300))));
        assert_eq!(isr.complete_alter_partition(&request, &accepted(&[ONE, TWO, THREE], 8)), FollowUp::Done);
        assert_eq!(isr.current(), [ONE, TWO, THREE]);
        assert_eq!(isr.partition_epoch(), PartitionEpoch(8));
    }

    #[test]
    fn a_replica_that_leaves_counts_until_the_controller_confirms_it() {
        let mut isr = InSync::of(&state(&[ONE, TWO, THREE], 7));
        assert!(isr.shrink(&[TWO]));
        let request = taken(&mut isr);
        assert_eq!(isr.maximal().as_slice(), [ONE, TWO, THREE]);
        for result in
            [AlterPartitionResult::Unknown, AlterPartitionResult::Rejected(ErrorCode::NOT_CONTROLLER)]
        {
            assert_eq!(isr.complete_alter_partition(&request, &result), FollowUp::Retry);
            assert_eq!(isr.maximal().as_slice(), [ONE, TWO, THREE]);
            assert_eq!(taken(&mut isr), request);
        }
        assert_eq!(isr.complete_alter_partition(&request, &accepted(&[ONE, THREE], 8)), FollowUp::Done);
        assert_eq!(isr.maximal().as_slice(), [ONE, THREE]);
    }

    #[test]
    fn an_unknown_outcome_keeps_the_maximal_isr_until_newer_metadata_arrives() {
        for code in [
            ErrorCode::FENCED_LEADER_EPOCH,
            ErrorCode::INVALID_UPDATE_VERSION,
            ErrorCode::INVALID_REQUEST,
            ErrorCode::UNKNOWN_TOPIC_ID,
            ErrorCode::NEW_LEADER_ELECTED,
        ] {
            let mut isr = InSync::of(&state(&[ONE], 7));
            isr.expand(TWO);
            let request = taken(&mut isr);
            assert_eq!(
                isr.complete_alter_partition(&request, &AlterPartitionResult::Rejected(code)),
                FollowUp::AwaitMetadata,
                "{code}"
            );
            assert!(isr.may_contain(TWO) && isr.is_changing() && !isr.has_alter_partition());
            assert!(!isr.expand(THREE));
            assert!(isr.apply_partition_state(&state(&[ONE], 9)));
            assert!(!isr.may_contain(TWO) && !isr.is_changing());
        }
    }

    #[test]
    fn only_a_definite_rejection_cancels_the_change() {
        for code in [ErrorCode::INELIGIBLE_REPLICA, ErrorCode::OPERATION_NOT_ATTEMPTED] {
            let mut isr = InSync::of(&state(&[ONE], 7));
            isr.expand(TWO);
            let request = taken(&mut isr);
            assert_eq!(
                isr.complete_alter_partition(&request, &AlterPartitionResult::Rejected(code)),
                FollowUp::Done
            );
            assert_eq!(isr.maximal().as_slice(), [ONE]);
        }
    }

    #[test]
    fn one_change_is_pending_at_a_time() {
        let mut isr = InSync::of(&state(&[ONE, TWO], 7));
        assert!(isr.shrink(&[TWO]));
        assert!(!isr.expand(THREE) && !isr.shrink(&[TWO]));
        assert_eq!(taken(&mut isr).isr.len(), 1);
        assert_eq!(isr.take(LeaderEpoch(4), |_| BrokerEpoch::NONE), None);
    }

    #[test]
    fn metadata_that_is_not_newer_is_ignored() {
        let mut isr = InSync::of(&state(&[ONE], 7));
        isr.expand(TWO);
        let request = taken(&mut isr);
        isr.complete_alter_partition(&request, &accepted(&[ONE, TWO], 8));
        assert!(
            !isr.apply_partition_state(&state(&[ONE], 7)) && !isr.apply_partition_state(&state(&[ONE], 8))
        );
        assert_eq!(isr.current(), [ONE, TWO]);
    }

    #[test]
    fn the_result_of_a_replaced_change_is_ignored() {
        let mut isr = InSync::of(&state(&[ONE, TWO], 7));
        isr.shrink(&[TWO]);
        let request = taken(&mut isr);
        isr.apply_partition_state(&state(&[ONE, TWO, THREE], 8));
        isr.shrink(&[THREE]);
        taken(&mut isr);
        assert_eq!(isr.complete_alter_partition(&request, &accepted(&[ONE], 8)), FollowUp::Done);
        assert_eq!(isr.current(), [ONE, TWO, THREE]);
        assert!(isr.is_changing());
    }

    #[test]
    fn a_leader_adds_no_members_before_it_has_recovered() {
        let mut isr = InSync::of(&Partition { recovering: true, ..state(&[ONE], 7) });
        assert!(!isr.expand(TWO));
        assert!(isr.recover());
        let request = taken(&mut isr);
        assert_eq!(isr.complete_alter_partition(&request, &accepted(&[ONE], 8)), FollowUp::Done);
        assert!(!isr.is_recovering());
        assert!(isr.expand(TWO));
    }
}
