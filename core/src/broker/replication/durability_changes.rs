//! Records in `quorate.life` that the replicas have synced their earlier records after a topic has become `synced`. Until
//! then the controller counts a power cut of this broker as a loss of that topic's records.

use std::{sync::Arc, time::Duration};

use super::Replication;
use crate::{log::Log, partition::replica::Replica};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the node stops. Blocks on the disk.
pub(crate) async fn run(replication: Arc<Replication>) {
    tokio::select! { biased;
        () = replication.node.runtime.tasks.stopping() => {}
        () = record_changes(&replication) => {}
    }
}

async fn record_changes(replication: &Replication) {
    let mut changes = replication.partitions.last_durability_change.subscribe();
    let (run, disk) = (&replication.storage.run, &*replication.node.runtime.disk);
    let mut recorded = run.previous.storage.synced_durability_change;
    while let Ok(change) = changes.wait_for(|change| *change > recorded).await.map(|change| *change) {
        while !wait_for_syncs(replication).await {
            replication.node.runtime.clock.sleep(POLL_INTERVAL).await;
        }
        while let Err(error) = run.mark_durability_synced(disk, change) {
            tracing::warn!(%error, "the change to synced durability was not recorded: trying again");
            replication.node.runtime.clock.sleep(RETRY_INTERVAL).await;
        }
        recorded = change;
    }
}

/// Waits until the replicas of `synced` topics have synced the records that they have now. False if a log may be missing among
/// them, because it is being loaded or moved.
async fn wait_for_syncs(replication: &Replication) -> bool {
    if !replication.partitions.are_logs_loaded() {
        return false;
    }
    let replicas = replication.partitions.all();
    if replication.partitions.moves.is_switching() {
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
            replication.node.runtime.clock.sleep(POLL_INTERVAL).await;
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
    async fn a_leader_that_has_missed_the_change_waits_for_the_syncs_of_its_followers() {
        let cluster = SimulatedCluster::with_orders().await;
        cluster.write("first").await;
        let (node, leader) = cluster.leader().await;
        let mut stale = *leader.settings();
        stale.durability = crate::metadata::image::DurabilityLevel::Replicated;
        leader.reconfigure(stale, crate::ids::PartitionEpoch(0));
        let follower = &cluster.disks[&(node % 3 + 1)];
        ["orders-0", "wal"].into_iter().for_each(|path| follower.inject(path, Fault::HangSync, u32::MAX));
        assert!(cluster.clock.timeout(Duration::from_secs(1), cluster.write("unsynced")).await.is_err());
        follower.heal();
        cluster.write("synced").await;
    }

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
