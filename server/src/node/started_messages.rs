//! Kafka's messages at the end of its start, for which Testcontainers and start scripts wait.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Clock, TaskScope};

use super::status::NodeStatus;
use crate::{config::ServerConfig, http::StatusSource as _};

/// The interval grows by this step: a single node is ready at once, and one of a cluster may wait for hours.
const POLL_INTERVAL_STEP: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Prints them once the node is ready, to standard output as Kafka does.
pub(super) fn spawn(config: &ServerConfig, status: Arc<NodeStatus>, scope: &TaskScope) {
    let (node, is_broker, tasks) = (config.node, config.roles.broker, scope.clone());
    scope.spawn(async move {
        let (clock, mut interval) = (Clock::system(), Duration::ZERO);
        while !status.readiness().ready {
            interval = (interval + POLL_INTERVAL_STEP).min(POLL_INTERVAL_MAX);
            tokio::select! { biased;
                () = tasks.stopping() => return,
                () = clock.sleep(interval) => {}
            }
        }
        if is_broker {
            outputln!("[BrokerLifecycleManager id={node}] Transitioning from RECOVERY to RUNNING");
            outputln!("[KafkaServer id={node}] started (kafka.server.KafkaServer)");
        }
        outputln!("[KafkaRaftServer nodeId={node}] Kafka Server started (kafka.server.KafkaRaftServer)");
    });
}
