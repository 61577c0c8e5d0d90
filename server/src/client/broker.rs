//! `quorate broker`: drains and unregisters brokers.

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::{BrokerId, UnregisterBrokerRequest},
    errors::ErrorCode,
};

use super::{
    change::Change,
    cluster_client::ClusterClient,
    reassign::{self, Goal},
};
use crate::cli::BrokerCommand;

pub(super) async fn run(command: &BrokerCommand, runtime: Runtime) -> Result<(), String> {
    match command {
        BrokerCommand::Drain { nodes, args } => reassign::run(Goal::Drain(nodes), args, runtime).await,
        BrokerCommand::Unregister { node, cluster } => {
            unregister(*node, ClusterClient::new(cluster, runtime)).await
        }
    }
}

async fn unregister(node: i32, mut cluster: ClusterClient) -> Result<(), String> {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
    let mut change = Change::new(format!("broker {node}"), ErrorCode::BROKER_ID_NOT_REGISTERED);
    let unregistered = cluster.retry(async |cluster| {
        let response = cluster.send_to_controller(&request).await;
        change.check(response.map(|response| (response.error_code, response.error_message)))
    });
    unregistered.await?;
    outputln!("unregistered broker {node}");
    Ok(())
}
