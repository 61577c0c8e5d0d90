//! Adds or replaces a voter at its own request (`controller.quorum.auto.join.enable`), by the changes that an operator would make.
//!
//! The Raft handshake shows the active controller whether a voter has returned with another disk. Such a voter is removed and
//! added again. No state spans the removal and the addition. After a crash between them the node is no voter, and its next
//! request adds it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_consensus::{MembershipChange, MembershipError, Status};
use quorate_protocol::errors::ErrorCode;

use super::{
    client_request::ClientRequest,
    request::{RequestContext, not_controller},
    voters::change,
};
use crate::{controller::RequestError, ids::NodeId};

/// Tagged field of AddRaftVoter, without content: the node requests its own addition.
pub(crate) const TAG_AUTO_JOIN: i32 = 10_000;

/// # Errors
/// DUPLICATE_VOTER if the node is a voter, and no automatic change concerns it. Otherwise the reason why it has to wait.
pub(super) async fn join(
    client: &ClientRequest<'_>,
    node: NodeId,
    endpoint: String,
    timeout: Duration,
) -> Result<(), RequestError> {
    let RequestContext { server, controller, .. } = client.context;
    if !client.is_active_controller().await {
        return Err(not_controller());
    }
    let (_joining, is_replacement) = {
        let mut joining = controller.joining.lock();
        let current = joining.upgrade();
        if current.as_deref() == Some(&node) {
            return Err(refusal("its earlier request is in progress"));
        }
        let status = server.log.consensus.status();
        let emptied =
            server.log.consensus.emptied_voters().ok_or_else(|| refusal(MembershipError::Unsupported))?;
        let configured = server.node.config.voters.get(&node);
        let is_replacement = needs_replacement(&status, &emptied, (node, &endpoint), configured)?;
        if current.is_some() || controller.is_changing_voters() || status.change.is_some() {
            return Err(refusal(MembershipError::InProgress));
        }
        if let Some(problem) = server.log.report().problem {
            return Err(refusal(problem));
        }
        let own = Arc::new(node);
        *joining = Arc::downgrade(&own);
        (own, is_replacement)
    };
    // No switch begins between the two changes.
    let _changing = controller.begin_change_of_voters();
    if is_replacement {
        change(client.context, MembershipChange::Remove(node), timeout).await?;
        tracing::warn!(%node, %endpoint, "removed a voter that has returned with another disk: it is added again");
    }
    change(client.context, MembershipChange::Add { node, endpoint }, timeout).await
}

/// Returns whether a voter has to be removed before the node is added. `configured` is its endpoint in this node's configuration.
///
/// An addition alone needs no other voter than a majority: a running voter never lowers the number of tolerated failures.
fn needs_replacement(
    status: &Status,
    emptied: &BTreeSet<NodeId>,
    (node, endpoint): (NodeId, &String),
    configured: Option<&String>,
) -> Result<bool, RequestError> {
    let Some(recorded) = status.voters.get(&node) else { return Ok(false) };
    if !emptied.contains(&node) {
        let message =
            format!("node {node} is a voter, and no process with another disk responds at {recorded}");
        return Err(RequestError::new(ErrorCode::DUPLICATE_VOTER, message));
    }
    if endpoint != recorded && Some(endpoint) != configured {
        return Err(refusal(format!("voter {node} is at {recorded}, not at {endpoint}: replace it by hand")));
    }
    // An emptied voter responds too. Otherwise two of them would wait for each other.
    let is_awaited = |id: NodeId| status.voters.contains_key(&id) && !emptied.contains(&id);
    let missing =
        status.peers.iter().filter(|peer| peer.problem.is_some() && peer.node.is_some_and(is_awaited));
    let missing: Vec<String> = missing.map(ToString::to_string).collect();
    if !missing.is_empty() {
        return Err(refusal(format!(
            "a voter is replaced only while all others respond; missing: {}",
            missing.join(", ")
        )));
    }
    Ok(true)
}

fn refusal(reason: impl ToString) -> RequestError {
    RequestError::new(ErrorCode::INVALID_REQUEST, reason.to_string())
}

#[cfg(test)]
mod tests {
    use quorate_consensus::Peer;

    use super::*;

    #[test]
    fn only_an_emptied_voter_is_replaced_at_its_endpoint_while_the_others_respond() {
        let decide = |node, endpoint: &str, emptied: &[i32], missing: &[i32]| {
            let peer =
                |id: &i32| Peer { node: Some(NodeId(*id)), problem: Some("down".into()), ..Peer::default() };
            let voters = (1..=5).map(|id| (NodeId(id), format!("n{id}"))).collect();
            let status = Status { voters, peers: missing.iter().map(peer).collect(), ..Status::default() };
            let emptied = emptied.iter().copied().map(NodeId).collect();
            needs_replacement(&status, &emptied, (NodeId(node), &endpoint.into()), Some(&"moved".into()))
                .map_err(|error| error.code)
        };
        assert_eq!(decide(5, "n5", &[5], &[5]), Ok(true));
        assert_eq!(decide(5, "moved", &[5], &[5, 6]), Ok(true), "node 6 is a learner");
        assert_eq!(decide(5, "n5", &[4, 5], &[4, 5]), Ok(true), "two of five are emptied");
        assert_eq!(decide(6, "n6", &[], &[4]), Ok(false));
        assert_eq!(decide(5, "n5", &[], &[5]), Err(ErrorCode::DUPLICATE_VOTER));
        assert_eq!(decide(5, "elsewhere", &[5], &[5]), Err(ErrorCode::INVALID_REQUEST));
        assert_eq!(decide(5, "n5", &[5], &[4, 5]), Err(ErrorCode::INVALID_REQUEST));
    }
}
