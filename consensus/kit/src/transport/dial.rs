//! Connects to peers: the handshake, and the requests for the state of the listed voters before the cluster exists.

use std::{sync::Arc, time::Duration};

use quorate_consensus::{
    ids::{DirectoryId, LogIndex, NodeId},
    runtime::{Backoff, Connection, NodeListener},
};
use tokio::io::AsyncWriteExt as _;

use super::{
    Inner,
    frame::{PREAMBLE, put_frame, read_frame},
    handshake::{ConnectionType, HANDSHAKE_BYTES_MAX, HandshakeRequest, HandshakeResponse},
};
use crate::{
    bootstrap::{NodeInfo, Phase},
    config::replace_voter,
};

/// Time between two requests to a listed voter. It doubles up to the maximum while the bootstrap makes no progress.
const BOOTSTRAP_POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(150));

struct Target<'a> {
    node: NodeId,
    /// `None` where it is not known yet.
    directory_id: Option<DirectoryId>,
    endpoint: &'a str,
    connection_type: ConnectionType,
}

impl Target<'_> {
    /// Returns whether a node of this cluster, or of none, has the member's node id and not its consensus directory.
    fn is_emptied(&self, info: &NodeInfo) -> bool {
        let Some(directory_id) = self.directory_id.filter(|_| info.node == self.node) else { return false };
        match info.phase {
            Phase::Empty => true,
            Phase::Prepared(_) => false,
            Phase::Complete(_) => info.directory_id != directory_id,
        }
    }
}

pub(super) struct ConnectError {
    pub(super) problem: String,
    /// The connection was refused: no process listens on the port, so that the peer's process has ended.
    pub(super) is_refused: bool,
    /// The peer has responded, and lacks the votes and entries of the member with its node id.
    pub(super) is_emptied: bool,
}

impl From<String> for ConnectError {
    fn from(problem: String) -> Self {
        Self { problem, is_refused: false, is_emptied: false }
    }
}

/// Connects to one endpoint, and checks that the target responds there.
async fn dial(inner: &Inner, target: Target<'_>) -> Result<(Connection, NodeInfo), ConnectError> {
    let connected =
        inner.runtime.connect_node(NodeListener::Controller, target.endpoint, inner.config.timeout).await;
    let connected = connected.map_err(|_| "connecting: timed out".to_owned())?;
    let mut connection = connected.map_err(|error| ConnectError {
        problem: format!("connecting: {error}"),
        is_refused: error.kind() == std::io::ErrorKind::ConnectionRefused,
        is_emptied: false,
    })?;
    let request = HandshakeRequest {
        backend: inner.config.backend.to_owned(),
        connection_type: target.connection_type,
        info: inner.bootstrap.info(),
        to: target.node,
        to_directory: target.directory_id,
        to_learner: inner.is_learner(target.node),
        member_since: inner.member(inner.config.node).map_or(LogIndex(0), |member| member.since),
        endpoint: inner.config.endpoints.get(&inner.config.node).cloned(),
        dialled: Some(target.endpoint.to_owned()),
        is_bidirectional: true,
    };
    let mut out = PREAMBLE.to_vec();
    put_frame(&mut out, &request.encode());
    inner.with_timeout("handshake", connection.write_all(&out)).await?;
    let response = inner.with_timeout("handshake", read_frame(&mut connection, HANDSHAKE_BYTES_MAX)).await?;
    let HandshakeResponse { info, rejection } =
        HandshakeResponse::decode(&response).ok_or_else(|| "its response is malformed".to_owned())?;
    if target.connection_type != ConnectionType::Info
        && let Some(problem) = cluster_conflict(&inner.bootstrap.info(), &info)
    {
        return Err(problem.into());
    }
    // A voter that rejects this node's principal ignores its state, so it must count as missing here too.
    if rejection != Some(principal_conflict(inner.config.node)) {
        inner.bootstrap.handle_peer(info.clone()).await.map_err(|error| error.to_string())?;
    }
    if let Some(rejection) = rejection {
        let problem = format!("it has rejected the connection: {rejection}");
        return Err(ConnectError { problem, is_refused: false, is_emptied: target.is_emptied(&info) });
    }
    if info.node != target.node {
        return Err(format!("node {} responds at this endpoint", info.node).into());
    }
    if target.directory_id.is_some_and(|directory_id| directory_id != info.directory_id) {
        return Err(directory_conflict(&info).into());
    }
    Ok((connection, info))
}

/// Connects to a member at the first of its endpoints where it responds. The handshake proves its identity, so that an
/// outdated endpoint does no harm. Returns the endpoint too.
pub(super) async fn connect(
    inner: &Inner,
    node: NodeId,
    directory_id: DirectoryId,
    connection_type: ConnectionType,
) -> Result<(Connection, String), ConnectError> {
    let endpoints = inner.endpoints(node);
    let mut problems = Vec::new();
    let (mut is_refused, mut is_emptied) = (!endpoints.is_empty(), false);
    for endpoint in &endpoints {
        let target = Target { node, directory_id: Some(directory_id), endpoint, connection_type };
        match dial(inner, target).await {
            Ok((connection, _)) => return Ok((connection, endpoint.clone())),
            Err(error) => {
                is_refused &= error.is_refused;
                is_emptied |= error.is_emptied;
                problems.push(error.problem);
            }
        }
    }
    let problem = match problems.as_slice() {
        [] => "it is not a member".to_owned(),
        [problem] => problem.clone(),
        _ => {
            let each = endpoints.iter().zip(&problems);
            each.map(|(endpoint, problem)| format!("at {endpoint}: {problem}")).collect::<Vec<_>>().join("; ")
        }
    };
    Err(ConnectError { problem, is_refused, is_emptied })
}

/// Describes a connection that was not authenticated as the node that it claims to be from.
pub(super) fn principal_conflict(claimed: NodeId) -> String {
    format!("the principal of the connection is not quorate.node.principal of node {claimed}")
}

/// Describes a node whose directory is not the one with which it became a member.
pub(super) fn directory_conflict(info: &NodeInfo) -> String {
    format!(
        "node {} has another log directory ({}) than the one with which it became a voter; restore the old one, or {}",
        info.node,
        info.directory_id,
        replace_voter(info.node)
    )
}

/// Describes two nodes whose directories belong to different clusters: the one that connects has a wrong directory, or
/// a wrong list of voters.
pub(super) fn cluster_conflict(from: &NodeInfo, to: &NodeInfo) -> Option<String> {
    let (Phase::Complete(own), Phase::Complete(other)) = (&from.phase, &to.phase) else { return None };
    (own.log_id != other.log_id).then(|| {
        format!(
            "node {} belongs to the cluster {}, but the consensus directory of node {} belongs to the cluster {}; \
             restore the directory of node {}, or correct its controller.quorum.voters",
            to.node, other.log_id, from.node, own.log_id, from.node
        )
    })
}

pub(super) async fn fetch_info(inner: &Inner, node: NodeId, endpoint: &str) -> Result<NodeInfo, String> {
    let target = Target { node, directory_id: None, endpoint, connection_type: ConnectionType::Info };
    dial(inner, target).await.map(|(_, info)| info).map_err(|error| error.problem)
}

/// Exchanges the state of the bootstrap with every listed voter until the cluster exists.
pub(super) fn poll_listed_voters(inner: &Arc<Inner>) {
    for (node, endpoint) in &inner.config.endpoints {
        if *node != inner.config.node {
            inner.runtime.tasks.spawn(poll_until_bootstrapped(inner.clone(), *node, endpoint.clone()));
        }
    }
}

async fn poll_until_bootstrapped(inner: Arc<Inner>, node: NodeId, endpoint: String) {
    let mut phase = inner.bootstrap.phase();
    let polling = async {
        let (mut idle_polls, mut progress) = (0, inner.bootstrap.phase());
        loop {
            if let Err(problem) = fetch_info(&inner, node, &endpoint).await {
                inner.bootstrap.record_problem(node, problem);
            }
            let interval = BOOTSTRAP_POLL_BACKOFF.after(idle_polls);
            idle_polls = match inner.runtime.clock.timeout(interval, progress.changed()).await {
                Ok(_) => 0,
                Err(_) => idle_polls.saturating_add(1),
            };
        }
    };
    tokio::select! { biased;
        () = inner.runtime.tasks.stopping() => {}
        _ = phase.wait_for(|phase| matches!(phase, Phase::Complete(_))) => {}
        () = polling => {}
    }
}
