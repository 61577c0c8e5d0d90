//! Reassignments and replication quotas on whole nodes in one thread.

use std::time::Duration;

use quorate_protocol::{
    bodies::{
        AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, IncrementalAlterConfigsRequest,
        ListPartitionReassignmentsRequest, RequestBody, UnregisterBrokerRequest,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        create_topics_request::CreatableTopic,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text, topic_name,
    },
    errors::ErrorCode,
};

use crate::{
    broker::{
        BrokerConfig,
        cluster_test::{SimulatedCluster, client_identity},
    },
    ids::NodeId,
    metadata::{
        Image,
        configs::resource_type::{BROKER, TOPIC},
    },
};

const RECORDS: i64 = 16;
const RECORD_BYTES: usize = 500_000;

pub(super) async fn call<R: RequestBody>(cluster: &SimulatedCluster, request: R) -> R::Response {
    let deadline = cluster.clock.now().plus(Duration::from_secs(30));
    cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap()
}

pub(super) async fn reassign(cluster: &SimulatedCluster, target: &[i32]) {
    assert_eq!(try_reassign(cluster, target).await, ErrorCode::NONE);
}

async fn try_reassign(cluster: &SimulatedCluster, target: &[i32]) -> ErrorCode {
    let partition =
        ReassignablePartition::default().with_replicas(Some(target.iter().copied().map(BrokerId).collect()));
    let topic = ReassignableTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
    let response =
        call(cluster, AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])).await;
    ErrorCode(response.responses[0].partitions[0].error_code)
}

async fn completion(cluster: &SimulatedCluster) -> Duration {
    cluster.until("the reassignment is complete", |image| image.reassignments.is_empty()).await
}

impl SimulatedCluster {
    /// Sets a dynamic config of a resource, which is its type and name.
    pub(crate) async fn set_config(&self, (kind, name): (i8, &str), key: &str, value: &str) {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(vec![config]);
        let response =
            call(self, IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await;
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }
}

async fn throttle(cluster: &SimulatedCluster, side: &str, replicas: &str, rate: &str) {
    cluster.set_config((TOPIC, "orders"), &format!("{side}.replication.throttled.replicas"), replicas).await;
    cluster.set_config((BROKER, ""), &format!("{side}.replication.throttled.rate"), rate).await;
}

/// Returns a cluster in which node 1 has the only replica of 8 MB.
async fn loaded() -> SimulatedCluster {
    let cluster = SimulatedCluster::with_orders().await;
    reassign(&cluster, &[1]).await;
    cluster
        .eventually("other replicas are removed", || cluster.replica(2).or(cluster.replica(3)).is_none())
        .await;
    for _ in 0..RECORDS {
        cluster.write(&"x".repeat(RECORD_BYTES)).await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_copy_has_the_rate_of_the_quota_if_its_replica_is_listed() {
    for (side, replicas, seconds) in
        [("leader", "0:1", 5..9), ("follower", "0:2", 5..9), ("follower", "0:1,1:2", 0..2)]
    {
        let cluster = loaded().await;
        throttle(&cluster, side, replicas, "1000000").await;
        reassign(&cluster, &[2]).await;
        let duration = completion(&cluster).await;
        assert!(seconds.contains(&duration.as_secs()), "{side} {replicas}: {duration:?}");
        let (node, leader) = cluster.leader().await;
        assert_eq!((node, leader.progress().high_watermark.0), (2, RECORDS));
    }
}

#[tokio::test(start_paused = true)]
async fn writes_do_not_wait_for_a_quota_and_a_higher_rate_applies_at_once() {
    for side in ["leader", "follower"] {
        let cluster = loaded().await;
        throttle(&cluster, side, "*", "1").await;
        reassign(&cluster, &[1, 2]).await;
        assert_fast_writes(&cluster).await;
        cluster.consensus.depose();
        let listed = call(&cluster, ListPartitionReassignmentsRequest::default().with_topics(None)).await;
        assert_eq!(listed.topics[0].partitions[0].adding_replicas, [BrokerId(2)]);
        throttle(&cluster, side, "*", "1000000000").await;
        assert!(completion(&cluster).await < Duration::from_secs(2));
        throttle(&cluster, side, "*", "1").await;
        assert_fast_writes(&cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cordoned_broker_keeps_a_dormant_replica_and_gets_no_new_one() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.set_config((BROKER, "2"), "cordoned.log.dirs", "*").await;
    reassign(&cluster, &[2]).await;
    completion(&cluster).await;
    cluster.write("kept").await;
    reassign(&cluster, &[1]).await;
    completion(&cluster).await;
    assert_eq!(try_reassign(&cluster, &[1, 2]).await, ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    let image = cluster.broker(1).image_arc();
    assert_eq!(image.topic("orders").unwrap().partition(0).unwrap().replicas[..], [NodeId(1)]);
}

async fn assert_fast_writes(cluster: &SimulatedCluster) {
    let begun = cluster.clock.now();
    for _ in 0..10 {
        cluster.write("value").await;
    }
    assert!(cluster.clock.now().since(begun) < Duration::from_millis(400));
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_was_unregistered_while_it_was_cut_off_stops() {
    let cluster = SimulatedCluster::with_orders().await;
    let node = if cluster.controller() == 3 { 2 } else { 3 };
    cluster.cut(node);
    cluster.until("the broker is fenced", |image| !image.is_active(NodeId(node))).await;
    let response = call(&cluster, UnregisterBrokerRequest::default().with_broker_id(BrokerId(node))).await;
    assert_eq!(response.error_code, 0, "{response:?}");
    cluster.eventually("the broker fails", || cluster.broker(node).fatal().borrow().is_some()).await;
}

async fn leads_again_after_a_restart(configure: fn(&mut BrokerConfig)) -> bool {
    let mut cluster = SimulatedCluster::configured(configure).await;
    cluster.write("one").await;
    let (preferred, _) = cluster.leader().await;
    cluster.kill(preferred);
    cluster.write("two").await;
    cluster.start(preferred).await;
    cluster.clock.sleep(Duration::from_secs(20)).await;
    cluster.leader().await.0 == preferred
}

#[tokio::test(start_paused = true)]
async fn a_preferred_leader_returns_unless_automatic_rebalances_are_disabled() {
    const INTERVAL: Duration = Duration::from_secs(5);
    assert!(leads_again_after_a_restart(|config| config.timings.rebalance = INTERVAL).await);
    let disabled = |config: &mut BrokerConfig| {
        config.timings.rebalance = INTERVAL;
        config.file.insert("auto.leader.rebalance.enable".into(), "false".into());
    };
    assert!(!leads_again_after_a_restart(disabled).await);
}

#[tokio::test(start_paused = true)]
async fn one_automatic_rebalance_restores_more_leaders_than_fit_into_a_command() {
    const INTERVAL: Duration = Duration::from_secs(60);
    let mut cluster = SimulatedCluster::configured(|config| config.timings.rebalance = INTERVAL).await;
    let topic = CreatableTopic::default().with_name(topic_name("many")).with_replication_factor(3);
    let request = CreateTopicsRequest::default().with_topics(vec![topic.with_num_partitions(3300)]);
    call(&cluster, request.with_timeout_ms(5000)).await;
    let displaced = |image: &Image| {
        let partitions = image.topic("many").into_iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|partition| partition.leader != partition.replicas[0]).count()
    };
    let node = if cluster.controller() == 3 { 2 } else { 3 };
    cluster.kill(node);
    cluster.until("others lead", |image| displaced(image) == 1100).await;
    cluster.start(node).await;
    cluster.clock.sleep(INTERVAL).await;
    assert_eq!(displaced(&cluster.broker(1).image()), 0);
}
