//! An operator who switches the consensus backend again and again, with dry runs, pauses and cancellations.

use std::time::Duration;

use quorate_consensus::NodeId;
use quorate_core::protocol::generations::{SwitchAction, SwitchBackendRequest};

use super::{ClusterClient, REQUEST_TIMEOUT, SharedHistory};

/// Time for the preparation of a switch. Some faults last longer.
const PREPARATION_TIMEOUT_MS: i32 = 2500;

pub(crate) struct Operator {
    pub(super) client: ClusterClient,
    pub(super) history: SharedHistory,
}

impl Operator {
    /// Runs until a switch that began after the end of all faults is finalized.
    pub(super) async fn run(mut self) {
        self.history.lock().switches.is_running = true;
        for attempt in self.client.rng.below(1 << 20).. {
            let is_last = self.history.lock().is_calm();
            let begun = self.switch(&format!("memory{attempt}"), is_last).await;
            let finalized = self.finalize().await;
            if is_last && begun == Some(finalized) {
                break;
            }
        }
        self.history.lock().switches.is_running = false;
    }

    /// Returns the number of the attempt, if it was meant to complete.
    async fn switch(&mut self, backend: &str, is_last: bool) -> Option<u64> {
        let rng = self.client.rng.clone();
        let without = self.history.lock().switches.absent.filter(|_| rng.below(2) == 0);
        self.history.lock().switches.left_out.extend(without);
        let first = match rng.below(8) {
            0 if !is_last => SwitchAction::DryRun,
            1 | 2 if !is_last => SwitchAction::PrepareOnly,
            _ => SwitchAction::Switch,
        };
        let number = self.send(first, backend, without).await?;
        let cancels = !is_last && rng.below(4) == 0;
        if !cancels && first != SwitchAction::PrepareOnly {
            return Some(number);
        }
        self.client.clock.sleep(Duration::from_millis(rng.below(600))).await;
        if !cancels && let Some(number) = self.send(SwitchAction::Switch, backend, without).await {
            return Some(number);
        }
        self.cancel().await;
        None
    }

    pub(crate) async fn cancel(&mut self) {
        let cancelled = self.send(SwitchAction::Cancel, "", None).await;
        self.history.lock().switches.cancelled.extend(cancelled);
    }

    /// Waits until no switch is in progress. Returns the generation of the cluster.
    async fn finalize(&mut self) -> u64 {
        loop {
            for _ in 0..60 {
                self.client.pause().await;
                let abandoned = self.history.lock().switches.absent;
                if let Some(number) = self.send(SwitchAction::Finalize, "", abandoned).await {
                    return number;
                }
            }
            // A prepared switch waits for ever if the request that continues it was lost.
            self.cancel().await;
        }
    }

    /// Returns the generation in a successful response.
    async fn send(&mut self, action: SwitchAction, backend: &str, node: Option<NodeId>) -> Option<u64> {
        let (backend, nodes) = (backend.to_owned(), node.into_iter().collect());
        let request = SwitchBackendRequest { action, backend, nodes, timeout_ms: PREPARATION_TIMEOUT_MS };
        let broker = self.client.any_broker().await?;
        let response = broker.call(&request, REQUEST_TIMEOUT).await;
        let response = response.inspect_err(|_| self.client.disconnect(broker.endpoint())).ok()?;
        response.error.is_none().then_some(response.generation)
    }
}
