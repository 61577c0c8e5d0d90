//! Records in the shutdown state that the replicas have synced their earlier records after a topic has become `synced`. Until
//! then the controller counts a power cut of this broker as a loss of that topic's records.

use std::{io, sync::Arc, time::Duration};

use crate::{broker::Broker, ids::LogIndex, log::Log, partition::replica::Replica};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the node stops. Blocks on the disk.
pub(crate) async fn run(broker: Arc<Broker>) {
    tokio::select! { biased;
        () = broker.runtime.tasks.stopping() => {}
        () = record_changes(&broker) => {}
    }
}

async fn record_changes(broker: &Broker) {
    let mut changes = broker.partitions.last_durability_change.subscribe();
    let mut recorded = broker.storage_state().map_or(LogIndex(0), |state| state.synced_durability_change);
    while let Ok(change) = changes.wait_for(|change| *change > recorded).await.map(|change| *change) {
        while !wait_for_syncs(broker).await {
            broker.runtime.clock.sleep(POLL_INTERVAL).await;
        }
        while let Err(error) = record(broker, change) {
            tracing::warn!(%error, "the change to synced durability was not recorded: trying again");
            broker.runtime.clock.sleep(RETRY_INTERVAL).await;
        }
        recorded = change;
    }
}

fn record(broker: &Broker, change: LogIndex) -> io::Result<()> {
    let mut state = broker.shutdown_state.lock();
    state.as_mut().map_or(Ok(()), |state| state.mark_durability_synced(&*broker.runtime.disk, change))
}

/// Waits until the replicas of `synced` topics have synced the records that they have now. False if a log may be missing among
/// them, because it is being loaded or moved.
async fn wait_for_syncs(broker: &Broker) -> bool {
    if !broker.partitions.are_logs_loaded() {
        return false;
    }
    let replicas = broker.partitions.all();
    if broker.moves.is_switching() {
        return false;
    }
    let with_end = |replica: Arc<Replica>| (replica.with_log(|log, _| log.end_offset()), replica);
    for (end, replica) in replicas.into_iter().map(with_end).collect::<Vec<_>>() {
        // A log that is out of service is never synced.
        let lags = |log: &Log| log.unusable().is_none() && log.synced_end() < end.min(log.end_offset());
        while replica.settings().is_synced() && replica.with_log(|log, _| lags(log)) {
            if replica.is_stopped() {
                return false;
            }
            broker.runtime.clock.sleep(POLL_INTERVAL).await;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use crate::{
        broker::cluster_test::{SimulatedCluster, live},
        metadata::configs::resource_type::TOPIC,
        runtime::simulated::{Crash, Fault},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_power_cut_is_a_loss_until_the_broker_has_synced_after_the_change() {
        for can_sync in [false, true] {
            let mut cluster = SimulatedCluster::with_orders().await;
            cluster.set_config((TOPIC, "orders"), "flush.messages", &i64::MAX.to_string()).await;
            cluster.write("unsynced").await;
            let victim = cluster.controller() % 3 + 1;
            if !can_sync {
                cluster.disks[&victim].inject("orders-0", Fault::HangSync, u32::MAX);
                cluster.disks[&victim].inject("wal", Fault::HangSync, u32::MAX);
            }
            cluster.set_config((TOPIC, "orders"), "flush.messages", "1").await;
            cluster.clock.sleep(Duration::from_secs(1)).await;
            cluster.kill(victim);
            cluster.disks[&victim].crash(Crash::PowerLoss);
            cluster.disks[&victim].heal();
            cluster.until("it is fenced", |image| live(image) == 2).await;
            cluster.start(victim).await;
            let change = cluster.broker(cluster.controller()).image().topic("orders").unwrap().synced_since;
            let synced = cluster.broker(victim).storage_state().unwrap().synced_durability_change;
            assert_eq!(Some(synced) == change, can_sync);
        }
    }
}
