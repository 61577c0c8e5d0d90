//! The progress of this broker from its registration to its controlled shutdown.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::fencing_delay::FencingDelay;
use crate::runtime::{Moment, watch};

/// The state of a broker's registration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrokerState {
    /// Not registered yet.
    #[default]
    Starting,
    /// Registered, and fenced until its image has caught up.
    Fenced,
    /// Unfenced: leads and follows partitions.
    Running,
    /// Controlled shutdown requested: its leaderships move to other brokers.
    Stopping,
    /// The controlled shutdown is complete.
    Stopped,
}

/// The inputs and the results of the heartbeats.
#[derive(Default)]
pub(crate) struct Lifecycle {
    pub(crate) wants_shutdown: watch::Sender<bool>,
    /// The controller defers the requested shutdown while a partition needs this broker. Set before `wants_shutdown`.
    pub(crate) is_shutdown_deferrable: AtomicBool,
    pub(crate) fencing_delay: FencingDelay,
    /// Describes the loss whose acceptance this broker waits for.
    pub(crate) unaccepted_loss: Mutex<Option<String>>,
    /// The reason why this controller has not joined the voters yet.
    pub(crate) join_problem: Mutex<Option<String>>,
    state: watch::Sender<BrokerState>,
    last_heartbeat: AtomicU64,
}

impl Lifecycle {
    pub(crate) fn state(&self) -> watch::Receiver<BrokerState> {
        self.state.subscribe()
    }

    pub(super) fn set_state(&self, state: BrokerState) {
        self.state.send_if_modified(|current| std::mem::replace(current, state) != state);
    }

    /// The time at which the last heartbeat was sent that the controller has accepted from an unfenced broker.
    pub(crate) fn last_heartbeat(&self) -> Moment {
        Moment(self.last_heartbeat.load(Relaxed))
    }

    pub(super) fn record_heartbeat(&self, sent: Moment) {
        self.last_heartbeat.store(sent.0, Relaxed);
    }
}
