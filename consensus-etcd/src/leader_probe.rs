//! Detects the end of the leader's process before its lease expires: every candidate keeps a connection to the leader's
//! controller listener, and campaigns when that connection has ended and new ones are refused.
//!
//! Like the lease, this makes a failover fast and is not needed for safety: a campaign compares the leader key's token,
//! and a leader that was replaced while it runs can no longer write. A leader that was never reached does not count as
//! dead; otherwise a node with a broken network would depose one healthy leader after the other.

use std::{io::ErrorKind, sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_consensus::{
    NodeId,
    runtime::{Backoff, Connection, watch},
};
use tokio::io::AsyncReadExt as _;

use crate::{log_state::LogState, shared::Shared};

/// The pause between attempts to connect. It begins short after a connection has ended, because the listener of an ending
/// process may outlive its connections for a moment.
const RECONNECT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), RECONNECT_INTERVAL_MAX);
const RECONNECT_INTERVAL_MAX: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until the backend stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    tokio::select! { biased;
        () = shared.stopping() => {}
        () = probe_leaders(&shared) => {}
    }
}

async fn probe_leaders(shared: &Shared) {
    let mut log_state = shared.log_state.subscribe();
    loop {
        let leader = other_leader(shared.node, log_state.borrow_and_update().as_deref());
        let Some(leader) = &leader else {
            let _ = log_state.changed().await;
            continue;
        };
        let (endpoint, held) = leader;
        let is_dead = tokio::select! { biased;
            () = leader_changed(shared.node, &mut log_state, leader) => false,
            () = process_ended(shared, endpoint) => true,
        };
        if is_dead {
            tracing::info!(node = %shared.node, %endpoint, "the leader's process has ended: connection refused");
            shared.note_dead_leader(held.clone());
            leader_changed(shared.node, &mut log_state, leader).await;
        }
    }
}

/// The endpoint of the leader and the value of its key, if the leader is another node than `node`.
fn other_leader(node: NodeId, state: Option<&LogState>) -> Option<(String, Bytes)> {
    let (record, held) = state?.leader.as_ref().filter(|(record, _)| record.node != node)?;
    Some((record.endpoint.clone(), held.clone()))
}

async fn leader_changed(
    node: NodeId,
    log_state: &mut watch::Receiver<Option<Arc<LogState>>>,
    leader: &(String, Bytes),
) {
    let _ = log_state.wait_for(|state| other_leader(node, state.as_deref()).as_ref() != Some(leader)).await;
}

/// Returns when a process that was reached refuses connections. A closed connection alone is no proof, because listeners
/// close idle connections.
async fn process_ended(shared: &Shared, endpoint: &str) {
    let clock = &shared.runtime.clock;
    // A leader that was never reached is tried at the longest interval.
    let (mut was_reached, mut failures) = (false, u32::MAX);
    loop {
        match shared.runtime.connect(endpoint, CONNECT_TIMEOUT).await {
            Ok(Ok(connection)) => {
                let connected_at = clock.now();
                connection_closed(connection).await;
                if clock.now().since(connected_at) > RECONNECT_INTERVAL_MAX || !was_reached {
                    failures = 0;
                }
                was_reached = true;
            }
            Ok(Err(error)) if was_reached && error.kind() == ErrorKind::ConnectionRefused => return,
            Ok(Err(_)) | Err(_) => {}
        }
        clock.sleep(RECONNECT_BACKOFF.after(failures)).await;
        failures = failures.saturating_add(1);
    }
}

async fn connection_closed(mut connection: Connection) {
    let mut byte = [0];
    // The listener sends nothing on this connection, so any result is its end.
    let _closed = connection.read(&mut byte).await;
}
