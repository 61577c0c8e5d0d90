//! A shard with its log, driven as by the broker.

use std::{sync::Arc, time::Duration};

use quorate_consensus::{
    ids::{LeaderEpoch, Offset, PartitionId},
    runtime::{Moment, Rng},
};
use quorate_metadata::{
    Image,
    configs::keys::QUORATE_LOG_CLEANUP_PAUSED,
    testing::{TestMetadata, topic_id},
};
use quorate_protocol::{
    errors::ErrorCode,
    share::{
        DeliveryState::{self, Acknowledged, Available},
        SharePartitionId, StateBatch, StateSummary, StateUpdate, StoredState,
    },
};

use super::{
    ShareShard, ShareStateConfig,
    ranges_test::random_batches,
    request::{Operation, Request, Response},
    rules::STORED_RANGES_MAX,
    state::State,
};
use crate::{Context, Output, Record, RequestId, Shard};

const INTERVAL: Duration = Duration::from_secs(300);
const DONE: Result<Response, ErrorCode> = Ok(Response::Done);

struct Coordinator {
    shard: ShareShard,
    log: Vec<Record>,
    image: Image,
    now: Moment,
    rejects_appends: bool,
}

fn new_shard() -> ShareShard {
    ShareShard::new(ShareStateConfig { updates_per_snapshot: 5, cold_snapshot_interval: INTERVAL })
}

fn id(group: &str, topic: &str) -> SharePartitionId {
    SharePartitionId::new(group.into(), PartitionId { topic: topic_id(topic), index: 0 })
}

fn batch(first: i64, last: i64, state: DeliveryState, count: i16) -> StateBatch {
    StateBatch::new(first, last, state, count)
}

/// Has the state epoch 1.
fn update(leader_epoch: i32, (start, count): (i64, i32), batches: &[StateBatch]) -> StateUpdate {
    StateUpdate::new(1, LeaderEpoch(leader_epoch), start, count, batches.to_vec())
}

fn unchecked(update: StateUpdate) -> Operation {
    Operation::Write { update, requires_read: false }
}

impl Coordinator {
    /// The group `g` has a state in the topic `t`, with the state epoch 1 and the start offset 0.
    fn new() -> Self {
        let mut metadata = TestMetadata::with_brokers(1, &[]);
        metadata.create("t", &[&[1]], &[]);
        metadata.create("u", &[&[1]], &[]);
        let image = Image::clone(&metadata.image);
        let mut coordinator =
            Self { shard: new_shard(), log: Vec::new(), image, now: Moment(1), rejects_appends: false };
        coordinator.decide(ShareShard::become_leader);
        assert_eq!(coordinator.initialize(&id("g", "t"), 1, 0), DONE);
        coordinator
    }

    fn output(
        &mut self,
        decision: impl FnOnce(&mut ShareShard, &Context<'_>) -> Output<Response>,
    ) -> Output<Response> {
        decision(
            &mut self.shard,
            &Context { now: self.now, wall_ms: 1, image: &self.image, rng: &Rng::seeded(1) },
        )
    }

    fn append(&mut self, records: Vec<Record>) {
        for record in records.into_iter().filter(|_| !self.rejects_appends) {
            self.shard.apply(Offset(self.log.len() as i64), &record).unwrap();
            self.log.push(record);
        }
    }

    fn decide(&mut self, decision: impl FnOnce(&mut ShareShard, &Context<'_>) -> Output<Response>) {
        let output = self.output(decision);
        self.append(output.records);
        self.advance(Duration::ZERO);
    }

    fn advance(&mut self, time: Duration) {
        self.now = self.now.plus(time);
        while self.shard.next_deadline().is_some_and(|deadline| deadline <= self.now) {
            let output = self.output(ShareShard::expire);
            self.append(output.records);
        }
    }

    /// Decides all requests before it appends their records.
    fn call_together(&mut self, requests: Vec<Request>) -> Vec<Result<Response, ErrorCode>> {
        let (mut records, mut responses) = (Vec::new(), Vec::new());
        for request in requests {
            let mut output = self.output(|shard, context| shard.handle(RequestId(0), request, context));
            records.append(&mut output.records);
            responses.push(output.responses.remove(0).1);
        }
        self.append(records);
        self.advance(Duration::ZERO);
        responses
    }

    fn call(&mut self, id: &SharePartitionId, operation: Operation) -> Result<Response, ErrorCode> {
        self.call_together(vec![Request::Partition(id.clone(), operation)]).remove(0)
    }

    fn initialize(
        &mut self,
        id: &SharePartitionId,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<Response, ErrorCode> {
        self.call(id, Operation::Initialize { state_epoch, start_offset })
    }

    fn write(&mut self, update: StateUpdate) -> Result<Response, ErrorCode> {
        self.call(&id("g", "t"), unchecked(update))
    }

    fn read(&mut self, leader_epoch: i32) -> Result<StoredState, ErrorCode> {
        match self.call(&id("g", "t"), Operation::Read { leader_epoch: LeaderEpoch(leader_epoch) })? {
            Response::State(state) => Ok(state),
            other => panic!("{other:?}"),
        }
    }

    fn summary(&mut self) -> StateSummary {
        let Ok(Response::Summary(summary)) = self.call(&id("g", "t"), Operation::Summarize) else { panic!() };
        summary
    }

    fn pruning_offset(&mut self) -> usize {
        let Ok(Response::PruningOffset(offset)) =
            self.call_together(vec![Request::ReadPruningOffset]).remove(0)
        else {
            panic!()
        };
        offset.0 as usize
    }

    fn load(&self, from: usize) -> ShareShard {
        let mut shard = new_shard();
        (0..)
            .zip(&self.log)
            .skip(from)
            .for_each(|(offset, record)| shard.apply(Offset(offset), record).unwrap());
        shard
    }

    fn fail_over(&mut self) {
        let from = self.pruning_offset();
        self.shard = self.load(from);
        self.decide(ShareShard::become_leader);
    }
}

fn states(shard: &ShareShard) -> Vec<(SharePartitionId, State)> {
    shard.table.scan(None).map(|(id, entry)| (id.clone(), entry.state.clone())).collect()
}

#[test]
fn a_read_fences_the_previous_leader_also_after_a_failover() {
    let mut coordinator = Coordinator::new();
    assert_eq!(coordinator.read(3), Ok(StoredState::new(1, 0, vec![], None)));
    let accepted = [batch(10, 19, Acknowledged, 1)];
    assert_eq!(coordinator.write(update(3, (0, 10), &accepted)), DONE);
    for _ in 0..2 {
        assert_eq!(coordinator.read(4), Ok(StoredState::new(1, 0, accepted.into(), Some(LeaderEpoch(3)))));
        assert_eq!(
            coordinator.write(update(3, (0, 20), &[batch(0, 9, Acknowledged, 1)])),
            Err(ErrorCode::FENCED_LEADER_EPOCH)
        );
        assert_eq!(coordinator.read(3), Err(ErrorCode::FENCED_LEADER_EPOCH));
        assert_eq!(coordinator.log.len(), 4);
        coordinator.fail_over();
    }
}

#[test]
fn a_repeated_or_overtaken_write_lowers_nothing() {
    let mut coordinator = Coordinator::new();
    let first = update(0, (0, 5), &[batch(0, 4, Acknowledged, 1), batch(5, 6, Available, 1)]);
    let second = update(0, (5, 1), &[batch(5, 5, Available, 2), batch(6, 6, Acknowledged, 2)]);
    for update in [&first, &second, &first, &update(0, (5, 0), &[])] {
        assert_eq!(coordinator.write(update.clone()), DONE);
        coordinator.fail_over();
    }
    assert_eq!(coordinator.read(0).unwrap().batches, second.batches);
    assert_eq!(coordinator.summary(), StateSummary::new(1, LeaderEpoch(0), 5, 1, Some(LeaderEpoch(0))));
}

#[test]
fn the_summary_counts_a_write_that_its_leader_took_for_failed() {
    let mut coordinator = Coordinator::new();
    let timed_out = update(0, (5, 2), &[batch(5, 6, Acknowledged, 1)]);
    let next = update(0, (5, 1), &[batch(7, 7, DeliveryState::Archived, 1), batch(8, 9, Available, 1)]);
    assert_eq!((coordinator.write(timed_out), coordinator.write(next)), (DONE, DONE));
    for _ in 0..2 {
        assert_eq!(coordinator.summary(), StateSummary::new(1, LeaderEpoch(0), 5, 3, Some(LeaderEpoch(0))));
        coordinator.fail_over();
    }
}

#[test]
fn the_summary_counts_no_record_that_is_delivered_again() {
    let mut coordinator = Coordinator::new();
    let mut count_after = |count, written| {
        assert_eq!(coordinator.write(update(0, (0, count), &[written])), DONE);
        coordinator.fail_over();
        coordinator.summary().delivery_complete_count
    };
    // The leader has also counted a concurrent write, which never arrives.
    assert_eq!(count_after(7, batch(5, 6, Acknowledged, 1)), 2);
    assert_eq!(count_after(2, batch(5, 5, Available, 2)), 1);
}

#[test]
fn the_summary_counts_a_record_that_is_accepted_after_a_stored_rejection() {
    let mut coordinator = Coordinator::new();
    for (count, state) in [(0, DeliveryState::Archiving), (1, Acknowledged)] {
        assert_eq!(coordinator.write(update(0, (0, count), &[batch(0, 0, state, 1)])), DONE);
        assert_eq!(coordinator.summary().delivery_complete_count, count);
    }
}

#[test]
fn a_reset_fences_the_old_state_and_a_late_initialization_changes_nothing() {
    let (mut coordinator, id) = (Coordinator::new(), id("g", "t"));
    coordinator.read(2).unwrap();
    let old = update(2, (7, 1), &[batch(8, 8, Acknowledged, 1)]);
    assert_eq!((coordinator.write(old.clone()), coordinator.initialize(&id, 1, 0)), (DONE, DONE));
    assert_eq!(coordinator.summary().start_offset, 7);

    assert_eq!(coordinator.initialize(&id, 2, 3), DONE);
    assert_eq!(coordinator.write(old), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(coordinator.initialize(&id, 1, 0), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(coordinator.summary(), StateSummary::new(2, LeaderEpoch(0), 3, 0, None));
    assert_eq!(coordinator.read(1), Err(ErrorCode::FENCED_LEADER_EPOCH));
    assert_eq!(coordinator.read(2), Ok(StoredState::new(2, 3, vec![], None)));
}

fn initialization(state_epoch: i32, start_offset: i64) -> Operation {
    Operation::Initialize { state_epoch, start_offset }
}

impl Coordinator {
    /// Returns the second request of a change, after the first has read the log end.
    fn prepare(&mut self, id: &SharePartitionId, change: Operation) -> Operation {
        let first = Operation::IfUnchanged { log_end: Offset(-1), change: change.clone().into() };
        let Ok(Response::LogEnd(log_end)) = self.call(id, first) else { panic!("{change:?} was made") };
        Operation::IfUnchanged { log_end, change: change.into() }
    }

    fn change(&mut self, id: &SharePartitionId, change: Operation) {
        let request = self.prepare(id, change);
        assert_eq!(self.call(id, request), DONE);
    }

    fn refuses(&mut self, id: &SharePartitionId, request: Operation) -> bool {
        let end = Offset(self.log.len() as i64);
        self.call(id, request) == Ok(Response::LogEnd(end)) && self.shard.table.end() == end
    }
}

#[test]
fn a_late_change_of_a_deleted_group_leaves_the_next_state_alone() {
    for change in [initialization(13, 50), Operation::Delete] {
        let (mut coordinator, id) = (Coordinator::new(), id("g", "t"));
        let late = coordinator.prepare(&id, change);
        coordinator.change(&id, Operation::Delete);
        coordinator.change(&id, initialization(1, 0));
        assert_eq!(coordinator.write(update(0, (7, 0), &[])), DONE);
        assert!(coordinator.refuses(&id, late));
        assert_eq!(coordinator.summary().start_offset, 7);
    }
}

#[test]
fn a_late_initialization_creates_no_state_after_a_deletion() {
    for id in [id("g", "t"), id("without a state", "t")] {
        let mut coordinator = Coordinator::new();
        let late = coordinator.prepare(&id, initialization(2, 50));
        let log_end = coordinator.shard.table.end();
        let deletion = Operation::IfUnchanged { log_end, change: Operation::Delete.into() };
        assert_eq!(coordinator.call(&id, deletion), DONE);
        assert!(coordinator.refuses(&id, late), "{id:?}");
    }
}

#[test]
fn a_change_succeeds_after_writes_and_other_initializations_and_may_be_repeated() {
    let (mut coordinator, ids) = (Coordinator::new(), [id("g", "t"), id("g", "u"), id("h", "u")]);
    let requests = ids.each_ref().map(|id| coordinator.prepare(id, initialization(2, 5)));
    assert_eq!(coordinator.write(update(0, (7, 0), &[])), DONE);
    for (id, request) in ids.iter().zip(requests) {
        assert_eq!((coordinator.call(id, request.clone()), coordinator.call(id, request)), (DONE, DONE));
        assert_eq!(coordinator.shard.table.get(id).unwrap().state.progress.start_offset, 5);
    }
}

#[test]
fn a_change_names_only_a_log_end_that_is_committed() {
    let (mut coordinator, id) = (Coordinator::new(), id("g", "t"));
    let deletion = |log_end| Operation::IfUnchanged { log_end, change: Operation::Delete.into() };
    let first = Request::Partition(id.clone(), deletion(Offset(-1)));
    let output = coordinator.output(|shard, context| shard.handle(RequestId(0), first, context));
    assert_eq!((output.depends_on, output.responses.len()), (None, 1));
    // An unclean election has shortened the log.
    assert!(coordinator.refuses(&id, deletion(Offset(2))));
}

#[test]
fn the_copy_of_a_deleted_state_is_fenced_although_the_new_one_has_its_epoch() {
    let (mut coordinator, id) = (Coordinator::new(), id("g", "t"));
    let write = Operation::Write { update: update(2, (50, 0), &[]), requires_read: true };
    coordinator.read(2).unwrap();
    assert_eq!(coordinator.call(&id, write.clone()), DONE);
    assert_eq!((coordinator.call(&id, Operation::Delete), coordinator.initialize(&id, 1, 0)), (DONE, DONE));
    assert_eq!(coordinator.call(&id, write), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(coordinator.summary().start_offset, 0);
}

#[test]
fn only_the_first_write_of_a_leader_epoch_lowers_the_start_offset() {
    let mut coordinator = Coordinator::new();
    assert_eq!(coordinator.write(update(1, (100, 1), &[batch(105, 105, Acknowledged, 1)])), DONE);
    coordinator.read(2).unwrap();
    let mut lowering = update(2, (40, 0), &[]);
    lowering.replaces = true;
    assert!(!ShareShard::is_independent(&Request::Partition(id("g", "t"), unchecked(lowering.clone()))));
    assert_eq!(coordinator.write(lowering.clone()), DONE);
    assert_eq!(coordinator.read(2), Ok(StoredState::new(1, 40, vec![], Some(LeaderEpoch(2)))));

    let later = update(2, (45, 1), &[batch(50, 50, Acknowledged, 1)]);
    assert_eq!(coordinator.write(later.clone()), DONE);
    coordinator.fail_over();
    assert_eq!(coordinator.write(lowering), DONE);
    assert_eq!(coordinator.read(2), Ok(StoredState::new(1, 45, later.batches, Some(LeaderEpoch(2)))));
}

#[test]
fn an_invalid_request_appends_nothing() {
    let mut coordinator = Coordinator::new();
    let (invalid, unknown) = (Err(ErrorCode::INVALID_REQUEST), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    for batches in [batch(5, 4, Available, 1), batch(-1, 4, Available, 1), batch(0, i64::MAX, Available, 1)] {
        assert_eq!(coordinator.write(update(0, (0, 0), &[batches])), invalid);
    }
    assert_eq!(coordinator.write(update(-1, (0, 0), &[])), invalid);
    assert_eq!(coordinator.initialize(&id("g", "u"), -1, 0), invalid);
    assert_eq!(coordinator.initialize(&id("", "u"), 0, 0), invalid);
    assert_eq!(coordinator.call(&id("g", "u"), unchecked(update(0, (0, 0), &[]))), invalid);
    assert_eq!(coordinator.call(&id("g", "u"), Operation::Read { leader_epoch: LeaderEpoch(0) }), invalid);
    assert_eq!(coordinator.call(&id("g", "u"), Operation::Delete), DONE);
    assert_eq!(coordinator.initialize(&id("g", "missing"), 0, 0), unknown);
    assert_eq!(coordinator.call(&id("g", "missing"), Operation::Summarize), unknown);
    assert_eq!(coordinator.log.len(), 1);
}

#[test]
fn a_share_partition_at_the_limit_of_ranges_accepts_only_writes_that_add_none() {
    let mut coordinator = Coordinator::new();
    let single = |number: usize| batch(2 * number as i64, 2 * number as i64, Available, 1);
    assert_eq!(
        coordinator.write(update(0, (0, 0), &(0..STORED_RANGES_MAX).map(single).collect::<Vec<_>>())),
        DONE
    );
    let further = [single(STORED_RANGES_MAX)];
    assert_eq!(coordinator.write(update(0, (0, 0), &further)), Err(ErrorCode::POLICY_VIOLATION));
    assert_eq!(coordinator.write(update(0, (0, 1), &[batch(0, 0, Acknowledged, 2)])), DONE);
    assert_eq!(coordinator.write(update(0, (1, 0), &further)), DONE);
}

#[test]
fn idle_share_partitions_get_a_snapshot_only_while_that_frees_records() {
    let mut coordinator = Coordinator::new();
    (0..3000).for_each(|group| assert_eq!(coordinator.initialize(&id(&group.to_string(), "u"), 0, -1), DONE));
    (0..4).for_each(|_| coordinator.advance(INTERVAL));
    assert_eq!((coordinator.pruning_offset(), coordinator.log.len()), (0, 3001));
    assert_eq!(coordinator.write(update(0, (1, 0), &[])), DONE);
    (0..4).for_each(|_| coordinator.advance(INTERVAL));
    assert_eq!((coordinator.pruning_offset(), coordinator.log.len()), (3002, 6003));
}

#[test]
fn the_states_of_a_deleted_topic_are_removed_after_a_pause_and_a_failed_append() {
    let mut coordinator = Coordinator::new();
    assert_eq!(coordinator.initialize(&id("g", "u"), 1, 0), DONE);
    coordinator.image.topics.remove(&topic_id("t"));
    // The image may not be on the disk yet.
    coordinator.advance(INTERVAL);
    let configs = coordinator.image.cluster_configs.clone();
    Arc::make_mut(&mut coordinator.image.cluster_configs)
        .insert(QUORATE_LOG_CLEANUP_PAUSED.name.into(), "true".into());
    coordinator.decide(ShareShard::remove_deleted_topics);
    (coordinator.image.cluster_configs, coordinator.rejects_appends) = (configs, true);
    coordinator.decide(ShareShard::remove_deleted_topics);
    assert_eq!(coordinator.shard.table.len(), 2);

    coordinator.rejects_appends = false;
    coordinator.advance(INTERVAL);
    assert_eq!((coordinator.shard.table.len(), coordinator.pruning_offset()), (1, 1));
    assert_eq!(coordinator.call(&id("g", "u"), Operation::Delete), DONE);
    assert_eq!(coordinator.pruning_offset(), coordinator.log.len());
}

#[test]
fn writes_may_share_a_batch_and_every_log_from_below_the_pruning_offset_gives_the_state() {
    for seed in 0..40 {
        let rng = Rng::seeded(seed);
        let (mut together, mut alone) = (Coordinator::new(), Coordinator::new());
        for step in 0..60 {
            let id = id(["g", "h"][rng.below(2) as usize], "t");
            let write = |_| {
                let mut update =
                    update(step, (rng.below(20) as i64, rng.below(9) as i32), &random_batches(&rng));
                update.state_epoch = step;
                unchecked(update)
            };
            let operations = match rng.below(12) {
                0 => vec![Operation::Delete],
                1 | 2 => vec![Operation::Initialize { state_epoch: step, start_offset: -1 }],
                3 => vec![Operation::Read { leader_epoch: LeaderEpoch(step) }],
                _ => (0..=rng.below(7)).map(write).collect(),
            };
            let requests =
                operations.iter().map(|operation| Request::Partition(id.clone(), operation.clone()));
            let responses: Vec<_> =
                operations.iter().map(|operation| alone.call(&id, operation.clone())).collect();
            assert_eq!(together.call_together(requests.collect()), responses, "seed {seed}");
            let visible =
                |shard| states(shard).into_iter().map(|(id, state)| (id, state.stored(), state.summary()));
            assert!(visible(&together.shard).eq(visible(&alone.shard)), "seed {seed}");
            assert!(together.shard.table.scan(None).all(|(_, entry)| entry.updates < 5), "seed {seed}");

            together.advance(INTERVAL / 10);
            let pruned = together.pruning_offset();
            for from in [pruned, rng.below(pruned as u64 + 1) as usize] {
                assert_eq!(states(&together.load(from)), states(&together.shard), "seed {seed}, from {from}");
            }
        }
    }
}
