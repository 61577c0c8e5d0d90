//! Sets and removes the same configs as `kafka-reassign-partitions --throttle`.

use quorate_core::{
    metadata::{
        command::ConfigOperation,
        configs::resource_type::{BROKER, TOPIC},
    },
    protocol::bodies::{
        IncrementalAlterConfigsRequest,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text,
    },
};

use super::{
    Move,
    planner::Brokers,
    requests::{by_topic, check},
};
use crate::client::cluster_client::ClusterClient;

/// Each resource is an entry of the metadata log.
const RESOURCES_PER_REQUEST: usize = 100;

/// A longer list may exceed the size of a config value: all replicas of its topic are throttled.
const LISTED_REPLICAS_MAX: usize = 1500;

/// Throttles the moves to `bytes_per_second`; `None` removes the throttle.
pub(super) async fn set(
    cluster: &mut ClusterClient,
    brokers: &Brokers,
    moves: &[Move],
    bytes_per_second: Option<i64>,
) -> Result<(), String> {
    let rates = brokers.keys().map(|node| {
        let rate = bytes_per_second.map(|rate| rate.to_string());
        resource(BROKER, &node.to_string(), "rate", [rate.clone(), rate])
    });
    let replicas = by_topic(moves).map(|(topic, moves)| {
        // An added replica may become the leader while another one is still copying.
        let lists = [list(moves, |one| one.from.iter().chain(one.adding())), list(moves, Move::adding)];
        resource(TOPIC, topic, "replicas", lists.map(|list| bytes_per_second.map(|_| list)))
    });
    for resources in rates.chain(replicas).collect::<Vec<_>>().chunks(RESOURCES_PER_REQUEST) {
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.to_vec());
        let altered = cluster.retry(async |cluster| {
            let results = cluster.send_to_controller(&request).await?.responses;
            results
                .iter()
                .try_for_each(|one| check(one.error_code, "the throttle", one.error_message.as_deref()))
        });
        altered.await?;
    }
    Ok(())
}

fn list<'a, I: Iterator<Item = &'a i32>>(moves: &'a [Move], nodes: impl Fn(&'a Move) -> I) -> String {
    let replicas: Vec<String> =
        moves.iter().flat_map(|one| nodes(one).map(|node| format!("{}:{node}", one.index))).collect();
    if replicas.len() > LISTED_REPLICAS_MAX { "*".to_owned() } else { replicas.join(",") }
}

/// `values` are those of the leader's and of the follower's key; `None` deletes it.
fn resource(kind: i8, name: &str, key: &str, values: [Option<String>; 2]) -> AlterConfigsResource {
    let configs = ["leader", "follower"].into_iter().zip(values).map(|(side, value)| {
        let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
        AlterableConfig::default()
            .with_name(text(format!("{side}.replication.throttled.{key}")))
            .with_config_operation(operation as i8)
            .with_value(value.map(text))
    });
    AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.collect())
}
