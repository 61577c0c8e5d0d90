//! Heartbeats that the active controller has received. The state is not replicated: it starts empty in each epoch.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::{
    ids::{BrokerEpoch, LogIndex, NodeId},
    runtime::Moment,
};
use quorate_metadata::{Image, apply::Rejection};

use super::RequestError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Liveness {
    /// Begin of the epoch, from which the sessions of all brokers count.
    pub since: Moment,
    /// Time without a heartbeat after which a broker is fenced.
    pub session_timeout: Duration,
    pub sessions: BTreeMap<NodeId, BrokerSession>,
    /// Time of the last attempt to connect to a broker.
    pub probed: BTreeMap<NodeId, Moment>,
}

/// The last heartbeat of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerSession {
    /// Registration that the heartbeat belongs to.
    pub epoch: BrokerEpoch,
    pub last: Moment,
    /// Applied index of the broker's image.
    pub applied: LogIndex,
    /// The broker requests to be fenced, or to stay fenced.
    pub wants_fence: bool,
    /// The broker requests a controlled shutdown.
    pub wants_shutdown: bool,
    /// In a controlled shutdown, the broker still redirects the members of its former groups.
    pub delays_fencing: bool,
    /// A log directory of the broker is full.
    pub is_disk_full: bool,
    /// The broker's listener has refused a connection: its process has exited, or its disk hangs.
    pub connection_refused: bool,
    /// Applied index at which the broker had no leaderships left.
    pub controlled_shutdown_index: Option<LogIndex>,
}

/// A BrokerHeartbeat request (KIP-631).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub node: NodeId,
    pub epoch: BrokerEpoch,
    /// Applied index of the broker's image.
    pub applied: LogIndex,
    /// The broker requests to be fenced, or to stay fenced.
    pub wants_fence: bool,
    /// The broker requests a controlled shutdown.
    pub wants_shutdown: bool,
    /// In a controlled shutdown, the broker still redirects the members of its former groups.
    pub delays_fencing: bool,
    /// A log directory of the broker is full.
    pub is_disk_full: bool,
}

/// A BrokerHeartbeat response (KIP-631).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The broker has applied its registration.
    pub caught_up: bool,
    pub fenced: bool,
    pub should_shut_down: bool,
}

impl BrokerSession {
    /// Returns a session without a heartbeat.
    fn without_heartbeat(epoch: BrokerEpoch) -> Self {
        Self {
            epoch,
            last: Moment::default(),
            applied: LogIndex(0),
            wants_fence: false,
            wants_shutdown: false,
            delays_fencing: false,
            is_disk_full: false,
            connection_refused: false,
            controlled_shutdown_index: None,
        }
    }
}

impl Liveness {
    #[must_use]
    pub fn new(since: Moment, session_timeout: Duration) -> Self {
        Self { since, session_timeout, sessions: BTreeMap::new(), probed: BTreeMap::new() }
    }

    /// Records a heartbeat, and answers it from the image. [`decide`](super::decide) handles what it requests.
    ///
    /// # Errors
    /// The broker is not registered, or has another epoch.
    pub fn heartbeat(
        &mut self,
        image: &Image,
        heartbeat: &Heartbeat,
        now: Moment,
    ) -> Result<HeartbeatResponse, RequestError> {
        let Heartbeat { node, epoch, applied, wants_fence, wants_shutdown, delays_fencing, is_disk_full } =
            *heartbeat;
        let broker = image.brokers.get(&node).ok_or(Rejection::UnknownBroker(node))?;
        if broker.epoch != epoch {
            return Err(Rejection::StaleBrokerEpoch { node, present: broker.epoch }.into());
        }
        let known = self.sessions.get(&node).filter(|session| session.epoch == epoch);
        let controlled_shutdown_index = known.and_then(|session| session.controlled_shutdown_index);
        let controlled_shutdown_index =
            controlled_shutdown_index.or(broker.shutting_down.then_some(image.index));
        let session = BrokerSession {
            epoch,
            last: now,
            applied,
            wants_fence,
            wants_shutdown,
            delays_fencing,
            is_disk_full,
            connection_refused: false,
            controlled_shutdown_index,
        };
        self.sessions.insert(node, session);
        Ok(HeartbeatResponse {
            caught_up: index_of(epoch) <= applied,
            fenced: broker.fenced,
            should_shut_down: wants_shutdown && broker.fenced,
        })
    }

    /// Starts the session of a broker that has registered.
    pub fn registered(&mut self, node: NodeId, epoch: BrokerEpoch, now: Moment) {
        if self.sessions.get(&node).is_none_or(|session| session.epoch < epoch) {
            self.sessions
                .insert(node, BrokerSession { last: now, ..BrokerSession::without_heartbeat(epoch) });
        }
    }

    /// Records that the broker's listener refused a connection: its process has exited, or its disk hangs.
    pub fn connection_refused(&mut self, node: NodeId, epoch: BrokerEpoch) {
        let last = self.last_heartbeat(node, epoch);
        let fresh = BrokerSession { last, ..BrokerSession::without_heartbeat(epoch) };
        let session = self.sessions.entry(node).or_insert(fresh);
        if session.epoch <= epoch {
            *session = BrokerSession { epoch, connection_refused: true, ..*session };
        }
    }

    /// Returns the time of the last heartbeat with this broker epoch; the begin of the controller's epoch if there is
    /// none.
    #[must_use]
    pub fn last_heartbeat(&self, node: NodeId, epoch: BrokerEpoch) -> Moment {
        let session = self.sessions.get(&node).filter(|session| session.epoch == epoch);
        session.map_or(self.since, |session| session.last)
    }
}

/// Returns the log index of a registration.
pub(super) fn index_of(epoch: BrokerEpoch) -> LogIndex {
    LogIndex(u64::try_from(epoch.0).unwrap_or_default())
}
