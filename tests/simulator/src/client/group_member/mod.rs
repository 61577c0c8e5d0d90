//! A member of a group, in either protocol. Instead of consuming records, it increments the committed offset of
//! each partition that it owns: a lower offset later means that a commit was lost.

mod consumer_protocol;

use std::time::Duration;

use quorate_consensus::{ids::PartitionId, runtime::Moment};
use quorate_core::protocol::{
    bodies::{
        HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, StrBytes, SyncGroupRequest,
        join_group_request::JoinGroupRequestProtocol, leave_group_request::MemberIdentity,
        sync_group_request::SyncGroupRequestAssignment, text,
    },
    client::Client,
    errors::ErrorCode,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
};

use super::{Cause, ClusterClient, REQUEST_TIMEOUT, SharedHistory, history::LATEST};
use crate::topics::{OFFSETS, ORDERS};

const GROUP: &str = "group";
const SESSION_TIMEOUT_MS: i32 = 1_000;
/// JoinGroup waits for the other members.
const JOIN_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct GroupMember {
    name: String,
    client: ClusterClient,
    history: SharedHistory,
    member: StrBytes,
    /// The member epoch in the consumer protocol.
    generation: i32,
    /// The committed offsets of the owned partitions.
    positions: Vec<(i32, i64)>,
}

impl GroupMember {
    pub(super) fn new(number: u64, client: ClusterClient, history: SharedHistory) -> Self {
        let name = format!("member{number}");
        Self { name, client, history, member: StrBytes::default(), generation: -1, positions: Vec::new() }
    }

    /// Uses the classic protocol.
    pub(super) async fn run_classic(mut self) {
        loop {
            if let Some(coordinator) = self.client.group_coordinator(GROUP).await {
                // Any error ends the membership in this generation.
                let _ = self.take_part(&coordinator).await;
            }
            self.client.pause().await;
        }
    }

    /// Joins the group and commits offsets until a rebalance begins, or the member leaves or fails.
    async fn take_part(&mut self, coordinator: &Client) -> Option<()> {
        let joined = self.join(coordinator).await?;
        let owned = self.sync(coordinator, &joined).await?;
        self.positions = Vec::new();
        for partition in owned {
            let offset = self.fetch(coordinator, partition).await?;
            self.positions.push((partition, offset));
        }
        let rounds = 1 + self.client.rng.below(30);
        for _ in 0..rounds {
            self.client.pause().await;
            for at in 0..self.positions.len() {
                self.commit(coordinator, at).await?;
            }
            let heartbeat = HeartbeatRequest::default()
                .with_group_id(text(GROUP).into())
                .with_generation_id(self.generation)
                .with_member_id(self.member.clone())
                .with_group_instance_id(None);
            let response = coordinator.call(&heartbeat, REQUEST_TIMEOUT).await.ok()?;
            self.accept(ErrorCode(response.error_code))?;
        }
        if self.client.rng.below(2) == 0 {
            let member = MemberIdentity::default()
                .with_member_id(self.member.clone())
                .with_group_instance_id(None)
                .with_reason(None);
            let leave =
                LeaveGroupRequest::default().with_group_id(text(GROUP).into()).with_members(vec![member]);
            let _ = coordinator.call(&leave, REQUEST_TIMEOUT).await;
        }
        // Without LeaveGroup, the member has crashed.
        self.member = StrBytes::default();
        None
    }

    async fn join(&mut self, coordinator: &Client) -> Option<JoinGroupResponse> {
        loop {
            let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
            let request = JoinGroupRequest::default()
                .with_group_id(text(GROUP).into())
                .with_session_timeout_ms(SESSION_TIMEOUT_MS)
                .with_rebalance_timeout_ms(2 * SESSION_TIMEOUT_MS)
                .with_member_id(self.member.clone())
                .with_group_instance_id(None)
                .with_protocol_type(text("consumer"))
                .with_protocols(vec![protocol])
                .with_reason(None);
            let response = coordinator.call(&request, JOIN_TIMEOUT).await.ok()?;
            if ErrorCode(response.error_code) == ErrorCode::MEMBER_ID_REQUIRED {
                self.member = response.member_id;
                continue;
            }
            self.accept(ErrorCode(response.error_code))?;
            (self.member, self.generation) = (response.member_id.clone(), response.generation_id);
            return Some(response);
        }
    }

    /// Returns the member's partitions. The leader assigns them.
    async fn sync(&mut self, coordinator: &Client, joined: &JoinGroupResponse) -> Option<Vec<i32>> {
        let members = joined.members.iter().enumerate();
        let assignments = members.map(|(number, member)| {
            let owned = (0..ORDERS.partitions).filter(|partition| {
                usize::try_from(*partition).is_ok_and(|partition| partition % joined.members.len() == number)
            });
            let owned: Vec<u8> = owned.filter_map(|partition| u8::try_from(partition).ok()).collect();
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(owned.into())
        });
        let request = SyncGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_generation_id(self.generation)
            .with_member_id(self.member.clone())
            .with_group_instance_id(None)
            .with_protocol_type(joined.protocol_type.clone())
            .with_protocol_name(joined.protocol_name.clone())
            .with_assignments(assignments.collect());
        let sent = self.client.clock.now();
        let response = coordinator.call(&request, JOIN_TIMEOUT).await.ok()?;
        self.accept(ErrorCode(response.error_code))?;
        let owned: Vec<i32> = response.assignment.iter().map(|partition| i32::from(*partition)).collect();
        self.record_ownership(&owned, sent).await?;
        Some(owned)
    }

    async fn record_ownership(&mut self, owned: &[i32], sent: Moment) -> Option<()> {
        let offsets = self.offsets_partition().await?;
        let mut history = self.history.lock();
        for partition in owned {
            let (generation, own) = (self.generation, (self.name.clone(), sent));
            let (owner, since) = history.owners.entry((generation, *partition)).or_insert(own).clone();
            if owner != self.name {
                let what = format!(
                    "partition {partition} has the owners {owner} and {} in generation {generation}",
                    self.name
                );
                history.suspect((offsets, LATEST), Cause::Sent(since.min(sent)), 33, what);
            }
        }
        Some(())
    }

    async fn fetch(&mut self, coordinator: &Client, partition: i32) -> Option<i64> {
        let (acknowledged, sent) =
            self.history.lock().committed.get(&partition).copied().unwrap_or((-1, Moment(0)));
        let offsets = self.offsets_partition().await?;
        let group = OffsetFetchGroup {
            group: text(GROUP),
            member: None,
            member_epoch: -1,
            topics: Some(vec![(TopicRef::Name(text(ORDERS.name)), vec![partition])]),
        };
        let request = OffsetFetchRequest { groups: vec![group], require_stable: true };
        let response = coordinator.fetch_offsets(&request, REQUEST_TIMEOUT).await.ok()?;
        let group = response.groups.first()?;
        self.accept(group.error)?;
        let fetched = group.topics.first()?.1.first()?;
        if fetched.offset < acknowledged {
            let what = format!(
                "the committed offset of partition {partition} is {}, after {acknowledged} was acknowledged",
                fetched.offset
            );
            self.history.lock().suspect((offsets, LATEST), Cause::Sent(sent), 33, what);
        }
        Some(fetched.offset)
    }

    async fn commit(&mut self, coordinator: &Client, at: usize) -> Option<()> {
        let topic = self.client.metadata(&ORDERS).await?.topic;
        let (partition, position) = self.positions.get_mut(at)?;
        *position += 1;
        let (partition, offset) = (*partition, *position);
        let commit = OffsetCommitPartition { index: partition, offset, leader_epoch: -1, metadata: None };
        let request = OffsetCommitRequest {
            group: text(GROUP),
            generation: self.generation,
            member: self.member.clone(),
            instance: None,
            retention_ms: -1,
            topics: vec![(TopicRef::Id(topic), vec![commit])],
        };
        let sent = self.client.clock.now();
        let response = coordinator.commit_offsets(&request, REQUEST_TIMEOUT).await.ok()?;
        let (_, error) = response.topics.first()?.1.first()?;
        self.accept(*error)?;
        let mut history = self.history.lock();
        let committed = history.committed.entry(partition).or_insert((offset, sent));
        *committed = (offset, sent).max(*committed);
        history.commits += 1;
        Some(())
    }

    /// Forgets the member id if the coordinator does not know it. Returns `None` after any error.
    fn accept(&mut self, error: ErrorCode) -> Option<()> {
        if matches!(
            error,
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION | ErrorCode::FENCED_MEMBER_EPOCH
        ) {
            self.member = StrBytes::default();
        }
        error.is_none().then_some(())
    }

    /// The partition with the group.
    async fn offsets_partition(&mut self) -> Option<PartitionId> {
        let metadata = self.client.metadata(&OFFSETS).await?;
        Some(PartitionId { topic: metadata.topic, index: 0 })
    }
}
