//! Changes the voters, step by step.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{
    ChangeMembers, Precondition,
    errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError},
    raft::ClientWriteResponse,
};
use quorate_consensus::{
    ids::{LogIndex, NodeId},
    runtime::{Clock, Moment},
};
use quorate_consensus_kit::{
    commands::ChangeStep,
    membership::{Member, MemberChange},
    pending_change::ClusterState,
};
use tokio::sync::oneshot;

use super::Engine;
use crate::{
    node::Raft,
    types::{JointMembership, Payload, TypeConfig, index_of, raft_id},
};

/// Limits the time in which a quorum commits a step. Afterwards the step may be repeated.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

type StepError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

impl Engine {
    /// Takes the next step of a change of the voters.
    pub(super) fn advance_change(&mut self, now: Moment) {
        if self.is_step_pending() {
            return;
        }
        let Some(change) = &self.state.commands.change else {
            self.complete_joint_consensus(now);
            return self.record_move(now);
        };
        let membership = self.node.membership();
        let cluster = ClusterState {
            me: self.me,
            log: self.log_id,
            now,
            leads: self.is_leader(),
            applied: self.shared.progress.borrow().committed,
            membership: &membership,
            problem: self.shared.transport.problems().remove(&change.node()),
            matched: self.state.raft.matched.get(&change.node()).copied(),
        };
        match self.state.commands.advance_change(&cluster, &self.shared.transport) {
            None => {}
            Some(ChangeStep::TransferLeadership) => self.transfer_leadership(now),
            Some(ChangeStep::Append(change)) => self.take_step(self.step(change)),
        }
    }

    /// Returns whether this node, as leader, waits for the commit of a step. Records the index of a committed one.
    fn is_step_pending(&mut self) -> bool {
        let Some(step) = &mut self.state.membership_step else { return false };
        match step.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) if self.state.raft.is_leader => return true,
            Ok(Ok(index)) => {
                if let Some(change) = &mut self.state.commands.change {
                    change.appended(index);
                }
            }
            Ok(Err(problem)) => tracing::debug!(problem, "a change of the voters was not committed"),
            Err(_) => {}
        }
        self.state.membership_step = None;
        false
    }

    fn step(&self, change: MemberChange) -> Step {
        match change {
            // The index of the entry that makes the node a member is not known yet. It is this one or a later one.
            MemberChange::AddLearner(node, member) => {
                Step::AddLearner(node, Member { since: self.state.raft.last.next(), ..member })
            }
            MemberChange::Promote(node) => Step::Promote(node),
            MemberChange::Remove(node) => {
                let (_, membership) = self.node.storage.membership();
                let is_voter = membership.voter_ids().any(|voter| voter == raft_id(node));
                if is_voter { Step::RemoveVoter(node) } else { Step::RemoveLearner(node) }
            }
            MemberChange::Move(node, endpoint) => {
                let member = self.node.membership().member(node).cloned().unwrap_or_default();
                Step::Move(node, Member { endpoint, ..member })
            }
        }
    }

    fn take_step(&mut self, step: Step) {
        let (done, committed) = oneshot::channel();
        self.state.membership_step = Some(committed);
        let (raft, clock) = (self.node.raft.clone(), self.runtime.clock.clone());
        let retry_interval = self.timings.heartbeat;
        self.runtime.tasks.spawn(async move {
            let result = clock.timeout(STEP_TIMEOUT, step.commit(&raft, &clock, retry_interval)).await;
            // The engine may have stopped waiting.
            let _gone = done.send(result.unwrap_or_else(|_| Err("no response of a quorum".to_owned())));
        });
    }

    /// Completes a change that a former leader has left in joint consensus, in which both sets of voters need a majority.
    fn complete_joint_consensus(&mut self, now: Moment) {
        let (at, membership) = self.node.storage.membership();
        let is_joint = membership.membership().get_joint_config().len() > 1;
        if is_joint && self.can_take_step(now) {
            tracing::info!(entry = at.0, "completing a change of the voters that is in joint consensus");
            self.take_step(Step::LeaveJointConsensus);
        }
    }

    /// Records the new address of a voter.
    fn record_move(&mut self, now: Moment) {
        if !self.can_take_step(now) {
            return;
        }
        if let Some((node, endpoint)) = self.shared.transport.moved_voter() {
            tracing::info!(node = node.0, endpoint, "a voter has moved; recording its new address");
            self.take_step(self.step(MemberChange::Move(node, endpoint)));
        }
    }

    fn can_take_step(&self, now: Moment) -> bool {
        self.is_leader() && self.state.membership_step.is_none() && self.is_responsive(now)
    }
}

/// A change of the membership by one entry, or by two if the voters change.
enum Step {
    AddLearner(NodeId, Member),
    Promote(NodeId),
    RemoveVoter(NodeId),
    RemoveLearner(NodeId),
    /// Changes the endpoint of a voter.
    Move(NodeId, Member),
    LeaveJointConsensus,
}

impl Step {
    /// Appends the step as soon as the one before it is committed, and waits until it is committed too. Returns its index.
    async fn commit(&self, raft: &Raft, clock: &Clock, retry_interval: Duration) -> Result<LogIndex, String> {
        loop {
            match self.try_commit(raft).await {
                Ok(response) => return Ok(index_of(&response.log_id)),
                Err(error) if is_temporary(&error) => clock.sleep(retry_interval).await,
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    async fn try_commit(&self, raft: &Raft) -> Result<ClientWriteResponse<TypeConfig>, StepError> {
        let only = |node: &NodeId| BTreeSet::from([raft_id(*node)]);
        match self {
            Self::AddLearner(node, member) => raft.add_learner(raft_id(*node), member.clone(), false).await,
            Self::Promote(node) => {
                enter_joint_consensus(raft, |voters| voters | &only(node)).await?;
                raft.change_membership(ChangeMembers::AddVoterIds(only(node)), true).await
            }
            Self::RemoveVoter(node) => {
                enter_joint_consensus(raft, |voters| voters - &only(node)).await?;
                raft.change_membership(ChangeMembers::RemoveVoters(only(node)), false).await
            }
            Self::RemoveLearner(node) => {
                raft.change_membership(ChangeMembers::RemoveNodes(only(node)), false).await
            }
            Self::Move(node, member) => {
                let moved = BTreeMap::from([(raft_id(*node), member.clone())]);
                raft.change_membership(ChangeMembers::SetNodes(moved), true).await
            }
            Self::LeaveJointConsensus => {
                raft.change_membership(ChangeMembers::AddVoterIds(BTreeSet::new()), false).await
            }
        }
    }
}

/// Commits a membership with both the current voters and the changed ones, unless the latter are in effect already.
///
/// openraft would change one voter with a single entry. A leader with openraft 0.9 always uses joint consensus, and the nodes of a
/// cluster must follow one protocol during a rolling upgrade.
async fn enter_joint_consensus(
    raft: &Raft,
    change: impl FnOnce(&BTreeSet<u64>) -> BTreeSet<u64>,
) -> Result<(), StepError> {
    let current = raft.with_raft_state(|state| state.membership_state.effective().clone()).await?;
    let joint_voters = current.membership().get_joint_config();
    let voters = joint_voters.last().cloned().unwrap_or_default();
    let changed = change(&voters);
    if joint_voters.contains(&changed) {
        return Ok(());
    }
    let members: BTreeMap<u64, Member> =
        current.membership().nodes().map(|(id, member)| (*id, member.clone())).collect();
    // openraft rejects a new voter that is not a member when the caller passes the change to it.
    let Ok(joint) = JointMembership::new(vec![voters, changed], members) else { return Ok(()) };
    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *current.log_id() };
    raft.append_membership(joint, Payload::Blank, [unchanged]).await.map(|_| ())
}

/// Returns whether the leader accepts the step later: after it has committed the step before it and the first entry of its epoch,
/// or after the next response of a quorum.
fn is_temporary(error: &StepError) -> bool {
    match error.api_error() {
        Some(ClientWriteError::ChangeMembershipError(error)) => matches!(
            error,
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_)
        ),
        Some(ClientWriteError::ForwardToLeader(to)) => to.reason == ForwardReason::LeaseExpired,
        _ => false,
    }
}
