use std::time::Duration;

use crate::{
    broker::cluster_test::SimulatedCluster,
    metadata::internal_topics::CONSUMER_OFFSETS,
    protocol::{
        bodies::{MetadataRequest, metadata_request::MetadataRequestTopic, topic_name},
        client::Client,
    },
};

#[tokio::test(start_paused = true)]
async fn metadata_creates_the_offsets_topic_with_its_own_configs() {
    const TIMEOUT: Duration = Duration::from_secs(5);
    let cluster = SimulatedCluster::with_orders().await;
    let client = Client::connect(&cluster.broker(2).runtime, "node1:9092", "test", TIMEOUT).await.unwrap();
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(CONSUMER_OFFSETS)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    client.call(&request.with_allow_auto_topic_creation(true), TIMEOUT).await.unwrap();
    cluster.until("the topic exists", |image| image.topic(CONSUMER_OFFSETS).is_some()).await;
    let image = cluster.broker(1).image_arc();
    let created = image.topic(CONSUMER_OFFSETS).unwrap();
    assert_eq!(created.partitions.len(), 50);
    assert_eq!(created.configs.get("cleanup.policy").map(|policy| &**policy), Some("compact"));
}
