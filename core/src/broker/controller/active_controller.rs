//! The active controller's state, which its driver and the requests to it share.

use std::sync::{Arc, Weak, atomic::AtomicBool};

use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock};

use super::{accept_loss::WaitingBrokers, full_disks::FullDisks, mirrors::Turns};
use crate::{
    controller::{
        DeferredShutdowns, Liveness,
        balancer::{Balancer, SlowDisks},
    },
    ids::{Epoch, NodeId},
};

/// Exists while this node leads the metadata log as the active controller.
pub(crate) struct ActiveController {
    /// The controller epoch that requests must name.
    pub(crate) epoch: Epoch,
    /// The sessions of the brokers.
    pub(crate) liveness: Mutex<Liveness>,
    /// Locked after `liveness`.
    pub(super) deferred_shutdowns: Mutex<DeferredShutdowns>,
    pub(super) full_disks: Mutex<FullDisks>,
    pub(super) slow_disks: Mutex<SlowDisks>,
    /// Locked after the node's tally.
    pub(super) balancer: Mutex<Balancer>,
    /// The requests of operators share it, and the balancer holds it while it starts moves.
    pub(super) reassigning: RwLock<()>,
    /// Wakes the driver when a decision may be due.
    pub(crate) wake: Notify,
    /// The problems that delay the preparation of a switch.
    pub(super) switch_waits_for: Mutex<Vec<String>>,
    pub(super) mirror_turns: Turns,
    pub(super) waiting_brokers: Mutex<WaitingBrokers>,
    /// The node that is being added or replaced at its own request.
    pub(super) joining: Mutex<Weak<NodeId>>,
    /// A random number of producer ids was skipped in this epoch.
    pub(super) has_skipped_producer_ids: AtomicBool,
    /// Each request that changes the voters holds a clone.
    voter_changes: Arc<()>,
}

impl ActiveController {
    pub(super) fn new(epoch: Epoch, liveness: Liveness, balancer: Balancer) -> Self {
        Self {
            epoch,
            liveness: Mutex::new(liveness),
            deferred_shutdowns: Mutex::default(),
            full_disks: Mutex::default(),
            slow_disks: Mutex::default(),
            balancer: Mutex::new(balancer),
            reassigning: RwLock::default(),
            wake: Notify::new(),
            switch_waits_for: Mutex::default(),
            mirror_turns: Turns::default(),
            waiting_brokers: Mutex::default(),
            joining: Mutex::default(),
            has_skipped_producer_ids: AtomicBool::new(false),
            voter_changes: Arc::default(),
        }
    }

    /// Marks a change of the voters until the result is dropped. The backend's status may show the change only later.
    pub(super) fn begin_change_of_voters(&self) -> Arc<()> {
        self.voter_changes.clone()
    }

    pub(super) fn is_changing_voters(&self) -> bool {
        Arc::strong_count(&self.voter_changes) > 1
    }
}
