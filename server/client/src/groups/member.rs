//! The membership in a consumer group of the classic protocol, or with a [`ServerAssignment`] of the consumer protocol.

mod server_assignment;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::runtime::Moment;
use quorate_metadata::configs::keys;
use quorate_protocol::{
    bodies::{
        GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, StrBytes,
        SyncGroupRequest, join_group_request::JoinGroupRequestProtocol, leave_group_request::MemberIdentity,
        sync_group_request::SyncGroupRequestAssignment, text,
    },
    consumer_protocol::{Assignment, Subscription, TopicPartitions, ranges},
    errors::ErrorCode,
};

pub(crate) use self::server_assignment::ServerAssignment;
use super::{
    coordinator::{call_coordinator, call_coordinator_within, coordinator, group_error},
    describe::{SHARE, describe_with_type},
    offsets::Membership,
};
use crate::{
    Error,
    brokers::broker_configs,
    cluster::{AttemptError, ClusterClient},
};

/// The protocol type of consumers.
const CONSUMER: &str = "consumer";

/// The only assignor of this client.
const ASSIGNOR: &str = "range";

/// The default of Kafka's consumers (`session.timeout.ms`).
const SESSION_TIMEOUT_MS: i32 = 45_000;

/// The time in which this member joins a rebalance. It does so with the next heartbeat, unless its output is blocked.
const REBALANCE_TIMEOUT_MS: i32 = 60_000;

/// The time that JoinGroup and SyncGroup wait for the other members: the default of `max.poll.interval.ms`, and some seconds.
const JOIN_TIMEOUT: Duration = Duration::from_secs(305);

/// A member of a consumer group.
pub(crate) struct Member {
    pub(crate) group: String,
    /// The subscription.
    pub(crate) topics: Vec<String>,
    pub(crate) membership: Membership,
    /// `group.instance.id`. A static member keeps its partitions for a session after it has ended.
    pub(crate) instance: Option<StrBytes>,
    pub(crate) server_assignment: Option<ServerAssignment>,
    pub(crate) session_timeout_ms: i32,
    /// The number of partitions that this member, as the leader, has assigned of each subscribed topic.
    assigned_counts: BTreeMap<String, usize>,
    /// The first time since the last assignment that the coordinator did not store one.
    sync_failing_since: Option<Moment>,
}

impl Member {
    pub(crate) fn new(group: &str, topic: &str) -> Self {
        Self {
            group: group.to_owned(),
            topics: vec![topic.to_owned()],
            membership: Membership::none(),
            instance: None,
            server_assignment: None,
            session_timeout_ms: SESSION_TIMEOUT_MS,
            assigned_counts: BTreeMap::new(),
            sync_failing_since: None,
        }
    }

    /// Joins the group, or its next generation, and returns the assigned partitions of its only topic.
    pub(crate) async fn join(&mut self, cluster: &mut ClusterClient) -> Result<BTreeSet<i32>, Error> {
        Ok(self.join_topics(cluster).await?.into_values().flatten().collect())
    }

    /// As [`Member::join`], with the partitions of all topics.
    pub(crate) async fn join_topics(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<TopicPartitions, Error> {
        loop {
            // Each rebalance has its own timeout.
            if let Some(assigned) = cluster.with_retries(async |cluster| self.try_join(cluster).await).await?
            {
                return Ok(assigned);
            }
        }
    }

    /// Takes part in a rebalance. Returns `None` if the group has begun another one meanwhile.
    async fn try_join(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<Option<TopicPartitions>, AttemptError> {
        if self.server_assignment.is_some() {
            return self.accept_assignment(cluster).await;
        }
        let Some(joined) = self.join_group(cluster).await? else { return Ok(None) };
        self.membership.generation = joined.generation_id;
        self.assigned_counts.clear();
        let assignments = if joined.leader == joined.member_id {
            assign(cluster, &joined, &mut self.assigned_counts).await?
        } else {
            Vec::new()
        };
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id)
            .with_group_instance_id(self.instance.clone())
            .with_protocol_type(joined.protocol_type)
            .with_protocol_name(joined.protocol_name)
            .with_assignments(if joined.skip_assignment { Vec::new() } else { assignments });
        let synced = call_coordinator_within(cluster, &self.group, &request, JOIN_TIMEOUT).await?;
        self.check_sync_timeout(cluster, ErrorCode(synced.error_code))?;
        if !self.check(ErrorCode(synced.error_code))? {
            return Ok(None);
        }
        let assignment = Assignment::decode(&synced.assignment).map_err(|error| {
            AttemptError::Fatal(format!("group '{}': invalid assignment: {error}", self.group))
        })?;
        // A static member that restarts with other topics first gets its earlier assignment.
        if assignment.partitions.keys().any(|topic| !self.topics.contains(topic)) {
            return Err(AttemptError::Retriable(format!("group '{}' has assigned other topics", self.group)));
        }
        Ok(Some(assignment.partitions))
    }

    /// Fails if no rebalance could be stored for `--timeout`. Without enough replicas, each one begins and then fails.
    fn check_sync_timeout(&mut self, cluster: &ClusterClient, error: ErrorCode) -> Result<(), AttemptError> {
        let now = cluster.runtime.clock.now();
        match error {
            ErrorCode::NONE => self.sync_failing_since = None,
            // The coordinator removes the new members of a rebalance that it cannot store.
            ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::UNKNOWN_MEMBER_ID
                if now.since(*self.sync_failing_since.get_or_insert(now)) > cluster.timeout =>
            {
                return Err(AttemptError::Fatal(format!(
                    "group '{}': the coordinator cannot store the assignment: check that enough brokers are running for \
                     min.insync.replicas of __consumer_offsets",
                    self.group
                )));
            }
            _ => {}
        }
        Ok(())
    }

    async fn join_group(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<Option<JoinGroupResponse>, AttemptError> {
        let protocol = JoinGroupRequestProtocol::default().with_name(text(ASSIGNOR)).with_metadata(
            Subscription::encode_topics(&Vec::from_iter(self.topics.iter().map(String::as_str))),
        );
        let request = JoinGroupRequest::default()
            .with_group_id(self.group_id())
            .with_group_instance_id(self.instance.clone())
            .with_session_timeout_ms(self.session_timeout_ms)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(text(CONSUMER))
            .with_protocols(vec![protocol]);
        let mut has_new_id = false;
        loop {
            let request = request.clone().with_member_id(text(self.membership.member.clone()));
            let joined = call_coordinator_within(cluster, &self.group, &request, JOIN_TIMEOUT).await?;
            let error = ErrorCode(joined.error_code);
            if error == ErrorCode::MEMBER_ID_REQUIRED {
                self.membership.member = joined.member_id.to_string();
                has_new_id = true;
                continue;
            }
            if error == ErrorCode::INVALID_SESSION_TIMEOUT && self.adapt_session_timeout(cluster).await? {
                return Ok(None);
            }
            // A new id is also lost if the coordinator cannot store the rebalance of other members.
            let has_lost_id = has_new_id && error == ErrorCode::UNKNOWN_MEMBER_ID;
            if has_lost_id || error == ErrorCode::COORDINATOR_NOT_AVAILABLE {
                self.check_sync_timeout(cluster, error)?;
            }
            if error == ErrorCode::INCONSISTENT_GROUP_PROTOCOL
                && matches!(describe_with_type(cluster, &self.group).await, Ok(Some((SHARE, _))))
            {
                return Err(AttemptError::Fatal(format!(
                    "group '{}' is a share group: read with --share instead of --group",
                    self.group
                )));
            }
            if !self.check(error)? {
                return Ok(None);
            }
            self.membership.member = joined.member_id.to_string();
            return Ok(Some(joined));
        }
    }

    /// Moves the session timeout into the limits of the coordinator. Returns true if it has changed.
    async fn adapt_session_timeout(&mut self, cluster: &mut ClusterClient) -> Result<bool, AttemptError> {
        const KEYS: [&str; 2] =
            [keys::GROUP_MIN_SESSION_TIMEOUT_MS.key.name, keys::GROUP_MAX_SESSION_TIMEOUT_MS.key.name];
        let found = coordinator(cluster, &self.group).await?;
        let configs = broker_configs(&found.client, found.node, KEYS).await;
        let configs = configs.map_err(|error| AttemptError::Retriable(error.to_string()))?;
        let [min, max] = KEYS.map(|key| configs.get(key)?.parse::<i32>().ok());
        let permitted = self.session_timeout_ms.max(min.unwrap_or(0)).min(max.unwrap_or(i32::MAX));
        Ok(std::mem::replace(&mut self.session_timeout_ms, permitted) != permitted)
    }

    /// Renews the session. Returns false if this member must join again.
    pub(crate) async fn heartbeat(&mut self, cluster: &mut ClusterClient) -> Result<bool, Error> {
        if self.server_assignment.is_some() {
            return cluster.with_retries(async |cluster| self.consumer_heartbeat(cluster).await).await;
        }
        let request = HeartbeatRequest::default()
            .with_group_instance_id(self.instance.clone())
            .with_group_id(self.group_id())
            .with_generation_id(self.membership.generation)
            .with_member_id(text(self.membership.member.clone()));
        let response = cluster.with_retries(async |cluster| {
            let response = call_coordinator(cluster, &self.group, &request).await?;
            match ErrorCode(response.error_code) {
                error if error.is_retriable() || error == ErrorCode::FENCED_INSTANCE_ID => {
                    Err(group_error(error, &self.group))
                }
                error => Ok(error),
            }
        });
        let error = response.await?;
        if error == ErrorCode::UNKNOWN_MEMBER_ID {
            self.membership = Membership::none();
        }
        Ok(error.is_none())
    }

    /// Returns true if this member is the leader and must join again, because the group's topics have new partitions.
    pub(crate) async fn has_unassigned_partitions(&self, cluster: &mut ClusterClient) -> Result<bool, Error> {
        if self.assigned_counts.is_empty() {
            return Ok(false);
        }
        let topics = cluster
            .with_retries(async |cluster| cluster.existing_topics(self.assigned_counts.keys()).await)
            .await?;
        Ok(topics.iter().any(|topic| self.assigned_counts.get(&topic.name) < Some(&topic.partitions.len())))
    }

    /// Leaves the group, so that the other members need not wait for the end of the session.
    pub(crate) async fn leave(&self, cluster: &mut ClusterClient) -> Result<(), Error> {
        let is_classic = self.server_assignment.is_none();
        if self.membership == Membership::none() || (is_classic && self.instance.is_some()) {
            return Ok(());
        }
        let member = MemberIdentity::default().with_member_id(text(self.membership.member.clone()));
        let request = LeaveGroupRequest::default().with_group_id(self.group_id()).with_members(vec![member]);
        let left = cluster.with_retries(async |cluster| {
            if is_classic {
                call_coordinator(cluster, &self.group, &request).await.map(drop)
            } else {
                call_coordinator(cluster, &self.group, &self.last_heartbeat()).await.map(drop)
            }
        });
        left.await
    }

    /// Checks the result of JoinGroup or SyncGroup. Returns false if the group has changed, and this member must join again.
    fn check(&mut self, error: ErrorCode) -> Result<bool, AttemptError> {
        let subject = format!("group '{}'", self.group);
        match error {
            ErrorCode::NONE => Ok(true),
            ErrorCode::UNKNOWN_MEMBER_ID => {
                self.membership = Membership::none();
                Ok(false)
            }
            ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::ILLEGAL_GENERATION => Ok(false),
            ErrorCode::INCONSISTENT_GROUP_PROTOCOL => Err(AttemptError::Fatal(format!(
                "{subject} has members with another protocol: this command joins groups of the classic protocol whose \
                 members support the assignor '{ASSIGNOR}'"
            ))),
            _ => Err(AttemptError::new(error, &subject, None)),
        }
    }

    fn group_id(&self) -> GroupId {
        GroupId(text(self.group.clone()))
    }
}

/// Computes the assignments of all members. They may subscribe to further topics, whose sizes are added to `assigned_counts`.
async fn assign(
    cluster: &mut ClusterClient,
    joined: &JoinGroupResponse,
    assigned_counts: &mut BTreeMap<String, usize>,
) -> Result<Vec<SyncGroupRequestAssignment>, AttemptError> {
    let mut members = BTreeMap::new();
    for member in &joined.members {
        let topics = Subscription::decode_topics(&member.metadata).unwrap_or_else(|error| {
            crate::errorln!(
                "quorate: member {} gets no partitions: invalid subscription: {error}",
                &*member.member_id
            );
            BTreeSet::new()
        });
        // Static members come first and by their instance ids, so that a restart does not change their ranges.
        let order = (member.group_instance_id.is_none(), member.group_instance_id.clone());
        members.insert((order, member.member_id.to_string()), (topics, TopicPartitions::new()));
    }
    let names: BTreeSet<String> =
        members.values().flat_map(|(topics, _)| topics).map(ToString::to_string).collect();
    let topics = cluster.existing_topics(&names).await?;
    assigned_counts.extend(names.into_iter().map(|name| (name, 0)));
    assigned_counts.extend(topics.iter().map(|topic| (topic.name.clone(), topic.partitions.len())));
    for topic in &topics {
        let subscribers: Vec<_> =
            members.values_mut().filter(|(topics, _)| topics.contains(topic.name.as_str())).collect();
        let ranges = ranges(i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX), subscribers.len());
        for (range, (_, assigned)) in ranges.zip(subscribers).filter(|(range, _)| !range.is_empty()) {
            assigned.insert(topic.name.clone(), range.collect());
        }
    }
    let assignments = members.into_iter().map(|((_, member), (_, assigned))| {
        SyncGroupRequestAssignment::default()
            .with_member_id(text(member))
            .with_assignment(Assignment::encode(0, &assigned))
    });
    Ok(assignments.collect())
}
