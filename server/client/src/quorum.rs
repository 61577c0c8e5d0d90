//! Describes the controller quorum, and changes its voters.

use std::collections::BTreeMap;

use quorate_metadata::report::NodeReport;
use quorate_protocol::{
    bodies::{
        AddRaftVoterRequest, DescribeQuorumResponse, MetadataRequest, MetadataResponse,
        RemoveRaftVoterRequest,
        add_raft_voter_request::Listener,
        describe_quorum_response::{PartitionData, ReplicaState},
        text,
    },
    errors::ErrorCode,
    tags::{TAG_CHANGE, TAG_PROBLEM},
};

pub use crate::released::quorum::*;
use crate::{
    Error,
    cluster::{
        AttemptError, CONTROLLER_TIMEOUT_MS, Change, ClusterClient,
        describe_quorum::{
            describe_request, is_denied, is_missing, metadata_partition, tagged_report, tagged_text, warnings,
        },
        endpoint,
    },
};

/// The controller quorum as the active controller describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: i64,
    /// The voters, then learners and observers.
    pub members: Vec<Member>,
    /// The membership change in progress.
    pub change: Option<String>,
    /// The generation of the log, and its latest switch; `None` from an earlier release.
    pub report: Option<NodeReport>,
    /// Recommended actions, the most urgent first.
    pub advice: Vec<String>,
}

/// A voter, learner or observer. A value that is not reported is `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub node: i32,
    pub role: Role,
    pub endpoint: Option<String>,
    /// The number of committed entries that it lacks.
    pub lag: Option<i64>,
    /// The time since its last contact with the leader.
    pub last_contact_ms: Option<i64>,
    /// The reason why it does not take part.
    pub problem: Option<String>,
    /// The leader has lost its contact with it.
    pub is_missing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Voter,
    Learner,
    Observer,
}

impl Role {
    pub(crate) fn has_vote(self) -> bool {
        matches!(self, Self::Leader | Self::Voter)
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Observer => "observer",
        }
    }
}

/// The quorum, with or without an active controller.
pub struct Observation {
    /// The error is the reason why there is none.
    pub status: Result<QuorumStatus, String>,
    /// The report of the active controller, or else that of a broker.
    pub report: Option<NodeReport>,
}

/// Requests the status of the quorum. Without an active controller, the reason for that is the error.
pub async fn status(cluster: &mut ClusterClient) -> Result<QuorumStatus, AttemptError> {
    observe(cluster).await?.status.map_err(AttemptError::Fatal)
}

/// Like [`status`], and succeeds if no broker has an active controller.
pub async fn observe(cluster: &mut ClusterClient) -> Result<Observation, AttemptError> {
    // A broker holds the request while its controller hangs.
    if cluster.is_partial()
        && cluster.is_controller_missing().await
        && let Some(reason) = cluster.late_controller()
    {
        return Ok(Observation { status: Err(reason), report: None });
    }
    let quorum = cluster.send(&describe_request()).await?;
    if is_denied(&quorum) {
        return Err(AttemptError::new(ErrorCode(quorum.error_code), "the controller quorum", None));
    }
    let report = tagged_report(&quorum);
    match metadata_partition(&quorum) {
        Err(reason) if cluster.has_controller() => return Err(AttemptError::Retriable(reason)),
        Err(reason) => return Ok(Observation { status: Err(reason), report }),
        Ok(_) => {}
    }
    let now_ms = cluster.runtime.clock.wall_ms();
    // It adds only the addresses of observers, and a broker that has not joined sends no response.
    let brokers = cluster.send(&MetadataRequest::default().with_topics(Some(Vec::new()))).await;
    Ok(Observation { status: QuorumStatus::new(&quorum, &brokers.unwrap_or_default(), now_ms), report })
}

/// False if the controller does not respond.
pub async fn is_voter(cluster: &mut ClusterClient, node: i32) -> bool {
    let Ok(quorum) = cluster.send_to_controller(&describe_request()).await else { return false };
    metadata_partition(&quorum)
        .is_ok_and(|partition| partition.current_voters.iter().any(|voter| voter.replica_id.0 == node))
}

/// Adds a running node, whose controller listener is at `host` and `port`, to the voters.
pub async fn try_add_voter(
    cluster: &mut ClusterClient,
    node: i32,
    host: &str,
    port: u16,
) -> Result<(), Error> {
    let request = add_request(node, host, port);
    let change = Change::new(cluster, format!("node {node}"), ErrorCode::DUPLICATE_VOTER);
    change.send(cluster, &request, |response| (response.error_code, response.error_message)).await
}

/// Removes a voter, or cancels the addition of one.
pub async fn try_remove_voter(cluster: &mut ClusterClient, node: i32) -> Result<(), Error> {
    let request = remove_request(node);
    let change = Change::new(cluster, format!("node {node}"), ErrorCode::VOTER_NOT_FOUND);
    change.send(cluster, &request, |response| (response.error_code, response.error_message)).await
}

pub(crate) fn add_request(node: i32, host: &str, port: u16) -> AddRaftVoterRequest {
    let listener = Listener::default().with_name(text("CONTROLLER")).with_host(text(host)).with_port(port);
    AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(node)
        .with_timeout_ms(CONTROLLER_TIMEOUT_MS)
        .with_listeners(vec![listener])
}

pub(crate) fn remove_request(node: i32) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(node)
}

impl QuorumStatus {
    pub(crate) fn new(
        quorum: &DescribeQuorumResponse,
        brokers: &MetadataResponse,
        now_ms: i64,
    ) -> Result<Self, String> {
        let partition = metadata_partition(quorum)?;
        let listed = quorum.nodes.iter().filter_map(|node| {
            let listener = node.listeners.first()?;
            Some((node.node_id.0, endpoint(&listener.host, listener.port.into())))
        });
        let listed: BTreeMap<i32, String> = listed.collect();
        let endpoint_of = |node: i32| {
            let broker = brokers.brokers.iter().find(|broker| broker.node_id.0 == node);
            let broker = broker.map(|broker| endpoint(&broker.host, broker.port));
            listed.get(&node).cloned().or(broker)
        };
        let voter_role = |node| if node == partition.leader_id.0 { Role::Leader } else { Role::Voter };
        let other_role = |node| if listed.contains_key(&node) { Role::Learner } else { Role::Observer };
        let member = |role: Role, replica: &ReplicaState| Member {
            node: replica.replica_id.0,
            role,
            endpoint: endpoint_of(replica.replica_id.0),
            lag: (replica.log_end_offset >= 0)
                .then(|| (partition.high_watermark - replica.log_end_offset).max(0)),
            last_contact_ms: (replica.last_fetch_timestamp >= 0)
                .then(|| (now_ms - replica.last_fetch_timestamp).max(0)),
            problem: tagged_text(&replica.unknown_tagged_fields, TAG_PROBLEM),
            is_missing: is_missing(replica, now_ms),
        };
        let voters = partition.current_voters.iter().map(|one| member(voter_role(one.replica_id.0), one));
        let others = partition.observers.iter().map(|one| member(other_role(one.replica_id.0), one));
        let members: Vec<Member> = voters.chain(others).collect();
        let change = tagged_text(&quorum.unknown_tagged_fields, TAG_CHANGE);
        let mut advice = advice(&members, change.is_some());
        advice.extend(warnings(quorum));
        let PartitionData { leader_id, leader_epoch: epoch, high_watermark, .. } = *partition;
        let report = tagged_report(quorum);
        Ok(Self { leader: leader_id.0, epoch, high_watermark, members, change, report, advice })
    }
}

/// Recommends actions, the most urgent first.
fn advice(members: &[Member], is_changing: bool) -> Vec<String> {
    let voters = members.iter().filter(|member| member.role.has_vote()).count();
    let missing = members.iter().filter(|member| member.role == Role::Voter && member.is_missing);
    let (count, mut advice) = (missing.clone().count(), Vec::new());
    if count > 0 && voters.saturating_sub(count + 1) * 2 <= voters {
        advice.push(format!(
            "{count} of {voters} voters do not respond: restore them soon, as the metadata cannot change after the failure \
             of one more"
        ));
    }
    advice.extend(missing.map(|member| {
        format!(
            "voter {0} does not respond, see PROBLEM: start it, repair its network, or mount its disk. If its disk is \
             lost, mount an empty one, run 'quorate log-dirs accept-loss FILE' there (FILE is its configuration), start \
             it, and replace the voter: quorate consensus remove-voter {0}; quorate consensus add-voter {0} {1}",
            member.node, member.endpoint.as_deref().unwrap_or("-")
        )
    }));
    let learners = members.iter().filter(|member| member.role == Role::Learner && !is_changing);
    advice.extend(learners.map(|member| {
        format!(
            "node {0} is a learner and does not vote. Make it a voter: quorate consensus add-voter {0} {1}; or cancel its \
             addition: quorate consensus remove-voter {0}",
            member.node, member.endpoint.as_deref().unwrap_or("-")
        )
    }));
    advice
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_has_one_pair_of_brackets() {
        assert_eq!(["::1", "[::1]"].map(|host| endpoint(host, 9093)), ["[::1]:9093"; 2]);
    }

    #[test]
    fn all_voters_may_be_missing_while_the_leader_removes_itself() {
        let voter = Member {
            node: 2,
            role: Role::Voter,
            endpoint: None,
            lag: None,
            last_contact_ms: None,
            problem: None,
            is_missing: true,
        };
        assert!(advice(&[voter], true)[0].starts_with("1 of 1 voters do not respond"));
    }
}
