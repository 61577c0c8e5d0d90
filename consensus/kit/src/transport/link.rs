//! The connection that this node opens to one peer, and opens again when it ends.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::{
    ids::{DirectoryId, NodeId},
    runtime::{Backoff, TaskScope},
};

use super::{
    ConnectionType, Event, Inner,
    dial::{ConnectError, connect},
    exchange::{QueuedMessages, SendQueue, exchange, send_queue},
};

/// The least time between the starts of two connection attempts. Its maximum, or the duration of an attempt, limits the time
/// until a restarted peer is connected again.
const RECONNECT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(400));
/// Time without a connection after which a warning is logged.
const LOG_DELAY: Duration = Duration::from_secs(5);
/// Time between two such warnings.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The link to one peer. Dropping it closes the connection.
pub(super) struct Link {
    directory_id: DirectoryId,
    send_queue: SendQueue,
    state: Arc<Mutex<State>>,
    scope: TaskScope,
}

enum State {
    /// The endpoint.
    Connected(String),
    /// The reason.
    Disconnected(String),
    /// As `Disconnected`, see [`ConnectError::is_emptied`].
    Emptied(String),
}

impl Drop for Link {
    fn drop(&mut self) {
        self.scope.kill();
    }
}

impl Link {
    pub(super) fn start(inner: &Arc<Inner>, node: NodeId, directory_id: DirectoryId) -> Self {
        let (send_queue, queued) = send_queue();
        let state = Arc::new(Mutex::new(State::Disconnected("not connected yet".to_owned())));
        let scope = inner.runtime.tasks.child();
        let task = Task { inner: inner.clone(), node, directory_id, queued, state: state.clone() };
        scope.spawn(task.run());
        Self { directory_id, send_queue, state, scope }
    }

    /// Returns the id of the log directory that identifies the member.
    pub(super) fn directory_id(&self) -> DirectoryId {
        self.directory_id
    }

    pub(super) fn send(&self, body: Bytes) -> bool {
        self.send_queue.send(body)
    }

    /// Returns the endpoint of the peer while it is connected.
    pub(super) fn connected_at(&self) -> Option<String> {
        match &*self.state.lock() {
            State::Connected(endpoint) => Some(endpoint.clone()),
            State::Disconnected(_) | State::Emptied(_) => None,
        }
    }

    /// Returns the reason while the peer is not connected.
    pub(super) fn problem(&self) -> Option<String> {
        match &*self.state.lock() {
            State::Connected(_) => None,
            State::Disconnected(problem) | State::Emptied(problem) => Some(problem.clone()),
        }
    }

    /// Returns whether the last attempt has reached a peer that lacks the votes and entries of the member.
    pub(super) fn is_emptied(&self) -> bool {
        matches!(*self.state.lock(), State::Emptied(_))
    }
}

struct Task {
    inner: Arc<Inner>,
    node: NodeId,
    directory_id: DirectoryId,
    queued: QueuedMessages,
    state: Arc<Mutex<State>>,
}

impl Task {
    async fn run(mut self) {
        let mut failures = 0;
        let clock = self.inner.runtime.clock.clone();
        let mut next_log = clock.now().plus(LOG_DELAY);
        loop {
            let begun = clock.now();
            let (problem, is_emptied) =
                match connect(&self.inner, self.node, self.directory_id, ConnectionType::Messages).await {
                    Ok((connection, endpoint)) => {
                        failures = 0;
                        *self.state.lock() = State::Connected(endpoint);
                        let problem =
                            exchange(&self.inner, self.node, connection, Some(&mut self.queued)).await;
                        next_log = clock.now().plus(LOG_DELAY);
                        (problem, false)
                    }
                    Err(ConnectError { problem, is_refused, is_emptied }) => {
                        let has_ended = is_refused && !self.inner.is_connected_inbound(self.node);
                        if has_ended
                            && self.inner.events.send(Event::ConnectionRefused(self.node)).await.is_err()
                        {
                            return;
                        }
                        (problem, is_emptied)
                    }
                };
            tracing::debug!(node = self.node.0, problem, "no connection to a member");
            if clock.now() >= next_log {
                next_log = clock.now().plus(LOG_INTERVAL);
                self.log(&problem);
            }
            *self.state.lock() =
                if is_emptied { State::Emptied(problem) } else { State::Disconnected(problem) };
            if self.queued.discard() && self.inner.events.send(Event::Unreachable(self.node)).await.is_err() {
                return;
            }
            clock.sleep_until(begun.plus(RECONNECT_BACKOFF.after(failures))).await;
            failures = failures.saturating_add(1);
        }
    }

    fn log(&self, problem: &str) {
        let node = self.node.0;
        if self.inner.is_connected_inbound(self.node) {
            tracing::warn!(
                node,
                problem,
                "cannot connect to a member, although it has connected to this node; messages use that connection. \
                 Check controller.quorum.voters and the firewall"
            );
        } else {
            tracing::warn!(node, problem, "cannot connect to a member of the metadata quorum");
        }
    }
}
