//! A proposal on its way through openraft.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use quorate_consensus::ids::Epoch;
use quorate_consensus_kit::proposal_limit::ProposalPermit;

#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) data: Bytes,
    pub(crate) state: Arc<ProposalState>,
}

/// The state that a proposal's entry shares with its caller.
#[derive(Debug)]
pub(crate) struct ProposalState {
    epoch: Epoch,
    is_appended: AtomicBool,
    /// Held until openraft has dropped the entry too.
    _permit: ProposalPermit,
}

impl ProposalState {
    pub(crate) fn new(epoch: Epoch, permit: ProposalPermit) -> Arc<Self> {
        Arc::new(Self { epoch, is_appended: AtomicBool::new(false), _permit: permit })
    }

    /// Records that the entry is appended in `epoch`. Returns whether it was proposed for that epoch.
    pub(crate) fn append_in(&self, epoch: Epoch) -> bool {
        self.is_appended.store(true, Ordering::Release);
        self.epoch == epoch
    }

    /// Returns whether the entry was appended. One that was not, and that openraft has rejected, is never committed.
    pub(crate) fn is_appended(&self) -> bool {
        self.is_appended.load(Ordering::Acquire)
    }
}
