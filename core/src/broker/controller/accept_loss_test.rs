//! A broker that waits after the loss of a last replica.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::{
    accept_loss::{AcceptLossRequest, AcceptLossResponse},
    bodies::{CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name},
    errors::ErrorCode,
};
use uuid::Uuid;

use crate::{
    broker::{
        StorageState,
        cluster_test::{SimulatedCluster, client_identity, live},
    },
    ids::{DirectoryId, NodeId},
    metadata::{Image, image::Partition},
    runtime::simulated::SimulatedDisk,
};

/// Returns a cluster whose broker 2 has had the only replica of a partition and waits, and its old disk.
async fn with_waiting_broker() -> (SimulatedCluster, SimulatedDisk) {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.configure = |config| drop(config.file.insert("quorate.log.loss.action".into(), "wait".into()));
    let sole = CreatableTopic::default().with_name(topic_name("sole".to_owned()));
    let sole = sole.with_num_partitions(3).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![sole]).with_timeout_ms(5000);
    let deadline = cluster.clock.now().plus(Duration::from_secs(5));
    cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
    cluster.kill(2);
    let old = cluster.disks.remove(&2).unwrap();
    start_emptied(&mut cluster).await;
    (cluster, old)
}

async fn start_emptied(cluster: &mut SimulatedCluster) {
    let directories = vec![DirectoryId(Uuid::from_u128(77))];
    cluster.start_with(2, StorageState { directories, ..StorageState::default() }).await;
    cluster.eventually("the broker waits", || cluster.broker(2).unaccepted_loss().is_some()).await;
}

/// Sends the request through broker 2.
async fn send(cluster: &SimulatedCluster, node: i32, loss: Bytes) -> AcceptLossResponse {
    let mut request = AcceptLossRequest::default();
    (request.node, request.loss) = (NodeId(node), loss);
    let deadline = cluster.clock.now().plus(Duration::from_secs(10));
    cluster.broker(2).forward(&request, &client_identity(), deadline).await.unwrap()
}

fn is_led(image: &Image) -> bool {
    image.topic("sole").is_some_and(|topic| topic.partitions.iter().all(Partition::has_leader))
}

#[tokio::test(start_paused = true)]
async fn a_broker_waits_until_this_very_loss_is_accepted() {
    let (mut cluster, _) = with_waiting_broker().await;
    let index = cluster.broker(2).image().index;
    cluster.clock.sleep(Duration::from_secs(30)).await;
    assert_eq!((cluster.broker(2).image().index, &*cluster.broker(2).fatal().borrow()), (index, &None));
    assert!(cluster.broker(2).has_current_image());
    let (reason, first) =
        (cluster.broker(2).unaccepted_loss().unwrap(), send(&cluster, 2, Bytes::new()).await);
    assert!(first.count == 1 && reason.contains(&first.partitions[0]), "{first:?}, {reason}");
    assert!(reason.ends_with("'quorate broker accept-loss 2'"), "{reason}");
    assert_eq!(send(&cluster, 3, first.loss.clone()).await.error, ErrorCode::INVALID_REQUEST);

    cluster.kill(2);
    start_emptied(&mut cluster).await;
    assert!(send(&cluster, 2, first.loss).await.message.unwrap().contains("has restarted"));
    assert_eq!(live(&cluster.broker(1).image()), 2);
    let second = send(&cluster, 2, Bytes::new()).await;
    assert_eq!(send(&cluster, 2, second.loss).await.error, ErrorCode::NONE);
    cluster.until("all partitions have leaders", is_led).await;
    assert_eq!(cluster.broker(2).unaccepted_loss(), None);
    assert!(send(&cluster, 2, Bytes::new()).await.message.unwrap().contains("does not wait"));
}

#[tokio::test(start_paused = true)]
async fn the_old_disk_returns_without_a_loss() {
    let (mut cluster, old) = with_waiting_broker().await;
    let described = send(&cluster, 2, Bytes::new()).await;
    cluster.kill(2);
    cluster.disks.insert(2, old);
    cluster.start(2).await;
    cluster.until("all partitions have leaders", |image| is_led(image) && live(image) == 3).await;
    assert_eq!(send(&cluster, 2, described.loss).await.error, ErrorCode::INVALID_REQUEST);
    assert_eq!(cluster.broker(1).image().unclean_elections, 0);
}
