//! Appends proposals, and waits until they are committed.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use openraft::{
    errors::{ClientWriteError, ForwardReason},
    impls::OneshotResponder,
};
use quorate_consensus::{
    ProposeError,
    ids::{Epoch, LogIndex},
};
use quorate_consensus_kit::proposal_limit::ProposalPermit;
use tokio::task::coop::unconstrained;

use crate::{
    node::Node,
    types::{Proposal, index_of, node_of},
};

/// Timeouts without leadership after which the outcome of a proposal is unknown.
const TIMEOUTS_WITHOUT_LEADERSHIP_MAX: u32 = 2;

impl Node {
    /// Appends an entry and waits until it is committed. The wait is limited, because the leader may have lost its quorum, or
    /// its disk may hang.
    pub(crate) async fn propose(
        &self,
        epoch: Epoch,
        data: Bytes,
        permit: ProposalPermit,
    ) -> Result<LogIndex, ProposeError> {
        if self.is_transferring.load(Ordering::Relaxed) {
            return Err(ProposeError::Busy);
        }
        let permit = Arc::new(permit);
        let (responder, mut response) = OneshotResponder::new_pair();
        let proposal = Proposal { data, permit: Some(permit.clone()) };
        // A new epoch may begin while the proposal is queued. openraft then rejects it, so it is committed in its own epoch or never.
        let write = self.raft.write(proposal).with_leader(epoch).responder(responder);
        // Proposals are ordered by their first poll, so tokio must not make this task yield before it has queued this one.
        if unconstrained(write.into_future()).await.is_err() {
            return Err(if self.is_stopped() { ProposeError::Stopped } else { ProposeError::Unknown });
        }
        let clock = &self.shared.clock;
        let timeout = self.shared.timings.election_max;
        let deadline = clock.now().plus(timeout * 10);
        let mut timeouts_without_leadership = 0;
        let result = loop {
            match clock.timeout(timeout, &mut response).await {
                Ok(Ok(result)) => break result,
                // openraft has ended, or has discarded the proposal.
                Ok(Err(_)) => return Err(ProposeError::Unknown),
                Err(_) => {}
            }
            timeouts_without_leadership += u32::from(!self.leads(epoch));
            if timeouts_without_leadership >= TIMEOUTS_WITHOUT_LEADERSHIP_MAX
                || self.is_stopped()
                || clock.now() >= deadline
            {
                return Err(ProposeError::Unknown);
            }
        };
        match result {
            Ok(written) => Ok(index_of(&written.log_id)),
            Err(ClientWriteError::ForwardToLeader(to)) if to.reason == ForwardReason::NotLeader => {
                let hint = to.leader_id.and_then(node_of).filter(|leader| *leader != self.shared.me);
                Err(ProposeError::NotLeader { hint })
            }
            // It was not appended, but this node still leads the epoch: its lease has expired, or it is about to step down.
            Err(ClientWriteError::ForwardToLeader(_)) => Err(ProposeError::Busy),
            // Another leader's entry or snapshot has replaced it on this node, but a later leader may still have it.
            Err(_) => Err(ProposeError::Unknown),
        }
    }
}
