//! Requests producer id blocks (KIP-730) from the active controller. The next block is requested before the current
//! one is used up, so that new idempotent producers start while no controller is active.

use std::{ops::Range, sync::Arc, time::Duration};

use quorate_protocol::{bodies::AllocateProducerIdsRequest, errors::ErrorCode};

use super::{ControllerClient, lifecycle::BrokerState, producer_ids::ProducerIds};
use crate::runtime::watch::Closed;

/// Ids below which the next block is requested: half of a block.
const AVAILABLE_MIN: i64 = 500;
/// Pause after a failed request; up to as much is added at random.
const RETRY_INTERVAL_MS: u64 = 100;

/// Keeps at least [`AVAILABLE_MIN`] ids available until the node stops.
pub(crate) async fn run(client: Arc<ControllerClient>, ids: Arc<ProducerIds>) {
    let mut state = client.lifecycle.state();
    let kept = async {
        loop {
            state.wait_for(|state| *state == BrokerState::Running).await?;
            ids.below(AVAILABLE_MIN).await?;
            if let Some(block) = request_block(&client).await {
                ids.add_block(block);
            } else {
                let pause = RETRY_INTERVAL_MS + client.node.runtime.rng.below(RETRY_INTERVAL_MS);
                client.node.runtime.clock.sleep(Duration::from_millis(pause)).await;
            }
        }
    };
    tokio::select! { biased;
        () = client.node.runtime.tasks.stopping() => {}
        () = drop_skipped(&client, &ids) => {}
        ended = kept => {
            let _closed: Result<(), Closed> = ended;
        }
    }
}

/// Drops the ids that the creation of a mirror has skipped.
async fn drop_skipped(client: &ControllerClient, ids: &ProducerIds) {
    let (mut applied, mut min) = (client.node.applied(), 0);
    let wanted = || client.node.image().mirrors.producer_id_min;
    while applied.wait_for(|_| wanted() > min).await.is_ok() {
        min = wanted();
        ids.drop_below(min);
    }
}

async fn request_block(client: &ControllerClient) -> Option<Range<i64>> {
    let node = &client.node;
    let request = AllocateProducerIdsRequest::default()
        .with_broker_id(node.id().0.into())
        .with_broker_epoch(node.broker_epoch().0);
    let deadline = node.runtime.clock.now().plus(node.config.timings.request);
    let (response, _) = match client.send(&request, deadline).await {
        Ok(response) => response,
        Err(error) => {
            tracing::info!("no producer id block allocated: {error}");
            return None;
        }
    };
    let first = response.producer_id_start.0;
    let end = first.checked_add(i64::from(response.producer_id_len));
    if response.error_code != 0 || response.producer_id_len <= 0 || first < 0 || end.is_none() {
        tracing::info!("no producer id block allocated: {}", ErrorCode(response.error_code));
        return None;
    }
    end.map(|end| first..end)
}
