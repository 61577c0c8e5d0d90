//! Golden scenarios: each file tells the requests to one group, and after `>` the responses that follow. The runner plays the
//! coordinator's driver: it appends records, applies them, and holds responses back until the high watermark has passed.
//! After each line, a replay of the log must give the state of the running shard.

mod consumer;
mod imports;
mod log;
mod random;
mod restores;
mod script;
mod share;
mod share_random;
mod transactions;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::{
    ids::{LeaderEpoch, Offset, PartitionId, ProducerId, TopicId},
    runtime::{Moment, Rng},
};
use quorate_metadata::{
    Image,
    image::{Partition, Partitions, Topic},
    internal_topics::CONSUMER_OFFSETS,
};
use quorate_protocol::errors::ErrorCode;
use uuid::Uuid;

use self::log::Entry;
use super::{GroupConfig, GroupShard, offsets::OffsetAndMetadata, request::*};
use crate::{Call, Context, Output, Record, RequestId, Shard as _};

const GROUP: &str = "g";

/// A shard with its log, and the clients of one group by their names in the script.
struct Coordinator {
    shard: GroupShard,
    config: GroupConfig,
    log: Vec<Entry>,
    /// The end of the committed records.
    high_watermark: usize,
    is_replicating: bool,
    accepts_appends: bool,
    image: Image,
    rng: Rng,
    now: Moment,
    wall_ms: i64,
    clients: BTreeMap<String, Client>,
    requests: BTreeMap<RequestId, String>,
    /// Responses with the end of the log that they wait for.
    held: Vec<(usize, RequestId, Result<Response, ErrorCode>)>,
    lines: Vec<String>,
    states: share::ShareCoordinators,
}

#[derive(Clone, Default)]
struct Client {
    member: Option<MemberId>,
    /// The member id before a restart.
    former: Option<MemberId>,
    instance: Option<InstanceId>,
    protocol_type: Option<&'static str>,
    protocols: Vec<String>,
    /// The generation, or the member epoch of the consumer protocol.
    generation: i32,
    is_old: bool,
    topic_filter: crate::group::TopicFilter,
    /// Bytes that follow the subscription of a classic client.
    padding: usize,
    /// The partitions of a client of the consumer protocol.
    owned: BTreeSet<PartitionId>,
    topics: BTreeSet<Arc<str>>,
    /// The last response was lost: the next heartbeat is complete.
    has_lost_response: bool,
    /// The client has not revoked partitions yet: its listeners take their time.
    is_slow: bool,
    /// The last assignment of a slow client.
    next: Option<BTreeSet<PartitionId>>,
}

impl Coordinator {
    fn new(config: GroupConfig) -> Self {
        let mut image = Image::default();
        for (number, name) in [(1, "orders"), (2, "parcels")] {
            let (id, name): (_, Arc<str>) = (TopicId(Uuid::from_bytes([number; 16])), name.into());
            image.names.insert(name.clone(), id);
            let topic = Topic {
                id,
                name,
                partitions: Partitions::default(),
                configs: Arc::default(),
                synced_since: None,
            };
            image.topics.insert(id, Arc::new(topic));
        }
        let mut coordinator = Self {
            shard: GroupShard::new(config.clone()),
            config,
            log: Vec::new(),
            high_watermark: 0,
            is_replicating: true,
            accepts_appends: true,
            image,
            rng: Rng::seeded(1),
            now: Moment(1_000_000_000),
            wall_ms: 1_000_000,
            clients: BTreeMap::new(),
            requests: BTreeMap::new(),
            held: Vec::new(),
            lines: Vec::new(),
            states: share::ShareCoordinators::default(),
        };
        coordinator.decide(GroupShard::become_leader);
        coordinator
    }

    fn decide(&mut self, decision: impl FnOnce(&mut GroupShard, &Context<'_>) -> Output<Response>) {
        self.decide_in(None, decision);
    }

    /// Runs a decision whose records may belong to a producer's transaction.
    fn decide_in(
        &mut self,
        transaction: Option<ProducerId>,
        decision: impl FnOnce(&mut GroupShard, &Context<'_>) -> Output<Response>,
    ) {
        let context = Context { now: self.now, wall_ms: self.wall_ms, image: &self.image, rng: &self.rng };
        let output = decision(&mut self.shard, &context);
        if !output.records.is_empty() && !self.accepts_appends {
            let abandoned = self.shard.append_failed(&output.records, &context);
            for (request, _) in output.responses.into_iter().chain(abandoned.responses) {
                self.held.push((0, request, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)));
            }
            return self.replicate();
        }
        for record in output.records {
            self.append(Entry::Record(transaction, record));
        }
        let end = output.depends_on.map_or(self.log.len(), |end| usize::try_from(end.0).unwrap());
        self.held.extend(output.responses.into_iter().map(|(request, response)| (end, request, response)));
        self.held.extend(output.reads.into_iter().map(|(request, response)| (0, request, response)));
        self.replicate();
    }

    fn append(&mut self, entry: Entry) {
        entry.apply(self.log.len(), &mut self.shard);
        self.log.push(entry);
    }

    /// Advances the high watermark, unless replication has stopped, and shows the responses that may be sent.
    fn replicate(&mut self) {
        if self.is_replicating {
            self.high_watermark = self.log.len();
            self.shard.commit(Offset(i64::try_from(self.high_watermark).unwrap()));
        }
        let high_watermark = self.high_watermark;
        let (ready, held) =
            std::mem::take(&mut self.held).into_iter().partition(|one| one.0 <= high_watermark);
        self.held = held;
        let ready: Vec<(usize, RequestId, Result<Response, ErrorCode>)> = ready;
        // All new ids first, because responses contain those of other members.
        for (_, request, response) in &ready {
            if let Ok(Response::JoinGroup(joined)) = response
                && !joined.member.is_empty()
            {
                let client = self.clients.get_mut(&self.requests[request]).unwrap();
                (client.member, client.generation) = (Some(joined.member.clone()), joined.generation);
            }
        }
        for (_, request, response) in ready {
            let name = self.requests.remove(&request).expect("a response for each request");
            self.show(&name, response);
        }
        self.send_state_changes();
    }

    fn send(&mut self, client: &str, request: Request) {
        let id = self.new_request(client);
        self.decide(|shard, context| shard.handle(id, request, context));
    }

    fn new_request(&mut self, client: &str) -> RequestId {
        let id = RequestId(
            u64::try_from(self.requests.len()).unwrap()
                + self.now.0
                + u64::try_from(self.lines.len()).unwrap(),
        );
        let id = (id.0..).map(RequestId).find(|id| !self.requests.contains_key(id)).unwrap();
        self.requests.insert(id, client.to_owned());
        id
    }

    fn pass(&mut self, duration: Duration) {
        let end = self.now.plus(duration);
        let mut at_once = 0;
        while let Some(deadline) = self.shard.next_deadline().filter(|deadline| *deadline <= end) {
            at_once = if deadline <= self.now { at_once + 1 } else { 0 };
            assert!(at_once < 1000, "a timeout repeats without end");
            self.advance(deadline.max(self.now));
            self.decide(GroupShard::expire);
        }
        self.advance(end);
    }

    fn advance(&mut self, now: Moment) {
        self.wall_ms += i64::try_from(now.since(self.now).as_millis()).unwrap();
        self.now = now;
    }

    /// Another node becomes the coordinator, with the records that are committed.
    fn fail_over(&mut self) {
        for request in std::mem::take(&mut self.requests).into_values() {
            self.lines.push(format!("{request}: NOT_COORDINATOR"));
        }
        self.held.clear();
        self.states.fail_over();
        self.log.truncate(self.high_watermark);
        self.shard = self.replayed();
        self.is_replicating = true;
        self.elect_another_leader();
        self.decide(GroupShard::become_leader);
    }

    fn elect_another_leader(&mut self) {
        let (id, name): (_, Arc<str>) = (TopicId(Uuid::from_bytes([255; 16])), CONSUMER_OFFSETS.into());
        let partitions =
            [Partition { leader_epoch: LeaderEpoch(1), ..Partition::default() }].into_iter().collect();
        self.image.names.insert(name.clone(), id);
        let topic = Topic { id, name, partitions, configs: Arc::default(), synced_since: None };
        self.image.topics.insert(id, Arc::new(topic));
    }

    fn replayed(&self) -> GroupShard {
        let mut shard = GroupShard::new(self.config.clone());
        for (offset, entry) in self.log.iter().enumerate() {
            entry.apply(offset, &mut shard);
        }
        shard.commit(Offset(i64::try_from(self.high_watermark).unwrap()));
        shard
    }

    /// The replicated state must be the same function of the log on every node, also after log compaction.
    fn check_replay(&self) {
        let mut compacted = GroupShard::new(self.config.clone());
        for (offset, entry) in log::compacted(&self.log) {
            entry.apply(offset, &mut compacted);
        }
        // Unknown and damaged records change nothing.
        for key in ["\x7f\x7f", "\0\x01\x7f"] {
            compacted.apply(Offset(0), &Record { key: bytes(key), value: Some(bytes("?")) }).unwrap_err();
        }
        assert_eq!(compacted.groups.logged, self.shard.groups.logged);
        assert!(compacted.offsets.groups().eq(self.shard.offsets.groups()));
        assert!(compacted.offsets.pending.partitions(GROUP).eq(self.shard.offsets.pending.partitions(GROUP)));
        let replayed = self.replayed();
        assert_eq!(replayed.groups.logged, self.shard.groups.logged);
        // A follower may have read the first records before the compaction.
        let kept = log::compacted(&self.log);
        let mut follower = GroupShard::new(self.config.clone());
        let entries = self.log.iter().enumerate();
        for (offset, entry) in
            entries.filter(|(offset, _)| *offset < self.log.len() / 2 || kept.contains_key(offset))
        {
            entry.apply(offset, &mut follower);
        }
        assert_eq!(follower.groups.logged, self.shard.groups.logged);
        assert!(replayed.offsets.groups().eq(self.shard.offsets.groups()));
    }

    fn name_of(&self, member: &MemberId) -> String {
        let found = self.clients.iter().find(|(_, client)| client.member.as_ref() == Some(member));
        found.map_or_else(
            || if member.is_empty() { "none".to_owned() } else { "an old id".to_owned() },
            |(name, _)| name.clone(),
        )
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

#[test]
fn groups_behave_as_in_the_scenarios() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/group/tests");
    let new = || Coordinator::new(GroupConfig::default());
    quorate_metadata::testing::script::check(directory, new, |coordinator, words| {
        coordinator.run(words);
        coordinator.check_replay();
        std::mem::take(&mut coordinator.lines)
    });
}
