//! Cordons brokers with the dynamic config `cordoned.log.dirs` (KIP-1066).

use quorate_metadata::{
    configs::{keys::CORDONED_LOG_DIRS, resource_type::BROKER},
    cordon::ALL,
};
use quorate_protocol::tags::TAG_REPORTS_CORDONS;

use super::requests::describe_cluster;
use crate::{
    cluster::{AttemptError, ClusterClient, alter_configs},
    resource_configs::config_changes,
};

/// Cordons all log directories of a broker.
pub(crate) async fn set(cluster: &mut ClusterClient, node: i32) -> Result<(), AttemptError> {
    // Kafka before 4.3 would store the key without any effect.
    if !describe_cluster(cluster).await?.unknown_tagged_fields.contains_key(&TAG_REPORTS_CORDONS) {
        return Err(AttemptError::Fatal(format!(
            "broker {node}: the cluster runs an earlier release or Apache Kafka: upgrade it, or with Kafka 4.3 or later set {} \
             with 'quorate config set --broker {node}'",
            CORDONED_LOG_DIRS.name
        )));
    }
    alter(cluster, node, Some(ALL)).await
}

/// Deletes the dynamic config, so that the broker's file applies again.
pub(crate) async fn remove(cluster: &mut ClusterClient, node: i32) -> Result<(), AttemptError> {
    alter(cluster, node, None).await
}

async fn alter(cluster: &mut ClusterClient, node: i32, value: Option<&str>) -> Result<(), AttemptError> {
    let resource = config_changes(BROKER, &node.to_string(), &[(CORDONED_LOG_DIRS.name, value)]);
    alter_configs(cluster, vec![resource], |node| format!("broker {node}")).await
}
