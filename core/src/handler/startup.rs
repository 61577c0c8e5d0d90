//! Holds back descriptions of the cluster while the broker joins it.
//!
//! Until then the image is empty or as old as the last stop, and these responses cannot say so: a producer would hash its keys
//! over too few partitions, and a consumer with a pattern would drop its subscription. If the broker cannot join, it describes
//! its last image, so that its clients reach the other brokers during an outage of the consensus.

use std::time::Duration;

use quorate_protocol::apis::ListenerPurposes;

use super::request::{CloseReason, ConnectionContext};
use crate::broker::Broker;

/// Without any image, the connection is closed after this time. It is below the request timeouts of most clients.
const IMAGE_WAIT_MAX: Duration = Duration::from_secs(20);
/// Counts from the first image. Enough for an election and the end of an earlier session; below the 5 s of kcat.
const JOIN_WAIT_MAX: Duration = Duration::from_secs(4);

pub(super) fn must_wait(broker: &Broker, context: &ConnectionContext) -> bool {
    join_wait(broker, context) != Some(Duration::ZERO)
}

/// Returns the rest of the wait for the broker to join; `None` without an image.
fn join_wait(broker: &Broker, context: &ConnectionContext) -> Option<Duration> {
    let loaded_at = broker.image_loaded_at()?;
    // A node that is only a controller never registers as a broker.
    if broker.was_unfenced() || context.purposes.intersects(ListenerPurposes::CONTROLLER) {
        return Some(Duration::ZERO);
    }
    Some(JOIN_WAIT_MAX.saturating_sub(broker.runtime.clock.now().since(loaded_at)))
}

/// Returns when the broker may describe its image.
pub(super) async fn wait(broker: &Broker, context: &ConnectionContext) -> Result<(), CloseReason> {
    let (clock, mut applied) = (&broker.runtime.clock, broker.applied());
    // The state after the wait decides, not its result.
    drop(clock.timeout(IMAGE_WAIT_MAX, applied.wait_for(|_| broker.image_loaded_at().is_some())).await);
    let left = join_wait(broker, context)
        .ok_or_else(|| CloseReason("the metadata image is not loaded".to_owned()))?;
    wait_until_unfenced(broker, left).await;
    Ok(())
}

/// Returns when the ACLs are loaded, or the request has waited too long for them.
pub(super) async fn wait_for_acls(broker: &Broker) {
    let _ = broker.runtime.clock.timeout(IMAGE_WAIT_MAX, broker.acls_loaded()).await;
}

/// Returns when the broker is unfenced, or after `timeout`.
pub(super) async fn wait_until_unfenced(broker: &Broker, timeout: Duration) {
    let mut applied = broker.applied();
    drop(broker.runtime.clock.timeout(timeout, applied.wait_for(|_| broker.was_unfenced())).await);
}
