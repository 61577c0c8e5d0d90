//! An admin client that starts, replaces and cancels reassignments while others produce and consume.

use std::time::Duration;

use quorate_core::metadata::configs::resource_type::{BROKER, TOPIC};
use quorate_core::protocol::bodies::{
    AlterPartitionReassignmentsRequest, BrokerId, IncrementalAlterConfigsRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    text, topic_name,
};

use super::{ClusterClient, REQUEST_TIMEOUT, SharedHistory};
use crate::topics::{OFFSETS, Topic};

const UNTHROTTLED_BYTES_PER_SECOND: u64 = 1 << 30;

pub(super) async fn run(mut topics: Vec<Topic>, mut client: ClusterClient, history: SharedHistory) {
    if !topics.contains(&OFFSETS) {
        topics.push(OFFSETS);
    }
    let (rng, brokers) = (client.rng.clone(), client.topology.brokers.clone());
    let partition = |index| {
        let mut target = Vec::from_iter(brokers.iter().map(|node| BrokerId(node.0)));
        target.sort_by_cached_key(|_| rng.next_u64());
        // Faults destroy one replica at a time, so a target has at least two. No target cancels.
        target.truncate(rng.below(5).max(2) as usize);
        let replicas = (rng.below(5) > 0).then_some(target);
        ReassignablePartition::default().with_partition_index(index).with_replicas(replicas)
    };
    let reassignable = |topic: &Topic| {
        let partitions = (0..topic.partitions).filter(|_| rng.below(2) == 0).map(partition);
        ReassignableTopic::default().with_name(topic_name(topic.name)).with_partitions(partitions.collect())
    };
    while !history.lock().is_calm() {
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(topics.iter().map(reassignable).collect())
            .with_timeout_ms(1000);
        if let Some(broker) = client.any_broker().await {
            // The metadata shows whether the change was applied.
            let _ = broker.call(&request, REQUEST_TIMEOUT).await;
            if rng.below(4) == 0 {
                let side = if rng.below(2) == 0 { "leader" } else { "follower" };
                let _ =
                    broker.call(&throttle(&topics, side, 5000 + rng.below(20_000)), REQUEST_TIMEOUT).await;
            }
        }
        // After a short pause, a replica may return while its log is being removed.
        let pause_ms_max = if rng.below(2) == 0 { 20 } else { 1200 };
        client.clock.sleep(Duration::from_millis(1 + rng.below(pause_ms_max))).await;
    }
    for side in ["leader", "follower"] {
        lift_throttle(&mut client, side).await;
    }
}

/// The metadata shows whether the cancellation was applied.
pub(super) async fn cancel(client: &mut ClusterClient, topic: &str, index: i32) {
    let partition = ReassignablePartition::default().with_partition_index(index).with_replicas(None);
    let topic = ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    if let Some(broker) = client.any_broker().await {
        let _ = broker.call(&request, REQUEST_TIMEOUT).await;
    }
}

/// A throttle below the rate of writes keeps a replica out of the ISR for good, so it ends with the faults.
async fn lift_throttle(client: &mut ClusterClient, side: &str) {
    let request = throttle(&[], side, UNTHROTTLED_BYTES_PER_SECOND);
    loop {
        if let Some(broker) = client.any_broker().await {
            match broker.call(&request, REQUEST_TIMEOUT).await {
                Ok(response) if response.responses.iter().all(|result| result.error_code == 0) => return,
                Ok(_) => {}
                Err(_) => client.disconnect(broker.endpoint()),
            }
        }
        client.clock.sleep(Duration::from_millis(100)).await;
    }
}

/// Returns the request that throttles all leaders or all followers.
fn throttle(topics: &[Topic], side: &str, bytes_per_second: u64) -> IncrementalAlterConfigsRequest {
    let resource = |kind, name: &str, key: &str, value: &str| {
        let key = text(format!("{side}.replication.throttled.{key}"));
        let config = AlterableConfig::default().with_name(key).with_value(Some(text(value)));
        AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(vec![config])
    };
    let replicas = topics.iter().map(|topic| resource(TOPIC, topic.name, "replicas", "*"));
    let rate = resource(BROKER, "", "rate", &bytes_per_second.to_string());
    IncrementalAlterConfigsRequest::default().with_resources(replicas.chain([rate]).collect())
}
