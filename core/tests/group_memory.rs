//! The memory that groups and committed offsets take on a coordinator and on each follower.
#![expect(clippy::unwrap_used, reason = "a panic here is a failed test")]

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use peak_alloc::PeakAlloc;
use quorate_core::{
    coordinator::{
        Context, RequestId, Shard as _,
        group::{GroupConfig, GroupShard, offsets::OffsetAndMetadata, request::*},
    },
    ids::{Offset, TopicId},
    metadata::Image,
    runtime::{Moment, Rng},
};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

const GROUPS: usize = 10_000;
const GROUPS_WITH_MEMBERS: usize = 1_000;
const MEMBERS: usize = 10;
const OFFSETS_PER_GROUP: i32 = 100;
const METADATA_BYTES: usize = 100;

struct Coordinator {
    shard: GroupShard,
    log_end: i64,
    requests: u64,
}

impl Coordinator {
    fn send(&mut self, request: Request) -> Vec<Response> {
        let (image, rng) = (Image::default(), Rng::seeded(self.requests));
        let context = Context { now: Moment(1), wall_ms: 1, image: &image, rng: &rng };
        self.requests += 1;
        let output = self.shard.handle(RequestId(self.requests), request, &context);
        for record in &output.records {
            self.shard.apply(Offset(self.log_end), record);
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
    let mut coordinator = Coordinator { shard: GroupShard::new(config), log_end: 0, requests: 0 };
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
