//! The registered brokers, each with the status that it reports.

use std::{cmp::Reverse, time::Duration};

use prost::Message as _;
use quorate_metadata::security::Operation;
use quorate_protocol::{
    bodies::DescribeClusterRequest,
    errors::ErrorCode,
    status::{DescribeStatusRequest, DescribeStatusResponse},
};

use super::node::{BlockedPartition, NodeStatus};
use crate::cluster::{
    AttemptError, ClusterClient,
    describe_status::{Absence, describe_cluster, send_to_each},
    endpoint, error_text,
};

#[derive(Default)]
pub struct ClusterStatus {
    pub id: String,
    /// False without Describe on the cluster. No broker has a status then.
    pub is_allowed: bool,
    pub brokers: Vec<BrokerStatus>,
}

pub struct BrokerStatus {
    pub node: i32,
    pub endpoint: String,
    pub rack: Option<String>,
    pub is_fenced: bool,
    pub status: Result<NodeStatus, Absence>,
}

impl ClusterStatus {
    /// The brokers that have a status, by their ids.
    pub fn reported(&self) -> impl Iterator<Item = (i32, &NodeStatus)> {
        self.brokers.iter().filter_map(|broker| Some((broker.node, broker.status.as_ref().ok()?)))
    }

    /// The status with the newest metadata, preferably of a broker that has an active controller.
    pub fn newest(&self) -> Option<&NodeStatus> {
        self.reported()
            .map(|(_, status)| status)
            .max_by_key(|status| (status.counts.index, status.controller.is_some()))
    }
}

/// Lists the brokers, and requests the status of each.
pub async fn describe(cluster: &mut ClusterClient, wait: Duration) -> Result<ClusterStatus, AttemptError> {
    let request = DescribeClusterRequest::default()
        .with_include_fenced_brokers(true)
        .with_include_cluster_authorized_operations(true);
    let described = describe_cluster(cluster, &request).await?;
    // An attempt without the permission would appear as a denial in the audit log.
    let is_allowed = described.cluster_authorized_operations & (1 << Operation::Describe.code()) != 0;
    // Without an active controller, a broker that has started stays fenced.
    let running = described.brokers.iter().filter(|broker| !broker.is_fenced || !cluster.has_controller());
    let receivers = if is_allowed { running.collect() } else { Vec::new() };
    let request = DescribeStatusRequest { include_node: true, ..Default::default() };
    let mut responses = send_to_each(cluster, &receivers, &request, wait).await;
    let brokers = described.brokers.iter().map(|broker| BrokerStatus {
        node: broker.broker_id.0,
        endpoint: endpoint(&broker.host, broker.port),
        rack: broker.rack.as_deref().map(str::to_owned),
        is_fenced: broker.is_fenced,
        status: responses.remove(&broker.broker_id.0).unwrap_or(Err(Absence::NotRequested)).and_then(decode),
    });
    Ok(ClusterStatus { id: described.cluster_id.to_string(), is_allowed, brokers: brokers.collect() })
}

/// Returns up to 20 partitions of each leader in which a transaction has been open for a second, the oldest first.
pub async fn blocked_partitions(
    cluster: &mut ClusterClient,
    wait: Duration,
) -> Result<Vec<BlockedPartition>, AttemptError> {
    let described = describe(cluster, wait).await?;
    if !described.is_allowed {
        return Err(AttemptError::new(
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            "the blocked partitions",
            None,
        ));
    }
    let mut blocked: Vec<_> = described.reported().flat_map(|(_, status)| status.blocked.clone()).collect();
    blocked.sort_by_key(|partition| Reverse(partition.age_ms));
    Ok(blocked)
}

fn decode(response: DescribeStatusResponse) -> Result<NodeStatus, Absence> {
    if !response.error.is_none() {
        return Err(Absence::Failed(error_text(response.error, "its status", response.message.as_deref())));
    }
    NodeStatus::decode(&*response.node).map_err(|error| Absence::Failed(error.to_string()))
}
