//! The rules of delivery, by example.

use std::{ops::Range, time::Duration};

use quorate_protocol::{
    bodies::share_fetch_request::AcknowledgementBatch,
    errors::ErrorCode,
    share::{DeliveryState, RANGES_MAX, StateBatch, StateUpdate, StoredState},
};

use super::{AcknowledgeType::*, AcquireMode::*, *};
use crate::{ids::LeaderEpoch, runtime::Moment};

pub(super) const RULES: ShareRules = ShareRules {
    lock_duration: Duration::from_secs(30),
    delivery_count_limit: 5,
    record_locks_max: 2000,
    may_renew: true,
    has_dead_letters: false,
};

const INVALID_STATE: Result<(), ErrorCode> = Err(ErrorCode::INVALID_RECORD_STATE);
const NOTHING: [(Range<i64>, i16); 0] = [];

pub(super) fn ranges(offsets: Range<i64>, types: &[AcknowledgeType]) -> AcknowledgementBatch {
    AcknowledgementBatch::default()
        .with_first_offset(offsets.start)
        .with_last_offset(offsets.end - 1)
        .with_acknowledge_types(types.iter().map(|kind| *kind as i8).collect())
}

fn member(id: &str) -> Member {
    Member::new(id, "")
}

struct Partition {
    records: InFlightRecords,
    log: Vec<LogBatch>,
    rules: ShareRules,
    mode: AcquireMode,
    now: Moment,
}

impl Partition {
    /// A log of `count` batches with `size` records.
    fn new(count: i64, size: i64) -> Self {
        Self::loaded(count, size, &StoredState::new(1, 0, Vec::new(), None))
    }

    fn loaded(count: i64, size: i64, stored: &StoredState) -> Self {
        let log = (0..count).map(|at| LogBatch { offsets: at * size..(at + 1) * size, is_skipped: false });
        let records = InFlightRecords::load(stored, LeaderEpoch(2), &RULES);
        Self { records, log: log.collect(), rules: RULES, mode: BatchOptimized, now: Moment(1) }
    }

    fn fetch(&mut self, id: &str, records_max: i64) -> Vec<(Range<i64>, i16)> {
        let demand = Demand { mode: self.mode, records_max, batch_size: records_max };
        let Some(offsets) = self.records.next_offsets(demand, &self.rules) else { return Vec::new() };
        let batches = &self.log[self.log.partition_point(|batch| batch.offsets.end <= offsets.start)..];
        let acquired =
            self.records.acquire((&member(id), demand), (offsets.start, batches), &self.rules, self.now);
        acquired.into_iter().map(|range| (range.offsets, range.delivery_count)).collect()
    }

    fn begin(
        &mut self,
        id: &str,
        batches: &[AcknowledgementBatch],
    ) -> Result<Option<StateUpdate>, ErrorCode> {
        assert!(is_well_formed(batches, true));
        let begun = self.records.acknowledge(&member(id), batches, &self.rules, self.now);
        begun.map(|begun| begun.update).map_err(|error| error.code)
    }

    fn acknowledge(&mut self, id: &str, offsets: Range<i64>, kind: AcknowledgeType) -> Result<(), ErrorCode> {
        if let Some(update) = self.begin(id, &[ranges(offsets, &[kind])])? {
            self.records.finish_write(&update.batches, true);
        }
        Ok(())
    }

    fn wait(&mut self, seconds: u64) -> u64 {
        self.now = self.now.plus(Duration::from_secs(seconds));
        self.records.expire(&self.rules, self.now)
    }

    fn store(&mut self) -> StateUpdate {
        let update = self.records.begin_store().unwrap();
        self.records.finish_store(&update, true);
        update
    }
}

#[test]
fn three_members_get_each_record_once_and_the_last_write_leaves_no_lag() {
    let (mut partition, mut last) = (Partition::new(30, 10), None);
    for round in 0..5 {
        let acquired = ["a", "b", "c"].map(|id| (id, partition.fetch(id, 20)));
        for (at, (id, acquired)) in acquired.into_iter().enumerate().rev() {
            let first = round * 60 + at as i64 * 20;
            assert_eq!(acquired, [(first..first + 20, 1)]);
            let update = partition.begin(id, &[ranges(first..first + 20, &[Accept])]).unwrap().unwrap();
            partition.records.finish_write(&update.batches, true);
            last = Some((update.start_offset, update.delivery_complete_count));
        }
    }
    assert_eq!(last, Some((240, 60)));
    assert_eq!((partition.records.start, partition.records.ranges.len()), (300, 0));
    assert_eq!(partition.fetch("a", 20), NOTHING);
}

#[test]
fn an_expired_lock_passes_to_another_member() {
    let mut partition = Partition::new(1, 10);
    partition.fetch("a", 10);
    assert_eq!((partition.wait(29), partition.fetch("b", 10)), (0, vec![]));
    assert_eq!((partition.wait(1), partition.fetch("b", 10)), (10, vec![(0..10, 2)]));
    assert_eq!(partition.store().batches, [StateBatch::new(0, 9, DeliveryState::Available, 1)]);
    assert_eq!(partition.acknowledge("a", 0..10, Accept), INVALID_STATE);
    assert_eq!(partition.acknowledge("b", 0..10, Accept), Ok(()));
}

#[test]
fn a_record_that_crashes_every_consumer_is_archived_alone() {
    let (mut partition, mut with_poison, mut accepted) = (Partition::new(1, 500), Vec::new(), 0);
    while let [(offsets, count)] = &partition.fetch("a", 500)[..] {
        if offsets.contains(&123) {
            with_poison.push((offsets.end - offsets.start, *count));
            partition.records.release(&member("a"), &RULES);
        } else {
            accepted += offsets.end - offsets.start;
            partition.acknowledge("a", offsets.clone(), Accept).unwrap();
        }
    }
    assert_eq!(with_poison, [(500, 1), (500, 2), (500, 3), (250, 4), (1, 5)]);
    assert_eq!((accepted, partition.records.start), (499, 500));
}

#[test]
fn a_throttled_redelivery_has_no_other_records() {
    let available = |first, last, count| StateBatch::new(first, last, DeliveryState::Available, count);
    let stored = StoredState::new(1, 0, vec![available(0, 9, 1), available(10, 19, 3)], None);
    let mut partition = Partition::loaded(3, 10, &stored);
    let deliveries = [(); 4].map(|()| partition.fetch("a", 100));
    assert_eq!(deliveries, [[(0..10, 2)], [(10..15, 4)], [(15..20, 4)], [(20..30, 1)]]);
}

#[test]
fn a_renewal_holds_a_record_unless_it_is_disabled() {
    let mut partition = Partition::new(1, 2);
    partition.fetch("a", 2);
    let expired = [(); 12].map(|()| {
        assert_eq!(partition.begin("a", &[ranges(0..1, &[Renew])]), Ok(None));
        partition.wait(10)
    });
    assert_eq!(expired, [0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    partition.rules.may_renew = false;
    assert_eq!(partition.acknowledge("a", 0..1, Renew), INVALID_STATE);
    assert_eq!([partition.wait(19), partition.wait(1)], [0, 1]);
}

#[test]
fn only_the_record_limit_splits_a_batch() {
    assert_eq!(Partition::new(2, 100).fetch("a", 10), [(0..100, 1)]);
    assert_eq!(Partition::new(9, 4).fetch("a", 10), [(0..12, 1)]);
    let mut partition = Partition { mode: RecordLimit, ..Partition::new(2, 100) };
    assert_eq!([partition.fetch("a", 10), partition.fetch("b", 10)], [[(0..10, 1)], [(10..20, 1)]]);
    assert_eq!(partition.fetch("c", 85), [(20..100, 1), (100..105, 1)]);
}

#[test]
fn new_ranges_are_split_at_the_batch_after_the_batch_size() {
    let mut partition = Partition::new(10, 4);
    let demand = Demand { mode: BatchOptimized, records_max: 18, batch_size: 6 };
    let acquired = partition.records.acquire((&member("a"), demand), (0, &partition.log), &RULES, Moment(0));
    assert_eq!(acquired.into_iter().map(|range| range.offsets).collect::<Vec<_>>(), [0..8, 8..16, 16..20]);
}

#[test]
fn one_invalid_range_fails_all_of_its_partition() {
    let mut partition = Partition::new(3, 10);
    assert_eq!(partition.acknowledge("a", 0..1, Accept), INVALID_STATE);
    partition.fetch("a", 10);
    partition.fetch("b", 10);
    let invalid = [
        (10..11, ErrorCode::INVALID_RECORD_STATE),
        (4..6, ErrorCode::INVALID_RECORD_STATE),
        (5..21, ErrorCode::INVALID_REQUEST),
        (25..i64::MAX, ErrorCode::INVALID_REQUEST),
    ];
    for (offsets, error) in invalid {
        let batches = [ranges(0..2, &[Accept, Renew]), ranges(2..5, &[Reject]), ranges(offsets, &[Accept])];
        assert_eq!(partition.begin("a", &batches), Err(error));
        assert_eq!(partition.records.counts(), Counts { acquired: 20, ..Counts::default() });
    }
    let other_principal = Member::new("a", "User:other");
    let foreign =
        partition.records.acknowledge(&other_principal, &[ranges(0..10, &[Accept])], &RULES, Moment(0));
    assert_eq!(foreign.unwrap_err().message, Some("Member is not the owner of batch record"));
}

#[test]
fn ranges_must_ascend_and_have_known_types() {
    let raw = |first, last, types: &[i8]| {
        ranges(0..1, &[])
            .with_first_offset(first)
            .with_last_offset(last)
            .with_acknowledge_types(types.to_vec())
    };
    assert!(is_well_formed(&[raw(-1, i64::MAX, &[1])], false));
    assert!(is_well_formed(&[raw(0, 1, &[0, 4]), raw(1, 1, &[3])], true));
    let malformed = [
        vec![raw(1, 0, &[1])],
        vec![raw(i64::MIN, i64::MAX, &[1, 1])],
        vec![raw(0, 0, &[])],
        vec![raw(0, 2, &[1, 1])],
        vec![raw(0, 0, &[5])],
        vec![raw(0, 0, &[-1])],
        vec![raw(0, 0, &[4])],
        vec![raw(5, 9, &[1]), raw(8, 10, &[1])],
    ];
    for batches in malformed {
        assert!(!is_well_formed(&batches, false), "{batches:?}");
    }
}

#[test]
fn a_failed_write_returns_the_locks_with_their_deadlines() {
    let mut partition = Partition::new(1, 10);
    partition.fetch("a", 10);
    let update = partition.begin("a", &[ranges(0..10, &[Release])]).unwrap().unwrap();
    assert_eq!(partition.fetch("b", 10), NOTHING);
    assert_eq!(partition.acknowledge("a", 0..10, Accept), INVALID_STATE);
    partition.records.finish_write(&update.batches, false);
    let update = partition.begin("a", &[ranges(0..10, &[Accept])]).unwrap().unwrap();
    assert_eq!(partition.wait(40), 0);
    partition.records.finish_write(&update.batches, false);
    assert_eq!((partition.wait(0), partition.fetch("b", 10)), (10, vec![(0..10, 2)]));
}

#[test]
fn a_held_record_does_not_stop_the_partition_until_the_ranges_reach_their_limit() {
    let mut partition = Partition::new(1000, 100);
    partition.fetch("a", 1);
    partition.acknowledge("a", 1..100, Accept).unwrap();
    for first in (100..50_000).step_by(100) {
        assert_eq!(partition.fetch("b", 1), [(first..first + 100, 1)]);
        partition.acknowledge("b", first..first + 100, Accept).unwrap();
    }
    assert_eq!(partition.records.ranges.len(), 2);
    while let [(offsets, _)] = &partition.fetch("b", 1)[..] {
        let update = partition.begin("b", &[ranges(offsets.clone(), &[Reject, Accept].repeat(50))]);
        partition.records.finish_write(&update.unwrap().unwrap().batches, true);
    }
    assert_eq!(partition.records.ranges.len(), RANGES_MAX + 2);
    partition.acknowledge("a", 0..1, Accept).unwrap();
    assert_eq!(partition.fetch("b", 1), [(60_000..60_100, 1)]);
}

#[test]
fn the_lock_limit_counts_unfinished_records_and_admits_redeliveries() {
    let mut partition = Partition::new(1000, 100);
    assert_eq!(partition.fetch("a", 5000), [(0..2000, 1)]);
    assert_eq!(partition.fetch("b", 100), NOTHING);
    partition.acknowledge("a", 100..150, Release).unwrap();
    assert_eq!(partition.fetch("b", 100), [(100..150, 2)]);
    partition.begin("a", &[ranges(200..300, &[Accept])]).unwrap();
    assert_eq!(partition.fetch("b", 500), [(2000..2100, 1)]);
    assert_eq!(Partition::new(1, 1_000_000).fetch("a", 1), [(0..RANGES_MAX as i64, 1)]);
}

#[test]
fn the_start_offset_follows_retention_and_passes_compacted_records() {
    let mut partition = Partition::new(4, 10);
    partition.fetch("a", 40);
    partition.acknowledge("a", 20..30, Release).unwrap();
    partition.records.follow_log_start(15);
    assert_eq!(partition.store().start_offset, 15);
    partition.acknowledge("a", 0..20, Accept).unwrap();
    partition.acknowledge("a", 30..40, Accept).unwrap();
    partition.log.remove(2);
    assert_eq!(partition.fetch("b", 10), NOTHING);
    assert_eq!(partition.store().start_offset, 40);
}

#[test]
fn an_ignored_acknowledgement_waits_until_the_start_offset_is_stored() {
    let mut partition = Partition::new(1, 10);
    partition.rules.delivery_count_limit = 1;
    partition.fetch("a", 10);
    partition.wait(30);
    let late = [ranges(0..10, &[Accept])];
    assert_eq!(partition.begin("a", &late).unwrap().unwrap().start_offset, 10);
    partition.store();
    assert_eq!(partition.begin("a", &late), Ok(None));
}

#[test]
fn skipped_batches_are_archived_and_members_acknowledge_gaps() {
    let mut partition = Partition::new(0, 0);
    let log = [(0..5, false), (5..10, true), (10..11, false), (11..20, false)];
    partition.log = log.map(|(offsets, is_skipped)| LogBatch { offsets, is_skipped }).to_vec();
    assert_eq!(partition.fetch("a", 100), [(0..5, 1), (10..20, 1)]);
    assert_eq!(partition.store().batches, [StateBatch::new(5, 9, DeliveryState::Archived, 0)]);
    partition.acknowledge("a", 0..5, Accept).unwrap();
    partition.acknowledge("a", 10..11, Gap).unwrap();
    assert_eq!(partition.records.start, 11);
}

#[test]
fn a_dead_letter_is_due_once_stored_and_survives_retention() {
    let mut partition = Partition::new(1, 3);
    partition.rules = ShareRules { has_dead_letters: true, delivery_count_limit: 1, ..RULES };
    partition.fetch("a", 3);
    partition.acknowledge("a", 1..2, Reject).unwrap();
    partition.wait(30);
    let letter =
        |offset, is_rejected| ArchivingRange { offsets: offset..offset + 1, delivery_count: 1, is_rejected };
    assert_eq!(partition.records.dead_letters(10), [letter(1, true)]);
    partition.records.follow_log_start(100);
    assert_eq!(partition.store().start_offset, 0);
    let due = partition.records.dead_letters(10);
    assert_eq!(due, [letter(0, false), letter(1, true), letter(2, false)]);
    partition.records.archive(&due);
    assert_eq!(partition.store().start_offset, 100);
}

#[test]
fn records_that_wait_for_their_dead_letters_do_not_stop_the_later_ones() {
    let mut partition = Partition::new(30, 1000);
    partition.rules = ShareRules { has_dead_letters: true, ..RULES };
    for start in (0..30_000).step_by(1000) {
        assert_eq!(partition.fetch("a", 1000), [(start..start + 1000, 1)]);
        partition.acknowledge("a", start..start + 1000, Reject).unwrap();
    }
    assert_eq!(partition.records.counts().archiving, 30_000);
}

#[test]
fn a_new_leader_delivers_the_holes_and_voids_the_state_beyond_its_log() {
    let accepted = |first, last| StateBatch::new(first, last, DeliveryState::Acknowledged, 1);
    let mut stored = StoredState::new(1, 10, vec![accepted(20, 29), accepted(40, 59)], Some(LeaderEpoch(1)));
    assert_eq!(Partition::loaded(7, 10, &stored).fetch("a", 100), [(10..20, 1), (30..40, 1), (60..70, 1)]);
    assert!(!truncate(&mut stored, 60) && truncate(&mut stored, 50));
    assert_eq!(stored.batches, [accepted(20, 29), accepted(40, 49)]);
    assert!(truncate(&mut stored, 5));
    assert_eq!(Partition::loaded(2, 10, &stored).fetch("a", 100), [(5..20, 1)]);
}

#[test]
fn no_timer_is_needed_after_the_last_lock() {
    let mut partition = Partition::new(2, 10);
    assert_eq!(partition.fetch("a", 10), [(0..10, 1)]);
    let update = partition.begin("a", &[ranges(0..10, &[Accept])]).unwrap().unwrap();
    assert!(partition.records.next_deadline().is_some(), "the write may fail");
    partition.records.finish_write(&update.batches, true);
    assert_eq!(partition.records.next_deadline(), None);
    assert_eq!(partition.fetch("a", 10), [(10..20, 1)]);
    assert!(partition.records.next_deadline().is_some());
    assert_eq!(partition.wait(30), 10);
}
