//! The holder's side of a lease: keep-alives, and the leader events of a leader that is cut off.

use std::{convert::Infallible, time::Duration};

use quorate_consensus::{Epoch, Leader, LogIndex, runtime::Moment};

use crate::{
    shared::Shared,
    storage::{Lease, Rejection, StoreError, records::Heartbeat},
};

/// Between attempts of a keep-alive.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The reason why a lease is no longer renewed.
pub(crate) enum LeaseEnd {
    /// The lease has expired or was revoked.
    Expired,
    /// No keep-alive was acknowledged for [`Shared::step_down_timeout`], counted from the **send** time of the last
    /// acknowledged one.
    Timeout,
}

/// Renews the lease every third of its TTL, and at the interval of the heartbeat while this node leads.
pub(crate) async fn keep_alive(shared: &Shared, heartbeat: Heartbeat, mut renewed_at: Moment) -> LeaseEnd {
    let (clock, mut fence) = (&shared.runtime.clock, shared.fence.subscribe());
    loop {
        clock.sleep_until(renewed_at.plus(heartbeat.interval())).await;
        tokio::select! { biased;
            _ = fence.wait_for(Option::is_some) => {}
            () = clock.sleep_until(renewed_at.plus(shared.ttl / 3)) => {}
        }
        renewed_at = tokio::select! { biased;
            () = clock.sleep_until(renewed_at.plus(shared.step_down_timeout())) => return LeaseEnd::Timeout,
            renewed = renew(shared, heartbeat.lease) => match renewed {
                Some(sent_at) => sent_at,
                None => return LeaseEnd::Expired,
            },
        };
        shared.note_contact();
    }
}

/// Sends keep-alives until one is acknowledged, and returns its send time. `None` if the lease does not exist.
async fn renew(shared: &Shared, lease: Lease) -> Option<Moment> {
    let clock = &shared.runtime.clock;
    loop {
        let sent_at = clock.now();
        match shared.store.keep_alive(lease).await {
            Ok(()) => return Some(sent_at),
            Err(StoreError::Rejected(Rejection::LeaseNotFound, _)) => return None,
            Err(_) => clock.sleep(RETRY_INTERVAL).await,
        }
        // The keep-alives of a leader that receives nothing would arrive and hide its fault, so the next one waits for a
        // response to a request without an effect.
        let is_leader = shared.fence.borrow().is_some();
        while is_leader && matches!(shared.store.lease_age(lease).await, Err(StoreError::Unknown(_))) {
            clock.sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Announces no leader while this one may have been replaced unnoticed, so that the brokers that read the log from this
/// node find its successor within their sessions. The epoch resumes if etcd responds and there is no successor.
pub(crate) async fn announce_contact(
    shared: &Shared,
    heartbeat: Heartbeat,
    epoch: Epoch,
    opened_at: LogIndex,
) -> Infallible {
    let (clock, node, timeout) = (&shared.runtime.clock, shared.node, heartbeat.contact_timeout());
    let time_left = || timeout.saturating_sub(shared.contact_age().unwrap_or_default());
    loop {
        let left = time_left();
        clock.sleep(if left.is_zero() { heartbeat.interval() } else { left }).await;
        let is_replaceable =
            shared.log_state().is_some_and(|state| state.candidates.keys().any(|other| *other != node));
        if !time_left().is_zero() {
            if shared.announcer.announce(epoch, Leader::Me { opened_at }) {
                tracing::info!(%node, %epoch, "etcd responds again: this node resumes its leadership");
            }
        } else if is_replaceable && shared.announcer.announce(epoch, Leader::Unknown) {
            let timeout_ms = timeout.as_millis();
            tracing::warn!(%node, %epoch, "no response from etcd for {timeout_ms} ms: this node suspends its leadership");
        }
    }
}
