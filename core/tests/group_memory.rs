//! The memory that groups and committed offsets take on a coordinator and on each follower, and its limits.
#![expect(clippy::unwrap_used, reason = "a panic here is a failed test")]

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use peak_alloc::PeakAlloc;
use quorate_core::{
    coordinator::{
        Call, Context, Output, RequestId, Shard as _,
        group::{GroupConfig, GroupShard, offsets::OffsetAndMetadata, request::*},
    },
    ids::{Offset, TopicId},
    metadata::Image,
    protocol::errors::ErrorCode,
    runtime::{Moment, Rng},
};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// The allocator counts the memory of all threads, so that one test runs at a time.
static EXCLUSIVE: Mutex<()> = Mutex::new(());

const LARGE_GROUP_MEMBERS: usize = 100_000;
const GROUPS: usize = 10_000;
const GROUPS_WITH_MEMBERS: usize = 1_000;
const MEMBERS: usize = 10;
const OFFSETS_PER_GROUP: i32 = 100;
const METADATA_BYTES: usize = 100;

struct Coordinator {
    shard: GroupShard,
    log_end: i64,
    requests: u64,
    elapsed: Duration,
    _exclusive: MutexGuard<'static, ()>,
}

impl Coordinator {
    fn new(config: GroupConfig) -> Self {
        let exclusive = EXCLUSIVE.lock();
        Self {
            shard: GroupShard::new(config),
            log_end: 0,
            requests: 0,
            elapsed: Duration::ZERO,
            _exclusive: exclusive,
        }
    }

    fn send(&mut self, request: Request) -> Vec<Response> {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.decide(|shard, context| shard.handle(id, request, context))
    }

    /// Advances the time to the next timeout, and handles it.
    fn expire(&mut self) -> Vec<Response> {
        self.elapsed = self.shard.next_deadline().unwrap().since(Moment(1));
        self.decide(GroupShard::expire)
    }

    fn decide(
        &mut self,
        decision: impl FnOnce(&mut GroupShard, &Context<'_>) -> Output<Response>,
    ) -> Vec<Response> {
        let (image, rng) = (Image::default(), Rng::seeded(self.requests));
        let wall_ms = 1 + i64::try_from(self.elapsed.as_millis()).unwrap();
        let context = Context { now: Moment(1).plus(self.elapsed), wall_ms, image: &image, rng: &rng };
        let output = decision(&mut self.shard, &context);
        for record in &output.records {
            self.shard.apply(Offset(self.log_end), record).unwrap();
            self.log_end += 1;
        }
        self.shard.commit(Offset(self.log_end));
        output.responses.into_iter().map(|(_, response)| response.unwrap()).collect()
    }
}

fn join(group: &GroupId, number: usize) -> JoinGroup {
    JoinGroup {
        group: group.clone(),
        member: "".into(),
        instance: None,
        client_id: format!("client-{number}").into(),
        client_host: "/127.0.0.1".into(),
        session_timeout: Duration::from_secs(45),
        rebalance_timeout: Duration::from_secs(300),
        protocol_type: "consumer".into(),
        protocols: vec![Protocol { name: "range".into(), metadata: Bytes::from(vec![0; METADATA_BYTES]) }],
        requires_member_id: false,
        supports_skip_assignment: true,
    }
}

fn commit(group: &GroupId, topic: &Arc<str>) -> CommitOffsets {
    let value = OffsetAndMetadata {
        offset: 1,
        leader_epoch: 0,
        metadata: "".into(),
        commit_time_ms: 1,
        expire_time_ms: None,
    };
    let offsets = (0..OFFSETS_PER_GROUP).map(|partition| OffsetCommit {
        topic: topic.clone(),
        topic_id: TopicId(uuid::Uuid::from_bytes([1; 16])),
        partition,
        value: value.clone(),
    });
    CommitOffsets {
        group: group.clone(),
        identity: MemberIdentity { member: "".into(), instance: None },
        generation: -1,
        supports_group_id_not_found: true,
        offsets: offsets.collect(),
    }
}

#[test]
fn members_and_offsets_take_little_memory() {
    let config = GroupConfig { initial_rebalance_delay: Duration::ZERO, ..GroupConfig::default() };
    let mut coordinator = Coordinator::new(config);
    let topic: Arc<str> = "orders".into();
    let groups: Vec<GroupId> = (0..GROUPS).map(|number| format!("group-{number}").into()).collect();
    let before = MEMORY.current_usage();
    for group in &groups {
        coordinator.send(Request::CommitOffsets(commit(group, &topic)));
    }
    let offsets = GROUPS * usize::try_from(OFFSETS_PER_GROUP).unwrap();
    let per_offset = (MEMORY.current_usage() - before) / offsets;
    let before = MEMORY.current_usage();
    for group in groups.iter().take(GROUPS_WITH_MEMBERS) {
        for number in 0..MEMBERS {
            coordinator.send(Request::JoinGroup(join(group, number)));
        }
    }
    let per_member = (MEMORY.current_usage() - before) / (GROUPS_WITH_MEMBERS * MEMBERS);
    println!(
        "{per_offset} bytes for an offset, {per_member} bytes for a member with {METADATA_BYTES} bytes of metadata"
    );
    assert!(per_offset < 64 && per_member < 1024, "{per_offset} {per_member}");
}

#[test]
fn a_classic_group_of_100_000_members_completes_its_join_phase() {
    let mut coordinator = Coordinator::new(GroupConfig::default());
    for number in 0..LARGE_GROUP_MEMBERS {
        assert_eq!(coordinator.send(Request::JoinGroup(join(&"large".into(), number))), []);
    }
    // New members extend the initial delay once.
    assert_eq!(coordinator.expire(), []);
    let joined: Vec<_> = coordinator.expire().into_iter().filter_map(JoinGroup::response).collect();
    assert_eq!(joined.iter().filter(|joined| joined.generation == 1).count(), LARGE_GROUP_MEMBERS);
    assert_eq!(joined.iter().map(|joined| joined.members.len()).sum::<usize>(), LARGE_GROUP_MEMBERS);
}

#[test]
fn a_consumer_group_of_100_000_members_gets_a_target_assignment() {
    let mut coordinator = Coordinator::new(GroupConfig::default());
    let before = MEMORY.current_usage();
    for number in 0..LARGE_GROUP_MEMBERS {
        coordinator.send(Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeat {
            group: "large".into(),
            identity: MemberIdentity { member: format!("member-{number}").into(), instance: None },
            epoch: 0,
            client_id: "client".into(),
            client_host: "/127.0.0.1".into(),
            rack: None,
            rebalance_timeout: Some(Duration::from_secs(300)),
            topics: Some(["orders".into()].into()),
            regex: None,
            topic_filter: Default::default(),
            assignor: None,
            owned: Some(BTreeSet::new()),
        }));
    }
    coordinator.expire();
    let per_member = (MEMORY.current_usage() - before) / LARGE_GROUP_MEMBERS;
    println!("{per_member} bytes for a member of a consumer group");
    assert!(per_member < 1280, "{per_member}");
    let described = coordinator.send(DescribeConsumerGroup { group: "large".into() }.into_request());
    let group = described.into_iter().find_map(DescribeConsumerGroup::response).unwrap();
    assert_eq!((group.members.len(), group.assignment_epoch), (LARGE_GROUP_MEMBERS, group.epoch));
}

#[test]
fn metadata_of_1_mib_is_rejected_in_offsets_and_limited_in_groups() {
    let mut coordinator = Coordinator::new(GroupConfig::default());
    let (group, metadata) = (GroupId::from("group"), "m".repeat(1 << 20));
    let mut request = commit(&group, &"orders".into());
    request.offsets.truncate(1);
    request.offsets[0].value.metadata = metadata.as_str().into();
    let too_large = Response::CommitOffsets(vec![ErrorCode::OFFSET_METADATA_TOO_LARGE]);
    assert_eq!(coordinator.send(Request::CommitOffsets(request)), [too_large]);

    let protocols = vec![Protocol { name: "range".into(), metadata: metadata.into() }];
    let request = Request::JoinGroup(JoinGroup { protocols, ..join(&group, 0) });
    for _ in 0..99 {
        assert_eq!(coordinator.send(request.clone()), []);
    }
    let full = JoinedGroup::failed("".into(), ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(coordinator.send(request), [Response::JoinGroup(full)]);
    assert_eq!(coordinator.log_end, 0);
}
