//! `quorate consensus add-voter` and `remove-voter`.

use std::time::Duration;

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::{AddRaftVoterRequest, RemoveRaftVoterRequest, StrBytes, add_raft_voter_request::Listener, text},
    errors::ErrorCode,
};

use super::cluster_client::{AttemptError, ClusterClient, REQUEST_TIMEOUT};
use crate::cli::{AddVoterArgs, RemoveVoterArgs};

/// The timeout for the active controller, below that of the request, so that its response arrives in time.
const CHANGE_TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_sub(Duration::from_secs(2));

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
        .with_timeout_ms(i32::try_from(CHANGE_TIMEOUT.as_millis()).unwrap_or(i32::MAX))
        .with_listeners(vec![listener]);
    let mut cluster = ClusterClient::new(&args.cluster, runtime);
    let mut change = Change::new(format!("node {}", args.node), ErrorCode::DUPLICATE_VOTER);
    let added = cluster.retry(async |cluster| {
        let response = cluster.send_to_controller(&request).await;
        change.check(response.map(|response| (response.error_code, response.error_message)))
    });
    added.await?;
    println!("node {} is a voter", args.node);
    Ok(())
}

/// Removes a voter.
///
/// # Errors
/// The message for the user.
pub(crate) async fn remove(args: &RemoveVoterArgs, runtime: Runtime) -> Result<(), String> {
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(args.node);
    let mut cluster = ClusterClient::new(&args.cluster, runtime);
    let mut change = Change::new(format!("node {}", args.node), ErrorCode::VOTER_NOT_FOUND);
    let removed = cluster.retry(async |cluster| {
        let response = cluster.send_to_controller(&request).await;
        change.check(response.map(|response| (response.error_code, response.error_message)))
    });
    removed.await?;
    println!("node {} is no longer a voter", args.node);
    Ok(())
}

/// Classifies the responses to a membership change that is sent until it succeeds. The change of an attempt without a final
/// response may have been committed. The next attempt is then rejected with `already_done`, which counts as success.
struct Change {
    subject: String,
    already_done: ErrorCode,
    may_be_committed: bool,
}

impl Change {
    fn new(subject: String, already_done: ErrorCode) -> Self {
        Self { subject, already_done, may_be_committed: false }
    }

    fn check(&mut self, response: Result<(i16, Option<StrBytes>), AttemptError>) -> Result<(), AttemptError> {
        let is_timeout = |code: i16| ErrorCode(code) == ErrorCode::REQUEST_TIMED_OUT;
        let may_be_committed = self.may_be_committed;
        self.may_be_committed |= response.as_ref().map_or(true, |(code, _)| is_timeout(*code));
        let (code, message) = response?;
        match ErrorCode(code) {
            ErrorCode::NONE => Ok(()),
            code if code == self.already_done && may_be_committed => Ok(()),
            code => Err(AttemptError::new(code, &self.subject, message.as_deref())),
        }
    }
}
