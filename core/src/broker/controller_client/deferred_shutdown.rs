//! The wait of `quorate.shutdown.wait.ms`, in which the heartbeats request a controlled shutdown only if it is safe.

use std::sync::atomic::Ordering::SeqCst;

use super::lifecycle::{BrokerState, Lifecycle};
use crate::{broker::node::NodeContext, metadata::configs::keys};

/// Session timeouts without an accepted heartbeat after which no controller counts as active. They outlast an election, which
/// follows if the broker that stops first is the active controller.
const LEADERLESS_SESSIONS_MAX: u32 = 4;

/// Returns when the shutdown has begun in the image, no controller is active, or the time is over.
pub(crate) async fn wait(node: &NodeContext, lifecycle: &Lifecycle) {
    let (key, clock, timings) = (keys::QUORATE_SHUTDOWN_WAIT_MS, &node.runtime.clock, &node.config.timings);
    let wait = node.value(key);
    if wait.is_zero()
        || timings.controlled_shutdown.is_zero()
        || *lifecycle.state().borrow() != BrokerState::Running
    {
        return;
    }
    lifecycle.is_shutdown_deferrable.store(true, SeqCst);
    lifecycle.wants_shutdown.send_replace(true);
    let no_controller = async {
        let expiry = || lifecycle.last_heartbeat().plus(timings.session * LEADERLESS_SESSIONS_MAX);
        while clock.now() < expiry() {
            clock.sleep_until(expiry()).await;
        }
    };
    let mut applied = node.applied();
    tokio::select! { biased;
        _ = applied.wait_for(|_| !node.image().is_active(node.id())) => {}
        () = no_controller => tracing::info!("the shutdown is not deferred: no active controller"),
        () = clock.sleep(wait) => tracing::warn!(
            "{}={} has passed: this broker stops, and partitions may reject writes until their replicas are back",
            key.name,
            wait.as_millis()
        ),
    }
}

#[cfg(test)]
#[path = "deferred_shutdown_test.rs"]
mod tests;
