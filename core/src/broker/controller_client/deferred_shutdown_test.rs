//! Tests deferred shutdowns of whole nodes.

use std::time::Duration;

use futures_util::future::{join_all, select_all};

use crate::{
    broker::{
        BrokerState,
        cluster_test::{SimulatedCluster, live},
    },
    ids::NodeId,
};

const WAIT: Duration = Duration::from_secs(100);
const SHORT: Duration = Duration::from_secs(20);

/// Three voters and a fourth broker, with a topic of three replicas on the voters and a minimum ISR of 2.
async fn cluster() -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(3);
    cluster.configure = |config| {
        config.file.insert("quorate.shutdown.wait.ms".to_owned(), WAIT.as_millis().to_string());
        config.bootstrap.defaults.insert("min.insync.replicas".to_owned(), "2".to_owned());
    };
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster.until("the voters run", |image| live(image) == 3).await;
    cluster.create(1, "t").await.unwrap();
    cluster.start(4).await;
    cluster.until("all brokers run", |image| live(image) == 4).await;
    cluster.clock.sleep(Duration::from_secs(1)).await;
    cluster
}

async fn is_waiting(cluster: &SimulatedCluster, node: i32, time: Duration) -> bool {
    cluster.clock.timeout(time, cluster.nodes[&node].started.wait_until_safe_to_stop()).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn a_broker_serves_through_a_change_of_the_controller_until_the_other_is_back() {
    let mut cluster = cluster().await;
    let first = cluster.controller();
    let second = first % 3 + 1;
    let waits = [first, second].map(|node| Box::pin(cluster.nodes[&node].started.wait_until_safe_to_stop()));
    assert_eq!(select_all(waits).await.1, 0, "the local heartbeat is the first");
    cluster.kill(first);
    assert!(is_waiting(&cluster, second, SHORT).await);
    assert_eq!(*cluster.broker(second).state().borrow(), BrokerState::Running);

    cluster.start(first).await;
    assert!(!is_waiting(&cluster, second, SHORT).await);
    let image = cluster.broker(second).image_arc();
    assert!(image.brokers[&NodeId(second)].shutting_down);
    assert!(image.topic("t").unwrap().partitions.iter().all(|partition| partition.isr.len() == 2));
    cluster.nodes.remove(&second).unwrap().started.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_in_time_and_without_a_controller() {
    let mut cluster = cluster().await;
    cluster.kill(3);
    let begun = cluster.clock.now();
    assert!(!is_waiting(&cluster, 2, WAIT * 2).await);
    assert!(cluster.clock.now().since(begun) >= WAIT);
    let node = cluster.nodes.remove(&2).unwrap();
    let broker = node.started.broker().clone();
    node.started.stop().await;
    assert_eq!(*broker.state().borrow(), BrokerState::Stopped, "the controlled shutdown follows");
    assert!(!is_waiting(&cluster, 1, SHORT).await);
}

#[tokio::test(start_paused = true)]
async fn no_broker_waits_if_all_stop() {
    let cluster = cluster().await;
    assert_eq!(join_all((1..=4).map(|node| is_waiting(&cluster, node, SHORT))).await, [false; 4]);
}
