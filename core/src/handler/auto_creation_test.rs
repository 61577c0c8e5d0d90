use std::time::Duration;

use crate::{
    broker::cluster_test::SimulatedCluster,
    ids::NodeId,
    metadata::{image::Topic, internal_topics::CONSUMER_OFFSETS},
    protocol::{
        bodies::{MetadataRequest, metadata_request::MetadataRequestTopic, topic_name},
        client::Client,
    },
};

/// Requests the metadata of a missing topic from a node, and returns the topic that this creates.
async fn created_by(cluster: &SimulatedCluster, node: i32, name: &'static str) -> Topic {
    const TIMEOUT: Duration = Duration::from_secs(5);
    let address = format!("node{node}:9092");
    let client = Client::connect(&cluster.broker(2).runtime, &address, "test", TIMEOUT).await.unwrap();
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    client.call(&request.with_allow_auto_topic_creation(true), TIMEOUT).await.unwrap();
    cluster.until("the topic exists", |image| image.topic(name).is_some()).await;
    Topic::clone(cluster.broker(1).image().topic(name).unwrap())
}

#[tokio::test(start_paused = true)]
async fn metadata_creates_the_offsets_topic_with_its_own_configs() {
    let created = created_by(&SimulatedCluster::with_orders().await, 1, CONSUMER_OFFSETS).await;
    assert_eq!(created.partitions.len(), 50);
    assert_eq!(created.configs.get("cleanup.policy").map(|policy| &**policy), Some("compact"));
}

#[tokio::test(start_paused = true)]
async fn the_file_of_the_broker_has_precedence_over_that_of_the_controller() {
    let mut cluster = SimulatedCluster::configured(|config| {
        if config.node == NodeId(4) {
            let own = [("num.partitions", "7"), ("default.replication.factor", "2")];
            config.file.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
    })
    .await;
    cluster.start(4).await;
    cluster.until("node 4 is unfenced", |image| image.is_active(NodeId(4))).await;
    let created = created_by(&cluster, 4, "automatic").await;
    assert_eq!((created.partitions.len(), created.partition(0).unwrap().replicas.len()), (7, 2));
}
