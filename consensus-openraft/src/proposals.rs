//! Appends proposals, and waits until they are committed.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use openraft::error::ClientWriteError;
use quorate_consensus::{
    ProposeError,
    ids::{Epoch, LogIndex},
};
use quorate_consensus_kit::proposal_limit::ProposalPermit;

use crate::{
    node::Node,
    proposal_state::{Proposal, ProposalState},
    types::{epoch_of, index_of, node_of},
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
        let state = ProposalState::new(epoch, permit);
        let proposal = Proposal { data, state: state.clone() };
        let Ok(mut response) = self.raft.client_write_ff(proposal).await else {
            return Err(if self.is_stopped() { ProposeError::Stopped } else { ProposeError::Unknown });
        };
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
            Ok(written) if epoch_of(&written.log_id) == epoch => Ok(index_of(&written.log_id)),
            // It was appended in another epoch, as a blank entry.
            Ok(_) => Err(ProposeError::NotLeader { hint: self.other_leader() }),
            // Another leader's entry has replaced it on this node, but a later leader may still have it.
            Err(_) if state.is_appended() => Err(ProposeError::Unknown),
            Err(ClientWriteError::ForwardToLeader(to)) => {
                Err(ProposeError::NotLeader { hint: to.leader_id.and_then(node_of) })
            }
            Err(ClientWriteError::ChangeMembershipError(_)) => Err(ProposeError::Unknown),
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::{
        RaftLogId as _,
        entry::{FromAppData as _, RaftPayload as _},
    };
    use quorate_consensus_kit::proposal_limit::ProposalLimit;

    use super::*;
    use crate::types::{Entry, entry_id};

    #[test]
    fn a_proposal_that_is_appended_in_another_epoch_becomes_a_blank_entry() {
        let data = Bytes::from_static(b"x");
        for (epoch, is_blank) in [(5, false), (6, true)] {
            let state = ProposalState::new(Epoch(5), ProposalLimit::default().acquire(&data).unwrap());
            let mut entry = Entry::from_app_data(Proposal { data: data.clone(), state: state.clone() });
            assert!(!state.is_appended());
            entry.set_log_id(&entry_id(Epoch(epoch), LogIndex(2)).unwrap());
            assert!(state.is_appended());
            assert_eq!(entry.is_blank(), is_blank);
        }
    }
}
