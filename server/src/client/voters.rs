//! `quorate consensus add-voter` and `remove-voter`.

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::{AddRaftVoterRequest, RemoveRaftVoterRequest, add_raft_voter_request::Listener, text},
    errors::ErrorCode,
};

use super::{
    change::Change,
    cluster_client::{CONTROLLER_TIMEOUT_MS, ClusterClient},
};
use crate::cli::{AddVoterArgs, RemoveVoterArgs};

/// Adds a node to the voters.
///
/// # Errors
/// The message for the user.
pub(crate) async fn add(args: &AddVoterArgs, runtime: Runtime) -> Result<(), String> {
    let endpoint = args.endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let Some((host, port)) = endpoint.filter(|(host, _)| !host.is_empty()) else {
        return Err(format!("'{}' is not HOST:PORT", args.endpoint));
    };
    let listener = Listener::default().with_name(text("CONTROLLER")).with_host(text(host)).with_port(port);
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(args.node)
        .with_timeout_ms(CONTROLLER_TIMEOUT_MS)
        .with_listeners(vec![listener]);
    let mut cluster = ClusterClient::new(&args.cluster, runtime);
    let change = Change::new(&cluster, format!("node {}", args.node), ErrorCode::DUPLICATE_VOTER);
    let added = cluster.retry(async |cluster| {
        let response = cluster.send_to_controller(&request).await;
        change.check(cluster, response.map(|response| (response.error_code, response.error_message)))
    });
    added.await?;
    outputln!("node {} is a voter", args.node);
    Ok(())
}

/// Removes a voter.
///
/// # Errors
/// The message for the user.
pub(crate) async fn remove(args: &RemoveVoterArgs, runtime: Runtime) -> Result<(), String> {
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(args.node);
    let mut cluster = ClusterClient::new(&args.cluster, runtime);
    let change = Change::new(&cluster, format!("node {}", args.node), ErrorCode::VOTER_NOT_FOUND);
    let removed = cluster.retry(async |cluster| {
        let response = cluster.send_to_controller(&request).await;
        change.check(cluster, response.map(|response| (response.error_code, response.error_message)))
    });
    removed.await?;
    outputln!("node {} is no longer a voter", args.node);
    Ok(())
}
