//! Requests a vote for this controller, once after its start (`controller.quorum.auto.join.enable`, KIP-853). The active
//! controller decides whether that is safe.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_protocol::{
    bodies::{self, AddRaftVoterRequest, AddRaftVoterResponse, add_raft_voter_request::Listener, text},
    errors::ErrorCode,
};

use super::{ControllerClient, channel::ForwardError};
use crate::{
    broker::{
        controller::{auto_join::TAG_AUTO_JOIN, requester::Requester, service::ControllerRequest},
        metadata_log::MetadataLog,
        node::ControllerLocation,
    },
    ids::base64_id,
    runtime::Backoff,
};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_secs(1));
/// Limits each of the two changes. A learner keeps its entries for the next request.
const CHANGE_TIMEOUT_MS: i32 = 8000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Ends when this node is a voter, so that a later removal lasts until the next start.
pub(crate) async fn run(client: Arc<ControllerClient>, log: Arc<MetadataLog>) {
    let node = &client.node;
    let Some((host, port)) = node.config.voters.get(&node.id()).and_then(|own| own.rsplit_once(':')) else {
        return;
    };
    let Ok(port) = port.parse() else { return };
    let listener = Listener::default().with_name(text("CONTROLLER")).with_host(text(host)).with_port(port);
    let joining = async {
        let (mut location, mut failures) = (node.controller_location(), 0);
        loop {
            location.borrow_and_update();
            let Err(problem) = attempt(&client, &log, &listener).await else { return };
            let problem =
                problem.map(|problem| format!("this controller has not joined the voters yet: {problem}"));
            let earlier = std::mem::replace(&mut *client.lifecycle.join_problem.lock(), problem.clone());
            if let Some(problem) = problem.filter(|problem| earlier.as_ref() != Some(problem)) {
                tracing::info!("{problem}");
            }
            let is_new_controller =
                node.runtime.clock.timeout(BACKOFF.after(failures), location.changed()).await.is_ok();
            failures = if is_new_controller { 0 } else { failures.saturating_add(1) };
        }
    };
    tokio::select! { biased;
        () = node.runtime.tasks.stopping() => {}
        () = joining => {}
    }
    *client.lifecycle.join_problem.lock() = None;
}

/// # Errors
/// Another attempt is needed. The waits of a usual start have no message.
async fn attempt(
    client: &ControllerClient,
    log: &MetadataLog,
    listener: &Listener,
) -> Result<(), Option<String>> {
    let (node, status) = (&client.node, log.consensus.status());
    let cluster = node.image().bootstrap.ok_or(None)?.cluster;
    let if_empty = |problem: String| status.bootstrap.is_some().then_some(problem);
    if *node.controller_location.borrow() == ControllerLocation::Unknown {
        return Err(None);
    }
    if log.consensus.emptied_voters().is_none() {
        return Ok(());
    }
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(Some(text(base64_id(cluster))))
        .with_voter_id(node.id().0)
        .with_timeout_ms(CHANGE_TIMEOUT_MS)
        .with_listeners(vec![listener.clone()])
        .with_unknown_tagged_field(TAG_AUTO_JOIN, Bytes::new());
    let response = send(client, &request).await.map_err(|error| if_empty(error.to_string()))?;
    let message = response.error_message.as_deref().unwrap_or_default().to_owned();
    match ErrorCode(response.error_code) {
        ErrorCode::NONE => {}
        // Neither side suffices: the leader may not have noticed another disk yet, and this node not its removal.
        ErrorCode::DUPLICATE_VOTER if !status.is_observer && status.bootstrap.is_none() => {}
        ErrorCode::DUPLICATE_VOTER => return Err(if_empty(message)),
        _ => return Err(Some(message)),
    }
    tracing::info!("this controller is a voter");
    Ok(())
}

async fn send(
    client: &ControllerClient,
    request: &AddRaftVoterRequest,
) -> Result<AddRaftVoterResponse, ForwardError> {
    let (request, deadline) =
        (ControllerRequest::encode(request)?, client.node.runtime.clock.now().plus(REQUEST_TIMEOUT));
    let response = client.forward(&request, &Requester::node(), deadline).await?;
    Ok(bodies::decode_response::<AddRaftVoterRequest>(response, request.version)?)
}
