//! DescribeQuorum (KIP-595, KIP-836, KIP-853): the voters and observers of the metadata log, on any backend. The
//! active controller has the most complete state, because the other nodes report to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::Status;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_response::*, text, topic_name},
    errors::ErrorCode,
    tags::{TAG_HELD_VERSION, TAG_REPORT},
};
use uuid::Uuid;

use super::{
    ControllerServer,
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
    upgrade::held_version,
};
use crate::{
    broker::node::{ControllerLocation, HasPart, NodeContext},
    controller::{METADATA_TOPIC, RequestError},
    ids::{Epoch, LogIndex, NodeId},
    metadata::{Image, report::NodeReport},
};

pub use quorate_protocol::tags::{TAG_CHANGE, TAG_PROBLEM, TAG_WARNING};

pub(crate) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::DESCRIBE_QUORUM,
    versions: 0..=2,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Describe),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<DescribeQuorumRequest>(),
};

/// Kafka's usual name of the controller listener; tools display it.
const LISTENER: &str = "CONTROLLER";
/// A replica that lacks more entries is not caught up. Fewer may be in flight.
const LAG_MAX: u64 = 100;

impl Forwarded for DescribeQuorumRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let server = client.context.server;
        ControllerResponse { body: describe(&server.node, Some(server), request), index: None }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        DescribeQuorumResponse::default().with_error_code(error.code.0)
    }
}

/// Describes the quorum with the fields of the newest version. Nodes with an endpoint that are not voters are learners.
#[must_use]
pub fn describe_quorum(
    node: &impl HasPart<ControllerServer>,
    request: &DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    describe(node.context(), node.part(), request)
}

pub(super) fn describe(
    node: &NodeContext,
    server: Option<&Arc<ControllerServer>>,
    request: &DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if !is_for_metadata_log(request) {
        return unknown_partitions(request);
    }
    let image = node.image_arc();
    let mut status = server.map(|server| server.log.consensus.status()).unwrap_or_default();
    status.voters = node.config.controller_listeners(image.generation.as_deref(), status.voters);
    let quorum = Quorum {
        leader: leader(node),
        node: node.id(),
        now_ms: node.runtime.clock.wall_ms(),
        image: &image,
        status: &status,
        sessions: server.map(|server| broker_sessions(server)).unwrap_or_default(),
    };
    let topic = TopicData::default()
        .with_topic_name(topic_name(METADATA_TOPIC))
        .with_partitions(vec![quorum.partition()]);
    let is_active = quorum.leader.is_some_and(|(leader, _)| leader == node.id());
    // An external store lists only the controllers that run, and has no votes to add.
    let is_raft = server.is_some_and(|server| server.log.consensus.emptied_voters().is_some());
    let warning = store_warning(&status)
        .or_else(|| even_voters(&status))
        .or_else(|| missing_votes(&status, &image, &node.config.voters).filter(|_| is_active && is_raft));
    let held = held_version(node).filter(|_| is_active);
    let texts = [(TAG_CHANGE, status.change.clone()), (TAG_WARNING, warning), (TAG_HELD_VERSION, held)];
    let fields = texts.into_iter().filter_map(|(tag, text)| Some((tag, Bytes::from(text?))));
    let fields = fields.chain(server.map(|server| (TAG_REPORT, report(server).to_bytes())));
    DescribeQuorumResponse::default()
        .with_topics(vec![topic])
        .with_nodes(quorum.nodes())
        .with_unknown_tagged_fields(fields.collect())
}

fn report(server: &ControllerServer) -> NodeReport {
    let waiting_for = server.active.load_full().map(|controller| controller.switch_waits_for.lock().clone());
    NodeReport { waiting_for: waiting_for.unwrap_or_default(), ..server.log.report() }
}

/// Describes an external store that rejects requests or is near its quota, for the operator.
#[must_use]
pub fn store_warning(status: &Status) -> Option<String> {
    let is_failing = status.store.is_some() && status.peers.iter().all(|member| member.problem.is_some());
    if let Some(member) = status
        .peers
        .iter()
        .min_by_key(|member| member.contact_age.unwrap_or(Duration::MAX))
        .filter(|_| is_failing)
    {
        return Some(format!("the cluster's metadata cannot change: {member}"));
    }
    let store = status.store.filter(|store| store.warning_percent > 0)?;
    Some(format!(
        "{} uses {} MiB of its quota of {} MiB. When the quota is exceeded, it rejects all writes and the cluster's \
         metadata cannot change: compact and defragment it, or raise its quota",
        status.backend,
        store.used_bytes.div_ceil(1 << 20),
        store.quota_bytes.div_ceil(1 << 20)
    ))
}

/// Describes an even number of voters, as after an interrupted replacement. Not if the peers are those of an external store.
fn even_voters(status: &Status) -> Option<String> {
    let is_peer = |node: &&NodeId| status.peers.iter().any(|peer| peer.node == Some(**node));
    let (voters, peers) = (status.voters.len(), status.voters.keys().filter(is_peer).count());
    (voters % 2 == 0 && peers + 1 == voters && status.change.is_none()).then(|| {
        format!(
            "{voters} voters tolerate no more failures than {}: add one with 'quorate consensus add-voter' before a controller \
             is stopped",
            voters - 1
        )
    })
}

/// Describes the controllers that are not voters. One without the broker role does not register, so it is known only from
/// `configured`. That list counts only if it is longer than that of the voters, because it may name a replaced one.
fn missing_votes(status: &Status, image: &Image, configured: &BTreeMap<NodeId, String>) -> Option<String> {
    let running = image.live_brokers().filter(|broker| broker.roles.controller).map(|broker| &broker.node);
    let may_vote = |node: &&NodeId| image.brokers.get(*node).is_none_or(|broker| broker.roles.controller);
    let listed = configured.keys().filter(may_vote);
    let listed = listed.clone().filter(|_| listed.clone().count() > status.voters.len());
    let missing: BTreeSet<_> =
        running.chain(listed).filter(|node| !status.voters.contains_key(node)).collect();
    let command = |node: &&NodeId| {
        let endpoint = configured.get(node).map_or("HOST:PORT", String::as_str);
        format!("'quorate consensus add-voter {node} {endpoint}'")
    };
    (!missing.is_empty() && status.change.is_none()).then(|| {
        format!(
            "{} controller(s) are not voters, so the quorum may tolerate fewer failures than intended: run {}, or remove \
             their controller role and their entries in controller.quorum.voters, which applies at a restart",
            missing.len(),
            Vec::from_iter(missing.iter().map(command)).join(" and ")
        )
    })
}

/// True if the request names the metadata log, and nothing else.
fn is_for_metadata_log(request: &DescribeQuorumRequest) -> bool {
    let [topic] = request.topics.as_slice() else { return false };
    topic.topic_name.as_str() == METADATA_TOPIC
        && matches!(topic.partitions.as_slice(), [only] if only.partition_index == 0)
}

fn unknown_partitions(request: &DescribeQuorumRequest) -> DescribeQuorumResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|one| failed(one.partition_index, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        TopicData::default().with_topic_name(topic.topic_name.clone()).with_partitions(partitions.collect())
    });
    DescribeQuorumResponse::default().with_topics(topics.collect())
}

/// The age of each broker's last heartbeat and the last entry that it had applied; empty unless this node is the
/// active controller.
fn broker_sessions(server: &ControllerServer) -> BTreeMap<NodeId, (Duration, LogIndex)> {
    let Some(controller) = server.active.load_full() else { return BTreeMap::new() };
    let now = server.node.runtime.clock.now();
    let liveness = controller.liveness.lock();
    liveness
        .sessions
        .iter()
        .map(|(node, contact)| (*node, (now.since(contact.last), contact.applied)))
        .collect()
}

fn leader(node: &NodeContext) -> Option<(NodeId, Epoch)> {
    match &*node.controller_location.borrow() {
        ControllerLocation::Unknown => None,
        ControllerLocation::Local { epoch } => Some((node.id(), *epoch)),
        ControllerLocation::Remote { epoch, node, .. } => Some((*node, *epoch)),
    }
}

fn failed(index: i32, error: ErrorCode) -> PartitionData {
    PartitionData::default()
        .with_partition_index(index)
        .with_error_code(error.0)
        .with_error_message(Some(text(error.to_string())))
}

struct Quorum<'a> {
    leader: Option<(NodeId, Epoch)>,
    node: NodeId,
    now_ms: i64,
    image: &'a Image,
    status: &'a Status,
    sessions: BTreeMap<NodeId, (Duration, LogIndex)>,
}

impl Quorum<'_> {
    fn partition(&self) -> PartitionData {
        let Some((leader, epoch)) = self.leader else {
            let message = format!("There is no leader; waiting for {}.", self.status.waiting_for());
            return failed(0, ErrorCode::NOT_LEADER_OR_FOLLOWER)
                .with_error_message(Some(text(message)))
                .with_leader_id(NodeId::NONE.0.into())
                .with_leader_epoch(-1)
                .with_high_watermark(-1);
        };
        // Kafka's tool fails if the leader is not a voter.
        let mut voters: BTreeSet<NodeId> = self.status.voters.keys().copied().collect();
        voters.insert(leader);
        let others: BTreeSet<NodeId> =
            self.image.brokers.keys().chain(self.status.learners.keys()).copied().collect();
        let observers = others.difference(&voters);
        PartitionData::default()
            .with_leader_id(leader.0.into())
            .with_leader_epoch(i32::try_from(epoch.0).unwrap_or(i32::MAX))
            .with_high_watermark(offset(self.status.committed))
            .with_current_voters(voters.iter().map(|node| self.replica(*node, leader)).collect())
            .with_observers(observers.map(|node| self.replica(*node, leader)).collect())
    }

    fn replica(&self, node: NodeId, leader: NodeId) -> ReplicaState {
        let mut state = ReplicaState::default().with_replica_id(node.0.into());
        let peer = self.status.peers.iter().find(|peer| peer.node == Some(node));
        // The backend has the state of its voters and learners, the active controller that of other brokers.
        let broker = self.sessions.get(&node).filter(|_| peer.is_none());
        let age = peer.and_then(|peer| peer.contact_age).or(broker.map(|(age, _)| *age));
        let here = node == self.node || node == leader;
        let matched = || peer.and_then(|peer| peer.matched).or(broker.map(|(_, applied)| *applied));
        let end = if here { Some(self.status.committed) } else { matched() };
        // The gap between two generations has no entries, so it is no part of a lag.
        let end = end.map(|end| end.max(LogIndex(self.image.base().index)));
        state.log_end_offset = end.map_or(-1, offset);
        let since = age.and_then(|age| i64::try_from(age.as_millis()).ok()).map(|age| self.now_ms - age);
        let at = if here { self.now_ms } else { since.unwrap_or(-1) };
        let problem = peer.and_then(|peer| peer.problem.as_ref());
        // An idle log has no new entries, so a replica that has stopped may have no lag: only its last contact shows it.
        let is_catching_up = problem.is_none()
            && end.is_some_and(|end| self.status.committed.0.saturating_sub(end.0) > LAG_MAX);
        let problem = problem.map(|problem| (TAG_PROBLEM, Bytes::copy_from_slice(problem.as_bytes())));
        let directory = self.image.brokers.get(&node).and_then(|broker| broker.directories.first());
        state
            .with_last_fetch_timestamp(at)
            .with_last_caught_up_timestamp(if is_catching_up { -1 } else { at })
            .with_replica_directory_id(directory.map_or(Uuid::nil(), |directory| directory.0))
            .with_unknown_tagged_fields(problem.into_iter().collect())
    }

    fn nodes(&self) -> Vec<Node> {
        let node = |(node, endpoint): (&NodeId, &String)| {
            let (host, port) = endpoint.rsplit_once(':')?;
            let listener = Listener::default()
                .with_name(text(LISTENER))
                .with_host(text(host))
                .with_port(port.parse().ok()?);
            Some(Node::default().with_node_id(node.0.into()).with_listeners(vec![listener]))
        };
        self.status.voters.iter().chain(&self.status.learners).filter_map(node).collect()
    }
}

/// The log end offset of a log that ends with `last`: Kafka numbers entries from 0.
fn offset(last: LogIndex) -> i64 {
    i64::try_from(last.0).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use quorate_consensus::Peer;

    use super::*;

    #[test]
    fn a_broker_in_an_earlier_generation_lags_by_the_entries_of_the_current_one() {
        let mut metadata = crate::metadata::testing::TestMetadata::bootstrapped(&[]);
        let generation = metadata.pass_barrier();
        let sessions = [(NodeId(2), (Duration::ZERO, metadata.image.index))].into();
        metadata.adopt(&generation);
        let (node, image) = (NodeId(1), &*metadata.image);
        let status = &Status { committed: image.index, ..Status::default() };
        let quorum = Quorum { leader: None, node, now_ms: 0, image, status, sessions };
        let lag = offset(image.index) - quorum.replica(NodeId(2), node).log_end_offset;
        assert_eq!(usize::try_from(lag), Ok(metadata.log.len()));
    }

    #[test]
    fn a_running_or_additionally_listed_controller_without_a_vote_is_reported() {
        let mut image = Image::clone(&crate::metadata::testing::TestMetadata::with_brokers(4, &[]).image);
        for (node, is_controller, is_fenced) in
            [(1, true, false), (2, true, false), (3, true, true), (4, false, false)]
        {
            let broker = Arc::make_mut(image.brokers.get_mut(&NodeId(node)).unwrap());
            (broker.roles.controller, broker.fenced) = (is_controller, is_fenced);
        }
        let endpoints = |nodes: &[i32]| -> BTreeMap<NodeId, String> {
            nodes.iter().map(|node| (NodeId(*node), format!("n{node}"))).collect()
        };
        let warning = |voters: &[i32], configured: &[i32]| {
            let status = Status { voters: endpoints(voters), ..Status::default() };
            missing_votes(&status, &image, &endpoints(configured))
        };
        assert!(warning(&[1], &[1]).unwrap().contains("run 'quorate consensus add-voter 2 HOST:PORT', or"));
        assert!(warning(&[1], &[1, 2, 5]).unwrap().contains("2 n2' and 'quorate consensus add-voter 5 n5'"));
        assert_eq!(warning(&[1, 2, 6], &[1, 2, 5]), None, "node 6 has replaced node 5");
        assert_eq!(warning(&[1, 2], &[1, 2, 4]), None, "node 4 has given up its role");
    }

    #[test]
    fn a_voter_was_last_caught_up_at_its_last_contact_unless_it_runs_and_lags() {
        let last_caught_up = |lag: u64, problem: Option<&str>| {
            let peer = Peer {
                node: Some(NodeId(2)),
                endpoint: "b:9093".to_owned(),
                contact_age: Some(Duration::from_secs(3)),
                matched: Some(LogIndex(1000 - lag)),
                problem: problem.map(str::to_owned),
            };
            let status = &Status { committed: LogIndex(1000), peers: vec![peer], ..Status::default() };
            let (node, image, sessions) = (NodeId(1), &Image::default(), BTreeMap::new());
            let quorum = Quorum { leader: None, node, now_ms: 10_000, image, status, sessions };
            quorum.replica(NodeId(2), node).last_caught_up_timestamp
        };
        assert_eq!(last_caught_up(LAG_MAX, None), 7000);
        assert_eq!(last_caught_up(LAG_MAX + 1, None), -1);
        assert_eq!(last_caught_up(LAG_MAX + 1, Some("unreachable")), 7000);
    }
}
