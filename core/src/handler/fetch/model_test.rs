//! Fetch sessions against plain fetches: whatever clients and leaders do between two requests, a session brings what a
//! fetch without one would bring from the same positions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_protocol::{
    batch::Batches,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::{FetchResponse, FetchedPartition},
    internal::ConnectionPurpose,
};

use crate::{
    handler::testing::{Bench, Peer, apply_state, batch},
    ids::{LeaderEpoch, NodeId, Offset},
    metadata::image::DurabilityLevel,
    partition::replica::Acks,
    runtime::Rng,
};

const VERSION: i16 = 18;
const PARTITIONS: i32 = 5;
const SEEDS: u64 = 5;
const STEPS: usize = 400;

type Positions = BTreeMap<i32, FetchPartition>;

/// The client's side of a session (KIP-227): names only what differs from what the session has.
#[derive(Default)]
struct ClientSession {
    id: i32,
    epoch: i32,
    named: Positions,
}

impl ClientSession {
    /// The request for `wanted`. Partitions of `again` are named even if their position is the same.
    fn request(&mut self, wanted: &Positions, again: &BTreeSet<i32>) -> FetchRequest {
        let is_new = |(index, partition): &(&i32, &FetchPartition)| {
            again.contains(index) || self.named.get(index) != Some(partition)
        };
        let partitions = wanted.iter().filter(is_new).map(|(_, partition)| partition.clone()).collect();
        let gone = self.named.iter().filter(|(index, _)| !wanted.contains_key(index));
        let forgotten = gone.map(|(index, partition)| (partition.topic.clone(), *index)).collect();
        self.named = wanted.clone();
        self.epoch += 1;
        let (session_id, session_epoch) = (self.id, self.epoch - 1);
        FetchRequest { session_id, session_epoch, partitions, forgotten, ..FetchRequest::default() }
    }

    /// Opens another session next time.
    fn restart(&mut self) {
        (self.epoch, self.named) = (0, Positions::new());
    }
}

/// Leaders of some partitions, and what happens to them.
struct Scenario {
    bench: Bench,
    rng: Rng,
    epochs: Vec<i32>,
}

impl Scenario {
    fn new(seed: u64, replicas: &[i32]) -> Self {
        let bench = Bench::with_partitions(DurabilityLevel::Replicated, replicas, PARTITIONS);
        Self { bench, rng: Rng::seeded(seed), epochs: vec![3; PARTITIONS as usize] }
    }

    fn below(&self, bound: i64) -> i64 {
        i64::try_from(self.rng.below(u64::try_from(bound).unwrap())).unwrap()
    }

    fn one_in(&self, bound: i64) -> bool {
        self.below(bound) == 0
    }

    fn any(&self) -> i32 {
        i32::try_from(self.below(PARTITIONS.into())).unwrap()
    }

    fn limit(&self) -> i32 {
        [1, 150, 600, 1 << 20][usize::try_from(self.below(4)).unwrap()]
    }

    fn position(&self, index: i32) -> FetchPartition {
        let topic = self.bench.named(true);
        let epoch = LeaderEpoch(self.epochs[usize::try_from(index).unwrap()]);
        FetchPartition { leader_epoch: epoch, ..FetchPartition::new(topic, index, Offset(0), self.limit()) }
    }

    /// Records come, a leader stays while its epoch moves, or the oldest records are deleted.
    fn change(&mut self) {
        let index = usize::try_from(self.any()).unwrap();
        let replica = &self.bench.replicas[index];
        match self.below(30) {
            0 => self.epochs[index] += 1,
            1 => {
                let (start, end) = (replica.progress().log_start.0, replica.progress().high_watermark.0);
                let point = Offset(start + self.below(end - start + 1));
                replica.with_log(|log, _| log.delete_before(point).unwrap());
            }
            2..12 => {
                let records = batch(i32::try_from(self.below(20)).unwrap() + 1);
                replica.append_as_leader(&records, Acks::Leader).unwrap();
            }
            _ => return,
        }
        let mut state = self.bench.state.clone();
        state.leader_epoch = LeaderEpoch(self.epochs[index]);
        apply_state(replica, &state);
    }
}

/// Checks the limits: only the first partition with records may exceed them, with one batch.
fn check_limits(response: &FetchResponse, request: &FetchRequest, wanted: &Positions) {
    let mut total = 0;
    for fetched in response.partitions.iter().filter(|fetched| !fetched.records.is_empty()) {
        let bytes = fetched.records.to_bytes().unwrap();
        let first = Batches::of(&bytes).next().unwrap().expect("the first batch is complete").bytes().len();
        let own = usize::try_from(wanted[&fetched.index].max_bytes).unwrap();
        let left = usize::try_from(request.max_bytes).unwrap().saturating_sub(total);
        let limit = if total == 0 { own.min(left).max(first) } else { own.min(left) };
        assert!(bytes.len() <= limit, "{} bytes of partition {}, not {limit}", bytes.len(), fetched.index);
        total += bytes.len();
    }
}

/// A consumer that seeks, pauses and loses connections.
struct Consumer {
    scenario: Scenario,
    peer: Peer,
    session: ClientSession,
    /// Positions of all partitions; paused ones are not fetched.
    positions: Positions,
    paused: BTreeSet<i32>,
    /// High watermarks and log starts, as the responses had them.
    offsets: BTreeMap<i32, (Offset, Offset)>,
    /// Responses in a row without records of a partition that has some.
    passed_over: BTreeMap<i32, i32>,
}

impl Consumer {
    fn new(seed: u64) -> Self {
        let scenario = Scenario::new(seed, &[1]);
        let peer = Peer::connect(&scenario.bench.handlers, "PLAINTEXT");
        let positions = (0..PARTITIONS).map(|index| (index, scenario.position(index))).collect();
        Self {
            scenario,
            peer,
            session: ClientSession::default(),
            positions,
            paused: BTreeSet::new(),
            offsets: BTreeMap::new(),
            passed_over: BTreeMap::new(),
        }
    }

    fn act(&mut self) {
        let index = self.scenario.any();
        match self.scenario.below(12) {
            0 => {
                let progress = self.scenario.bench.replicas[usize::try_from(index).unwrap()].progress();
                let offset = Offset(self.scenario.below(progress.high_watermark.0 + 1));
                self.positions.insert(index, FetchPartition { offset, ..self.scenario.position(index) });
            }
            1 if !self.paused.remove(&index) => {
                self.paused.insert(index);
            }
            2 if self.scenario.one_in(5) => self.session.restart(),
            _ => self.scenario.change(),
        }
    }

    async fn step(&mut self) {
        for _ in 0..self.scenario.below(4) {
            self.act();
        }
        let mut wanted = self.positions.clone();
        wanted.retain(|index, _| !self.paused.contains(index));
        if wanted.is_empty() {
            return;
        }
        let before = self.session.named.clone();
        let limited = self.session.request(&wanted, &BTreeSet::new());
        let request = FetchRequest { max_bytes: self.scenario.limit(), ..limited };
        let response = self.peer.fetch(&request, VERSION).await;
        assert_eq!(response.error, ErrorCode::NONE);
        self.session.id = response.session_id;
        let unlimited =
            |partition: &FetchPartition| FetchPartition { max_bytes: 1 << 20, ..partition.clone() };
        let plain =
            FetchRequest { partitions: wanted.values().map(unlimited).collect(), ..Default::default() };
        let plain = self.peer.fetch(&plain, VERSION).await;
        check_limits(&response, &request, &wanted);
        self.compare(&response, &plain, &before);
        self.take(&response);
    }

    fn compare(&mut self, response: &FetchResponse, plain: &FetchResponse, before: &Positions) {
        let has_records =
            |response: &FetchResponse| response.partitions.iter().any(|p| !p.records.is_empty());
        assert_eq!(has_records(response), has_records(plain));
        for expected in &plain.partitions {
            let index = expected.index;
            let fetched = response.partitions.iter().find(|fetched| fetched.index == index);
            let error = fetched.map_or(ErrorCode::NONE, |fetched| fetched.error);
            assert_eq!(error, expected.error, "partition {index}");
            let bytes = |one: &FetchedPartition| one.records.to_bytes().unwrap();
            let (all, records) = (bytes(expected), fetched.map(bytes).unwrap_or_default());
            assert!(all.starts_with(&records), "partition {index}");
            if all.is_empty() || !records.is_empty() || !before.contains_key(&index) {
                self.passed_over.remove(&index);
            } else {
                let count = self.passed_over.entry(index).or_default();
                *count += 1;
                assert!(*count < PARTITIONS, "partition {index} starves");
            }
            let offsets = |one: &FetchedPartition| (one.high_watermark, one.log_start);
            if let Some(fetched) = fetched {
                let known = self.offsets.insert(index, offsets(fetched));
                let is_new = !before.contains_key(&index) || known != Some(offsets(fetched));
                assert!(is_new || !error.is_none() || !records.is_empty(), "partition {index} has no news");
            }
            assert_eq!(self.offsets.get(&index), Some(&offsets(expected)), "partition {index}");
        }
    }

    /// Moves behind the records that came, unless the application seeks back to where it was.
    fn take(&mut self, response: &FetchResponse) {
        for fetched in &response.partitions {
            let epoch = self.scenario.position(fetched.index).leader_epoch;
            let position = self.positions.get_mut(&fetched.index).unwrap();
            match fetched.error {
                ErrorCode::NONE if self.scenario.one_in(4) => {}
                ErrorCode::NONE => {
                    let bytes = fetched.records.to_bytes().unwrap();
                    for batch in Batches::of(&bytes).map_while(Result::ok) {
                        position.offset = batch.header().next_offset();
                    }
                }
                ErrorCode::FENCED_LEADER_EPOCH => position.leader_epoch = epoch,
                ErrorCode::OFFSET_OUT_OF_RANGE => {
                    let replica = &self.scenario.bench.replicas[usize::try_from(fetched.index).unwrap()];
                    position.offset = replica.progress().log_start;
                }
                error => panic!("{error}"),
            }
        }
    }
}

#[tokio::test]
async fn a_consumers_session_returns_the_same_as_a_sessionless_fetch() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut consumer = Consumer::new(seed);
        for _ in 0..STEPS {
            consumer.step().await;
        }
    }
}

/// A follower with up to two requests in flight, which drops some responses.
struct Follower {
    scenario: Scenario,
    peer: Peer,
    session: ClientSession,
    positions: Positions,
    /// Partitions whose records were dropped.
    again: BTreeSet<i32>,
    /// The positions in the session when a request was sent.
    in_progress: VecDeque<Positions>,
}

impl Follower {
    async fn new(seed: u64) -> Self {
        let scenario = Scenario::new(seed, &[1, 2]);
        let mut peer = Peer::connect(&scenario.bench.handlers, "INTERNAL");
        assert_eq!(peer.hello(2, ConnectionPurpose::Replication).await, ErrorCode::NONE);
        let position = |index| FetchPartition {
            high_watermark: Some(Offset(0)),
            log_start: Offset(0),
            ..scenario.position(index)
        };
        let positions = (0..PARTITIONS).map(|index| (index, position(index))).collect();
        let (session, again, in_progress) = Default::default();
        Self { scenario, peer, session, positions, again, in_progress }
    }

    fn is_behind(&self) -> bool {
        let end =
            |index: i32| self.scenario.bench.replicas[usize::try_from(index).unwrap()].progress().log_end;
        self.positions.iter().any(|(index, position)| position.offset < end(*index))
    }

    async fn send(&mut self) {
        let request = self.session.request(&self.positions, &std::mem::take(&mut self.again));
        let in_flight = Some(i32::try_from(self.in_progress.len()).unwrap());
        let (replica, max_bytes) = (NodeId(2), self.scenario.limit());
        self.peer.send_fetch(&FetchRequest { replica, max_bytes, in_flight, ..request }, VERSION).await;
        self.in_progress.push_back(self.session.named.clone());
    }

    /// Takes the next response in; returns whether it had records.
    async fn receive(&mut self, drops: bool) -> bool {
        let response = self.peer.fetched(VERSION).await;
        assert_eq!(response.error, ErrorCode::NONE);
        self.session.id = response.session_id;
        let requested = self.in_progress.pop_front().unwrap();
        for fetched in &response.partitions {
            let leader_epoch = self.scenario.position(fetched.index).leader_epoch;
            let position = self.positions.get_mut(&fetched.index).unwrap();
            if fetched.error == ErrorCode::FENCED_LEADER_EPOCH {
                position.leader_epoch = leader_epoch;
                continue;
            }
            assert_eq!(fetched.error, ErrorCode::NONE);
            let requested = &requested[&fetched.index];
            if !fetched.records.is_empty() {
                assert_eq!(requested.offset, position.offset, "the same records were sent twice");
            }
            let is_overtaken =
                (requested.offset, requested.leader_epoch) != (position.offset, position.leader_epoch);
            if is_overtaken || (drops && self.scenario.one_in(4)) {
                self.again.insert(fetched.index);
                continue;
            }
            let bytes = fetched.records.to_bytes().unwrap();
            for batch in Batches::of(&bytes).map_while(Result::ok) {
                assert_eq!(batch.header().base_offset, position.offset);
                position.offset = batch.header().next_offset();
            }
            position.log_start = fetched.log_start;
            let known = position.high_watermark.max(Some(fetched.high_watermark.min(position.offset)));
            // The high watermark comes from the leader and is no reason to name a partition.
            if let Some(named) = self.session.named.get_mut(&fetched.index) {
                named.high_watermark = known;
            }
            position.high_watermark = known;
        }
        response.partitions.iter().any(|fetched| !fetched.records.is_empty())
    }

    async fn step(&mut self) {
        self.scenario.change();
        let index = self.scenario.any();
        // The metadata may bring a new epoch before the leader does.
        if self.scenario.one_in(10) {
            let leader_epoch = self.scenario.position(index).leader_epoch;
            self.positions.get_mut(&index).unwrap().leader_epoch = leader_epoch;
        }
        let depth_max = if self.session.id == 0 { 1 } else { 2 };
        if self.in_progress.len() < depth_max && self.scenario.one_in(2) {
            self.send().await;
        } else if !self.in_progress.is_empty() {
            self.receive(true).await;
        }
    }

    /// With one request at a time, each response brings the follower forward until it has everything.
    async fn catch_up(&mut self) {
        while !self.in_progress.is_empty() {
            self.receive(false).await;
        }
        for index in 0..PARTITIONS {
            let leader_epoch = self.scenario.position(index).leader_epoch;
            self.positions.get_mut(&index).unwrap().leader_epoch = leader_epoch;
        }
        while self.is_behind() {
            self.send().await;
            assert!(self.receive(false).await, "records are there and none are sent");
        }
        for _ in 0..3 {
            self.send().await;
            self.receive(false).await;
        }
        for (replica, position) in self.scenario.bench.replicas.iter().zip(self.positions.values()) {
            assert_eq!(replica.progress().high_watermark, position.offset);
            assert_eq!(position.high_watermark, Some(position.offset), "the follower was not sent it");
            assert_eq!(replica.progress().log_start, position.log_start);
        }
    }
}

#[tokio::test]
async fn a_follower_gets_every_record_although_it_drops_responses() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut follower = Follower::new(seed).await;
        for _ in 0..10 {
            for _ in 0..STEPS / 10 {
                follower.step().await;
            }
            follower.catch_up().await;
        }
    }
}
