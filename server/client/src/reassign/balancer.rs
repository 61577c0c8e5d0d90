//! The state of the controller's balancer, and its hold.

use bytes::Bytes;
use prost::Message as _;
use quorate_metadata::{
    balancer::BalancerStatus,
    configs::{keys::QUORATE_BALANCER_HOLD_UNTIL_MS, resource_type::BROKER},
};
use quorate_protocol::{bodies::ListPartitionReassignmentsRequest, tags::TAG_BALANCER};

use super::requests::check;
use crate::{
    cluster::{AttemptError, CONTROLLER_TIMEOUT_MS, ClusterClient, alter_configs},
    resource_configs::config_changes,
    terminal::{plural::plural, units::size},
};

/// Returns `None` if the active controller runs an earlier release or Apache Kafka.
pub async fn balancer_status(cluster: &mut ClusterClient) -> Result<Option<BalancerStatus>, AttemptError> {
    let request = ListPartitionReassignmentsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_timeout_ms(CONTROLLER_TIMEOUT_MS)
        .with_unknown_tagged_field(TAG_BALANCER, Bytes::new());
    let mut response = cluster.send_to_controller(&request).await?;
    check(response.error_code, "the balancer", response.error_message.as_deref())?;
    let status = response.unknown_tagged_fields.remove(&TAG_BALANCER).map(BalancerStatus::decode).transpose();
    status.map_err(|error| AttemptError::Fatal(format!("the state of the balancer cannot be read: {error}")))
}

/// Returns the brokers that are demoted for a slow disk; none if the controller does not report them.
pub(crate) async fn demoted_brokers(cluster: &mut ClusterClient) -> Vec<i32> {
    let status = balancer_status(cluster).await.ok().flatten().unwrap_or_default();
    status.demoted.iter().map(|broker| broker.node).collect()
}

/// Describes the mode and the moves in one sentence.
#[must_use]
pub fn balancer_summary(status: &BalancerStatus) -> String {
    let mut summary = format!("the mode is {}", status.mode);
    if status.is_mode_unset {
        summary += ": 'quorate config set quorate.balancer.mode=repair' lets the cluster repair itself";
    } else if status.held_until_ms.is_some() {
        summary += ", on hold until it expires or 'quorate rebalance --resume'";
    }
    if !status.moves.is_empty() || status.queued_moves > 0 {
        let bytes = status.moves.iter().map(|one| one.bytes).fold(status.queued_bytes, u64::saturating_add);
        summary += &format!(
            "; {} in progress, {} to start: {}",
            plural(status.moves.len(), "move"),
            status.queued_moves,
            size(bytes)
        );
    }
    summary
}

/// Sets the end of the hold, or deletes it.
pub(crate) async fn set_hold(cluster: &mut ClusterClient, until_ms: Option<i64>) -> Result<(), AttemptError> {
    let value = until_ms.map(|until_ms| until_ms.to_string());
    let resource = config_changes(BROKER, "", &[(QUORATE_BALANCER_HOLD_UNTIL_MS.name, value.as_deref())]);
    alter_configs(cluster, vec![resource], |_| "the hold".to_owned()).await
}
