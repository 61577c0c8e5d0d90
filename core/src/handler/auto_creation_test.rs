use std::time::Duration;

use quorate_protocol::{
    bodies::{
        MetadataRequest, StreamsGroupHeartbeatRequest,
        metadata_request::MetadataRequestTopic,
        streams_group_heartbeat_request::{KeyValue, Subtopology, TopicInfo, Topology},
        text, topic_name,
    },
    client::Client,
};

use crate::{
    broker::cluster_test::SimulatedCluster,
    coordinator::group::partition_of_group,
    ids::NodeId,
    metadata::{
        image::Topic,
        internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE},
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

#[tokio::test(start_paused = true)]
async fn the_transaction_topic_has_no_more_replicas_than_the_offsets_topic_unless_they_are_set() {
    for (node, replicas, min_isr) in [(1, 3, "2"), (2, 1, "1"), (3, 2, "2")] {
        let cluster = SimulatedCluster::configured(|config| {
            let own = [
                ("offsets.topic.replication.factor", "1"),
                ("transaction.state.log.replication.factor", "2"),
            ];
            let own = own.into_iter().take(config.node.0 as usize - 1);
            config.file.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
        })
        .await;
        let created = created_by(&cluster, node, TRANSACTION_STATE).await;
        assert_eq!((created.partitions.len(), created.partition(0).unwrap().replicas.len()), (50, replicas));
        let configs = ["cleanup.policy", "unclean.leader.election.enable", "min.insync.replicas"];
        assert_eq!(configs.map(|key| &created.configs[key]), ["compact", "false", min_isr]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_streams_group_gets_its_internal_topics_or_the_reason_why_not() {
    const TIMEOUT: Duration = Duration::from_secs(5);
    let cluster = SimulatedCluster::with_orders().await;
    created_by(&cluster, 1, CONSUMER_OFFSETS).await;
    let (image, runtime) = (cluster.broker(1).image_arc(), &cluster.broker(2).runtime);
    let coordinator = image.partition(partition_of_group(&image, "app").unwrap()).unwrap().leader;
    let address = format!("node{}:9092", coordinator.0);
    let client = Client::connect(runtime, &address, "test", TIMEOUT).await.unwrap();

    let compact = KeyValue::default().with_key(text("cleanup.policy")).with_value(text("compact"));
    let changelogs = [("store", 0), ("wide", 9)].map(|(name, replicas)| {
        let topic = TopicInfo::default().with_name(text(name)).with_replication_factor(replicas);
        topic.with_topic_configs(vec![compact.clone()])
    });
    let subtopology = Subtopology::default()
        .with_source_topics(vec![text("orders")])
        .with_state_changelog_topics(changelogs.into());
    let mut join = StreamsGroupHeartbeatRequest::default()
        .with_group_id(text("app"))
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(1000)
        .with_topology(Some(Topology::default().with_subtopologies(vec![subtopology])));
    (join.active_tasks, join.standby_tasks, join.warmup_tasks) = (Some(vec![]), Some(vec![]), Some(vec![]));
    for _ in 0..3 {
        client.call(&join, TIMEOUT).await.unwrap();
        runtime.clock.sleep(Duration::from_secs(2)).await;
    }
    let response = client.call(&join, TIMEOUT).await.unwrap();
    let detail = &response.status.as_ref().unwrap()[0].status_detail;
    assert!(detail.starts_with("Internal topics are missing: wide; Creation failed: wide ("), "{response:?}");
    assert_eq!(response.heartbeat_interval_ms, 5000);
    let image = cluster.broker(1).image_arc();
    let [orders, store] = ["orders", "store"].map(|name| image.topic(name).unwrap());
    assert_eq!(
        (store.partitions.len(), &*store.configs["cleanup.policy"]),
        (orders.partitions.len(), "compact")
    );
}
