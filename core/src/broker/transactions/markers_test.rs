//! Markers from broker 1 to the partitions of a simulated cluster.

use std::{pin::pin, time::Duration};

use futures_util::future::{join, join_all};
use quorate_protocol::{
    bodies::text,
    errors::ErrorCode,
    transaction::{Marker, TransactionResult, TransactionVersion},
    write_txn_markers::{MarkerFence, WriteTxnMarkersRequest},
};

use crate::{
    broker::{
        cluster_test::{SimulatedCluster, client_identity},
        replication::replication_test::delete,
    },
    ids::{LeaderEpoch, NodeId, Offset, PartitionId, ProducerId},
    metadata::Image,
};

const PROMPTLY: Duration = Duration::from_millis(200);

async fn cluster(partitions: &[&[i32]]) -> SimulatedCluster {
    let cluster = SimulatedCluster::of_three().await;
    cluster.create_assigned("t", partitions).await;
    cluster
}

fn marker(producer: i64) -> Marker {
    let (result, version) = (TransactionResult::Commit, TransactionVersion::V2);
    Marker { producer: ProducerId(producer), producer_epoch: 6, coordinator_epoch: 9, result, version }
}

fn send(cluster: &SimulatedCluster, marker: Marker, indexes: &[i32]) -> impl Future<Output = ()> + use<> {
    let client = cluster.broker(1).transaction_client().unwrap().clone();
    let partitions = indexes.iter().map(|index| ("t".into(), *index)).collect();
    async move { client.send_markers(marker, partitions).await }
}

async fn promptly<T>(cluster: &SimulatedCluster, sent: impl Future<Output = T>) -> Option<T> {
    cluster.clock.timeout(PROMPTLY, sent).await.ok()
}

#[tokio::test(start_paused = true)]
async fn markers_are_replicated_in_local_and_remote_dormant_partitions() {
    let cluster = cluster(&[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]).await;
    cluster.block_requests(1, 1);
    let sent = join_all((0..5).map(|producer| send(&cluster, marker(producer), &[0, 1, 2])));
    assert_eq!(promptly(&cluster, sent).await, Some(vec![(); 5]));
    for index in 0..3 {
        assert_eq!(cluster.progress_at(index + 1, index).high_watermark, Offset(5));
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_producer_epoch_is_done_and_an_older_coordinator_is_fenced() {
    let cluster = cluster(&[&[2, 3, 1]]).await;
    for (marker, expected) in [
        (marker(7), Some(())),
        (marker(7), Some(())),
        (Marker { producer_epoch: 5, ..marker(7) }, Some(())),
        (Marker { coordinator_epoch: 8, ..marker(7) }, None),
    ] {
        assert_eq!(promptly(&cluster, send(&cluster, marker, &[0])).await, expected);
        assert_eq!(cluster.progress_at(2, 0).log_end, Offset(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocked_partition_delays_no_other_transaction_at_its_broker() {
    let cluster = cluster(&[&[2, 3], &[2, 1]]).await;
    cluster.block_requests(3, 2);
    let mut blocked = pin!(join_all((10..400).map(|producer| send(&cluster, marker(producer), &[0]))));
    // The first marker shares their request, and the second one follows their retries.
    for producer in [1, 2] {
        let other = promptly(&cluster, send(&cluster, marker(producer), &[1]));
        assert_eq!(join(other, promptly(&cluster, &mut blocked)).await, (Some(()), None));
    }
    cluster.network.heal_all();
    blocked.await;
    assert_eq!(cluster.progress_at(2, 0).high_watermark, Offset(390));
}

#[tokio::test(start_paused = true)]
async fn a_marker_leaves_a_silent_leader_as_soon_as_it_is_replaced() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.start(4).await;
    cluster.until("broker 4 runs", |image| image.is_active(NodeId(4))).await;
    cluster.create_assigned("t", &[&[4, 2, 3], &[3, 1, 2]]).await;
    send(&cluster, marker(1), &[0]).await;
    cluster.cut(4);
    let mut sent = pin!(send(&cluster, marker(2), &[0, 1]));
    assert_eq!(promptly(&cluster, &mut sent).await, None);
    assert_eq!(cluster.progress_at(3, 1).high_watermark, Offset(1), "other leaders do not wait");
    cluster.eventually("broker 2 leads", || cluster.progress_at(2, 0).leads).await;
    assert_eq!(promptly(&cluster, sent).await, Some(()));
    assert_eq!(cluster.progress_at(2, 0).high_watermark, Offset(2));
}

#[tokio::test(start_paused = true)]
async fn markers_wait_for_an_offline_partition_unless_they_are_cancelled() {
    let mut cluster = cluster(&[&[3]]).await;
    send(&cluster, marker(1), &[0]).await;
    cluster.kill(3);
    let mut sent = pin!(send(&cluster, marker(2), &[0]));
    let both = join(&mut sent, send(&cluster, marker(3), &[0]));
    assert!(cluster.clock.timeout(Duration::from_secs(40), both).await.is_err());
    cluster.start(3).await;
    sent.await;
    cluster.clock.sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.progress_at(3, 0).log_end, Offset(2));
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_ends_the_retries_also_if_it_is_created_again() {
    let cluster = cluster(&[&[2], &[2]]).await;
    cluster.block_requests(1, 2);
    let (mut first, mut second) =
        (pin!(send(&cluster, marker(1), &[0, 1])), pin!(send(&cluster, marker(2), &[0, 1])));
    assert_eq!(promptly(&cluster, join(&mut first, &mut second)).await, None);
    delete(&cluster, "t", 1, &client_identity()).await;
    assert_eq!(promptly(&cluster, first).await, Some(()));
    cluster.create_assigned("t", &[&[3]]).await;
    assert_eq!(promptly(&cluster, second).await, Some(()));
}

#[tokio::test(start_paused = true)]
async fn a_marker_is_written_once_by_the_leader_and_only_with_transaction_version() {
    let cluster = cluster(&[&[1, 2], &[2, 1], &[2, 3]]).await;
    let broker = cluster.broker(1);
    let write = async |indexes: Vec<i32>| {
        let marker = Marker { version: TransactionVersion::V0, ..marker(1) };
        let request =
            WriteTxnMarkersRequest { markers: vec![(marker, vec![(text("t"), indexes)])], fence: None };
        let response = broker.transaction_client().unwrap().write_markers(request, None).await;
        response.markers[0].1[0].1.iter().map(|(_, error)| error.0).collect::<Vec<_>>()
    };
    assert_eq!(write(vec![0, 0, 1, 2, -1]).await, [0, 0, 6, 3, 3]);
    broker.publish(Image { features: Image::default().features, ..Image::clone(&broker.image()) }.into());
    assert_eq!(write(vec![0]).await, [35]);
    assert_eq!(cluster.progress_at(1, 0).log_end, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_coordinator_epoch_in_one_partition_does_not_stop_the_other_markers() {
    let mut cluster = cluster(&[&[2], &[3]]).await;
    send(&cluster, Marker { producer_epoch: 5, coordinator_epoch: 1000, ..marker(1) }, &[0]).await;
    cluster.kill(3);
    let mut sent = pin!(send(&cluster, marker(1), &[0, 1]));
    assert_eq!(promptly(&cluster, &mut sent).await, None);
    cluster.start(3).await;
    assert!(cluster.clock.timeout(Duration::from_secs(40), sent).await.is_err());
    assert_eq!(cluster.progress_at(3, 1).high_watermark, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_marker_of_the_old_protocol_is_rejected_after_its_retry_and_in_a_later_leader_epoch() {
    let cluster = cluster(&[&[2]]).await;
    let marker = Marker { version: TransactionVersion::V0, ..marker(1) };
    let image = cluster.broker(1).image_arc();
    let partition = PartitionId { topic: image.topic("t").unwrap().id, index: 0 };
    let epoch = image.partition(partition).unwrap().leader_epoch;
    let deliver_first_attempt = async |epoch| {
        let generation = (image.broker_epoch(NodeId(1)), 0);
        let fence = Some(MarkerFence { generation, leader_epochs: [(partition, epoch)].into() });
        let request = WriteTxnMarkersRequest { markers: vec![(marker, vec![(text("t"), vec![0])])], fence };
        let receiver = cluster.broker(2).transaction_client().unwrap();
        receiver.write_markers(request, Some(NodeId(1))).await.markers[0].1[0].1[0].1
    };
    for _ in 0..2 {
        assert_eq!(promptly(&cluster, send(&cluster, marker, &[0])).await, Some(()));
    }
    assert_eq!(deliver_first_attempt(epoch).await, ErrorCode::NONE, "no attempt is abandoned yet");
    assert_eq!(deliver_first_attempt(LeaderEpoch(epoch.0 - 1)).await, ErrorCode::FENCED_LEADER_EPOCH);

    cluster.block_requests(1, 2);
    let mut sent = pin!(send(&cluster, marker, &[0]));
    assert!(cluster.clock.timeout(Duration::from_secs(40), &mut sent).await.is_err());
    cluster.network.heal_all();
    sent.await;
    let end = cluster.progress_at(2, 0).log_end;
    assert_eq!(deliver_first_attempt(epoch).await, ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(cluster.progress_at(2, 0).log_end, end);
}
