//! Logs partitions that stay without a leader.

use std::{sync::Arc, time::Duration};

use super::ControllerServer;
use crate::metadata::offline;

/// Time for which partitions must be without a leader before they are logged: an election after a failure is faster.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Logs each lasting change until this future is dropped.
pub(super) async fn log_changes(server: &Arc<ControllerServer>) {
    let (mut logged, mut before) = (None, None);
    loop {
        let has_offline = server.node.count(|tally| tally.cluster().offline > 0);
        let present = has_offline.then(|| offline::summary(&server.node.image())).flatten();
        if present == before && present != logged {
            match &present {
                Some(offline) => tracing::warn!("{offline}"),
                None => tracing::info!("all partitions have a leader"),
            }
            logged.clone_from(&present);
        }
        before = present;
        server.node.runtime.clock.sleep(CHECK_INTERVAL).await;
    }
}
