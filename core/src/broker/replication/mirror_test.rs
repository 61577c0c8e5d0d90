//! Mirrored partitions on whole nodes: dormant replicas, markers, and the strays of a resync. The tests append in place of the fetcher.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    bodies::text,
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
    transaction::{Marker, TransactionResult, TransactionVersion},
    write_txn_markers::WriteTxnMarkersRequest,
};

use crate::{
    broker::cluster_test::SimulatedCluster,
    ids::{LeaderEpoch, Offset, ProducerId},
    metadata::{
        mirror::{
            Halt, HaltReason, MirrorSpec,
            action::Resume,
            command::MirrorChange,
            events::{MirrorEvent, PartitionEvent, PartitionEvents},
        },
        testing::{
            creation,
            mirror::{MIRROR, SOURCE_CLUSTER, original},
        },
    },
    partition::replica::Replica,
    runtime::Disk as _,
};

async fn alter(cluster: &SimulatedCluster, change: MirrorChange) {
    let leader = cluster.broker(cluster.controller());
    let (epoch, command) = (leader.image().epoch, change.command(MIRROR, SOURCE_CLUSTER, 0));
    leader.consensus().unwrap().propose(epoch, command.to_entry()).await.unwrap();
    cluster.clock.sleep(Duration::from_secs(1)).await;
}

impl SimulatedCluster {
    /// Creates a copy with one partition, which node 1 leads.
    pub(crate) async fn create_empty_copy(&self, name: &str) {
        alter(self, MirrorChange::put(MirrorSpec::new(MIRROR), 1)).await;
        alter(self, MirrorChange::create(creation(name, &[&[1, 2, 3]], &[]), original(&[]), None)).await;
    }
}

async fn cluster() -> SimulatedCluster {
    let cluster = SimulatedCluster::of_three().await;
    cluster.create_empty_copy("orders").await;
    cluster
}

async fn append(cluster: &SimulatedCluster, offset: i64, epoch: i32) -> Arc<Replica> {
    let (_, leader) = cluster.leader().await;
    let batch = BatchBuilder::new(Codec::None.into()).position(Offset(offset), LeaderEpoch(epoch));
    let batch = batch.simple(5, None, None).build_uncompressed();
    leader.mirror().append(&leader.mirror().position().unwrap(), &batch, Offset(0)).unwrap();
    cluster.eventually("it is committed", || leader.progress().high_watermark == Offset(offset + 1)).await;
    leader
}

async fn halt(cluster: &SimulatedCluster, common_end: Option<i64>) {
    let event = MirrorEvent::Halted(Halt::new(HaltReason::Diverged, "", common_end));
    let event =
        PartitionEvent::new(cluster.partition(), cluster.leader().await.1.progress().leader_epoch, event);
    alter(cluster, MirrorChange::Events(PartitionEvents::new(vec![event]))).await;
}

fn strays(cluster: &SimulatedCluster, node: i32) -> usize {
    let names = cluster.disks[&node].list(&cluster.broker(node).config.log_dirs[0]).unwrap();
    names.iter().filter(|name| name.ends_with("-stray")).count()
}

#[tokio::test(start_paused = true)]
async fn dormant_followers_follow_a_start_above_zero_and_a_first_batch_after_a_gap() {
    for restarts in [true, false] {
        let cluster = cluster().await;
        let (id, replication) =
            (cluster.partition(), |node| cluster.broker(node).started_replication().unwrap());
        // More than `replica.lag.time.max.ms`.
        cluster.clock.sleep(Duration::from_secs(40)).await;
        let position = replication(1).mirror_position(id).unwrap();
        assert!(replication(2).mirror_position(id).is_none());
        assert!((1..=3).all(|node| cluster.broker(node).partitions.is_dormant(id)));
        let (before, leader) =
            (cluster.state(&cluster.broker(1).image()), replication(1).replica(id).unwrap());
        match restarts {
            true => leader.mirror().restart_at(&position, Offset(100)).unwrap(),
            false => drop(append(&cluster, 99, 0).await),
        }
        cluster.eventually("the followers have it", || leader.mirror().replicated_end() == Offset(100)).await;
        assert_eq!(cluster.state(&cluster.broker(1).image()), before, "the ISR is unchanged");
    }
}

#[tokio::test(start_paused = true)]
async fn a_resync_keeps_strays_also_on_a_node_that_was_down() {
    let mut cluster = cluster().await;
    for offset in 0..3 {
        append(&cluster, offset, 0).await;
    }
    let (old, down) = (cluster.partition().topic, if cluster.controller() == 2 { 3 } else { 2 });
    cluster.kill(down);
    halt(&cluster, Some(1)).await;
    alter(&cluster, MirrorChange::Resume(Resume::new([(old.0.into(), 0, Some(1))]))).await;
    append(&cluster, 1, 1).await;
    assert_eq!(strays(&cluster, 1), 1);
    cluster.start(down).await;
    let is_truncated =
        |node| cluster.replica(node).is_some_and(|replica| replica.progress().log_end == Offset(2));
    cluster.eventually("the followers have truncated", || (1..=3).all(is_truncated)).await;

    cluster.kill(down);
    halt(&cluster, None).await;
    let mut topic = creation("orders", &[&[1, 2, 3]], &[]);
    topic.topic = Some(uuid::Uuid::from_u128(77).into());
    alter(&cluster, MirrorChange::create(topic, original(&[]), Some(old))).await;
    cluster.start(down).await;
    cluster
        .eventually("the logs are kept", || [1, 2, 3].map(|node| strays(&cluster, node)) == [2, 1, 1])
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_refuses_the_marker_of_a_client_and_a_coordinator_sends_none() {
    let cluster = cluster().await;
    let (result, version) = (TransactionResult::Abort, TransactionVersion::V0);
    let marker = Marker { producer: ProducerId(1), producer_epoch: 0, coordinator_epoch: 0, result, version };
    let client = cluster.broker(1).transaction_client().unwrap();
    let request =
        WriteTxnMarkersRequest { markers: vec![(marker, vec![(text("orders"), vec![0])])], fence: None };
    assert_eq!(
        client.write_markers(request, None).await.markers[0].1[0].1,
        [(0, ErrorCode::POLICY_VIOLATION)]
    );
    let sent = client.send_markers(marker, vec![("orders".into(), 0)]);
    cluster.clock.timeout(Duration::from_secs(1), sent).await.unwrap();
    assert_eq!(cluster.leader().await.1.progress().log_end, Offset(0));
}
