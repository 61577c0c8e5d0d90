//! The watcher: keeps the log state current and announces leaders. Runs on every node.

use std::{sync::Arc, time::Duration};

use quorate_consensus::{Epoch, Leader};

use crate::{
    log_state::{LogCheckError, LogState},
    ownership::{self, Claim},
    shared::Shared,
    storage::{StoreError, Watch, keys::Keys},
};

/// The longest time without an event before the log state is read anyway, since a watch may be dead.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Between attempts of a request that etcd has not responded to.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until the backend stops. The other tasks wait for its first log state, which follows the claim.
pub(crate) async fn run(shared: Arc<Shared>, claim: Option<Claim>) {
    tokio::select! { biased;
        () = shared.stopping() => {}
        () = watch_log(&shared, claim) => {}
    }
}

async fn watch_log(shared: &Shared, claim: Option<Claim>) {
    if let Some(claim) = claim
        && let Err(error) = claim.acquire(shared).await
    {
        return shared.fail(&error.to_string());
    }
    let mut watch: Option<Box<dyn Watch>> = None;
    let mut is_silent = false;
    let mut is_failing = false;
    loop {
        let state = match shared.read_log_state().await {
            Ok(Ok(state)) => state,
            // A node without state joins the generation that its cluster uses now.
            Ok(Err(LogCheckError::Superseded { root, generation })) if shared.is_new() => {
                tracing::info!(node = %shared.node, generation, "the log under {root} was replaced; using the next generation");
                shared.keys.follow(generation);
                continue;
            }
            Ok(Err(reason @ LogCheckError::Continued { .. })) => {
                ownership::report(shared, Some(&reason));
                shared.runtime.clock.sleep(SILENCE_MAX).await;
                continue;
            }
            Ok(Err(error)) => return shared.fail(&error.to_string()),
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    tracing::warn!(node = %shared.node, "{error}");
                }
                watch = None;
                announce_unknown(shared);
                shared.runtime.clock.sleep(RETRY_INTERVAL).await;
                continue;
            }
        };
        ownership::report(shared, None);
        if std::mem::take(&mut is_failing) {
            tracing::info!(node = %shared.node, "etcd responds again");
        }
        // A change without an event: the watch is dead.
        let old = shared.log_state().map_or(0, |old| old.tail_revision.max(old.epoch_revision));
        if is_silent && state.tail_revision.max(state.epoch_revision) > old {
            watch = None;
        }
        let revision = state.revision;
        announce(shared, &state);
        shared.publish(state);
        if watch.is_none() {
            let ranges = [shared.keys.state_keys(), Keys::one(shared.keys.tail())];
            watch = shared.store.watch(&ranges, revision).await.ok();
        }
        let Some(open) = &mut watch else {
            shared.runtime.clock.sleep(RETRY_INTERVAL).await;
            continue;
        };
        match next_event(shared, &mut **open).await {
            Event::Changed => is_silent = false,
            Event::Silence => is_silent = true,
            Event::WatchLost => (is_silent, watch) = (false, None),
        }
    }
}

/// A reason to read the log state.
enum Event {
    Changed,
    /// No event for [`SILENCE_MAX`].
    Silence,
    WatchLost,
}

async fn next_event(shared: &Shared, watch: &mut dyn Watch) -> Event {
    let changed = tokio::select! { biased;
        () = shared.refresh.notified() => return Event::Changed,
        changed = shared.runtime.clock.timeout(SILENCE_MAX.min(shared.ttl / 2), watch.changed()) => changed,
    };
    match changed {
        Ok(Ok(())) => Event::Changed,
        Ok(Err(StoreError::Unknown(_) | StoreError::Rejected(..))) => Event::WatchLost,
        Err(_) => Event::Silence,
    }
}

fn announce(shared: &Shared, state: &LogState) {
    let leader = match &state.leader {
        None => Leader::Unknown,
        Some((record, _)) if record.node != shared.node => Leader::Other(record.node),
        // The session announces this node's own leadership. A leader key with another token is that of a previous
        // process.
        Some((record, _)) => {
            if shared.fence.borrow().as_ref().is_some_and(|fence| fence.token == record.token) {
                return;
            }
            Leader::Unknown
        }
    };
    if state.epoch > Epoch(0) {
        shared.announcer.announce(state.epoch, leader);
    }
}

/// Announces [`Leader::Unknown`] on a follower that has had no contact to etcd for [`Shared::step_down_timeout`]. A
/// leader's own session has the same timeout.
fn announce_unknown(shared: &Shared) {
    let is_cut_off = shared.contact_age().is_some_and(|age| age > shared.step_down_timeout());
    if let Some(last) = shared.announcer.last()
        && is_cut_off
        && matches!(last.leader, Leader::Other(_))
    {
        shared.announcer.announce(last.epoch, Leader::Unknown);
    }
}
