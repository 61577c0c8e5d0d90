//! `quorate broker`: drains and unregisters brokers.

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::{BrokerId, UnregisterBrokerRequest},
    errors::ErrorCode,
};

use super::{
    change::Change,
    cluster_client::ClusterClient,
    describe_quorum::{describe_request, metadata_partition},
    reassign::{self, Goal},
};
use crate::{cli::BrokerCommand, plural::plural};

pub(super) async fn run(command: &BrokerCommand, runtime: Runtime) -> Result<(), String> {
    match command {
        BrokerCommand::Drain { nodes, args } => reassign::run(Goal::Drain(nodes), args, runtime).await,
        BrokerCommand::Unregister { node, cluster } => {
            unregister(*node, ClusterClient::new(cluster, runtime)).await
        }
    }
}

async fn unregister(node: i32, mut cluster: ClusterClient) -> Result<(), String> {
    let topics = cluster.retry(async |cluster| cluster.topics(None, false).await).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions.filter(|partition| partition.replicas.contains(&node)).count();
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
    let change = Change::new(&cluster, format!("broker {node}"), ErrorCode::BROKER_ID_NOT_REGISTERED);
    let unregistered = cluster.retry(async |cluster| {
        let response = cluster.send_to_controller(&request).await;
        change.check(cluster, response.map(|response| (response.error_code, response.error_message)))
    });
    unregistered.await?;
    outputln!("unregistered broker {node}");
    if replicas > 0 {
        outputln!("it still has {}: run 'quorate broker drain {node}'", plural(replicas, "replica"));
    }
    if is_voter(&mut cluster, node).await {
        outputln!(
            "it is still a voter: with Raft, run 'quorate consensus remove-voter {node}' unless it returns"
        );
    }
    Ok(())
}

/// False if the controller does not respond.
async fn is_voter(cluster: &mut ClusterClient, node: i32) -> bool {
    let Ok(quorum) = cluster.send_to_controller(&describe_request()).await else { return false };
    metadata_partition(&quorum)
        .is_ok_and(|partition| partition.current_voters.iter().any(|voter| voter.replica_id.0 == node))
}
