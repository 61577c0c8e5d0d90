//! Compares the map of ranges with an array of records, under random requests of several members, failed writes, retention,
//! compaction and leader changes.

use std::{ops::Range, time::Duration};

use quorate_protocol::share::{DeliveryState, StateBatch, StateUpdate, StoredState};

use super::{
    ranges::Phase,
    share_test::{RULES, ranges},
    *,
};
use crate::{
    ids::LeaderEpoch,
    runtime::{Moment, Rng},
};

const OFFSETS: usize = 150;
const MEMBERS: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cell {
    Available,
    Acquired(u64, Moment),
    Writing(u64, Moment, DeliveryState),
    Archiving,
    Complete,
}

struct Model {
    rng: Rng,
    records: InFlightRecords,
    rules: ShareRules,
    now: Moment,
    log: Vec<LogBatch>,
    log_start: usize,
    /// The state and the delivery count of each offset.
    cells: Vec<(Cell, i16)>,
    is_delivered: Vec<bool>,
    /// A write with an ACCEPT or REJECT was confirmed.
    is_confirmed: Vec<bool>,
    writes: Vec<StateUpdate>,
    /// The coordinator's start offset, and its delivery count and state of each offset.
    stored: (i64, Vec<(i16, DeliveryState)>),
}

fn member(number: u64) -> Member {
    Member::new(&number.to_string(), "")
}

fn indexes(offsets: &Range<i64>) -> Range<usize> {
    offsets.start as usize..offsets.end as usize
}

fn cell_of(state: DeliveryState) -> Cell {
    match state {
        DeliveryState::Available => Cell::Available,
        DeliveryState::Archiving => Cell::Archiving,
        _ => Cell::Complete,
    }
}

impl Model {
    fn new(seed: u64) -> Self {
        let (rng, mut log, mut base) = (Rng::seeded(seed), Vec::new(), 0);
        while base < OFFSETS as i64 {
            let end = (base + 1 + rng.below(8) as i64).min(OFFSETS as i64);
            log.push(LogBatch { offsets: base..end, is_skipped: rng.below(8) == 0 });
            base = end;
        }
        let (delivery_count_limit, record_locks_max) = (2 + rng.below(5) as i16, 5 + rng.below(40) as i64);
        let rules = ShareRules {
            delivery_count_limit,
            record_locks_max,
            has_dead_letters: rng.below(2) == 0,
            ..RULES
        };
        Self {
            records: InFlightRecords::load(&StoredState::new(1, 0, Vec::new(), None), LeaderEpoch(0), &rules),
            rng,
            rules,
            now: Moment(1),
            log,
            log_start: 0,
            cells: vec![(Cell::Available, 0); OFFSETS],
            is_delivered: vec![false; OFFSETS],
            is_confirmed: vec![false; OFFSETS],
            writes: Vec::new(),
            stored: (0, vec![(0, DeliveryState::Available); OFFSETS]),
        }
    }

    fn batch_of(&self, offset: usize) -> Option<&LogBatch> {
        self.log.iter().find(|batch| indexes(&batch.offsets).contains(&offset))
    }

    fn has_record(&self, offset: usize) -> bool {
        offset >= self.log_start && self.batch_of(offset).is_some_and(|batch| !batch.is_skipped)
    }

    fn after_release(&self, count: i16) -> DeliveryState {
        match (count < self.rules.delivery_count_limit, self.rules.has_dead_letters) {
            (true, _) => DeliveryState::Available,
            (false, true) => DeliveryState::Archiving,
            (false, false) => DeliveryState::Archived,
        }
    }

    fn fetch(&mut self, id: u64) -> Vec<AcquiredRange> {
        let mode = [AcquireMode::BatchOptimized, AcquireMode::RecordLimit][self.rng.below(2) as usize];
        let demand =
            Demand { mode, records_max: 1 + self.rng.below(20) as i64, batch_size: self.rng.below(9) as i64 };
        let lowest = self.cells.iter().position(|(cell, _)| *cell == Cell::Available).unwrap_or(OFFSETS);
        let deliverable = self.records.counts().deliverable();
        let Some(offsets) = self.records.next_offsets(demand, &self.rules) else {
            assert!(deliverable >= self.rules.record_locks_max && lowest as i64 == self.records.end());
            return Vec::new();
        };
        assert_eq!(offsets.start, lowest as i64);
        let first = self.log.partition_point(|batch| batch.offsets.end <= offsets.start);
        let batches = &self.log[first..self.log.len().min(first + 1 + self.rng.below(6) as usize)];
        let end = self.records.end();
        let acquired =
            self.records.acquire((&member(id), demand), (offsets.start, batches), &self.rules, self.now);
        let all: Vec<usize> = acquired.iter().flat_map(|range| indexes(&range.offsets)).collect();
        assert!(
            all.is_sorted() && (mode != AcquireMode::RecordLimit || all.len() as i64 <= demand.records_max)
        );
        if let Some(first_new) = all.iter().find(|offset| **offset as i64 >= end) {
            let is_deliverable = |offset: &usize| match self.actual(*offset) {
                (Cell::Writing(.., next), _) => !next.is_complete(),
                (cell, _) => !matches!(cell, Cell::Complete | Cell::Archiving),
            };
            assert!(((0..*first_new).filter(is_deliverable).count() as i64) < self.rules.record_locks_max);
        }
        for range in &acquired {
            let is_last = range.delivery_count >= self.rules.delivery_count_limit.max(3);
            assert!(!is_last || all.len() == 1);
            for offset in indexes(&range.offsets) {
                assert_eq!(self.cells[offset], (Cell::Available, range.delivery_count - 1));
                assert!(
                    !self.is_confirmed[offset] && self.batch_of(offset).is_none_or(|batch| !batch.is_skipped)
                );
                self.cells[offset] =
                    (Cell::Acquired(id, self.now.plus(RULES.lock_duration)), range.delivery_count);
                self.is_delivered[offset] = true;
            }
        }
        for offset in 0..OFFSETS {
            if self.cells[offset].0 == Cell::Available && self.actual(offset).0 == Cell::Complete {
                assert!(!self.has_record(offset), "{offset} is skipped");
                self.cells[offset].0 = Cell::Complete;
            }
            assert!(self.cells[offset].0 != Cell::Available || all.last().is_none_or(|last| offset > *last));
        }
        acquired
    }

    fn revert(&mut self, id: u64) {
        let (before, acquired) = (self.is_delivered.clone(), self.fetch(id));
        self.records.revert(&member(id), &acquired);
        for offset in acquired.iter().flat_map(|range| indexes(&range.offsets)) {
            self.cells[offset] = (Cell::Available, self.cells[offset].1 - 1);
        }
        self.is_delivered = before;
    }

    /// Acknowledges from a random lock of the member on, sometimes beyond its locks.
    fn acknowledge(&mut self, id: u64) {
        let is_own =
            |offset: &usize| matches!(self.cells[*offset].0, Cell::Acquired(owner, _) if owner == id);
        let own: Vec<usize> = (0..OFFSETS).filter(is_own).collect();
        let Some(first) = own.get(self.rng.below(own.len() as u64 + 1) as usize / 2) else { return };
        let count = (*first..OFFSETS).take_while(is_own).count() as u64;
        let first = first.saturating_sub(usize::from(self.rng.below(8) == 0));
        let offsets = first..(first + 1 + self.rng.below(count + 1) as usize).min(OFFSETS);
        let types = if self.rng.below(2) == 0 { 1 } else { offsets.len() };
        let types: Vec<_> = (0..types).map(|_| AcknowledgeType::ALL[self.rng.below(5) as usize]).collect();
        let batch = ranges(first as i64..offsets.end as i64, &types);
        let floor = (self.records.start as usize).max(self.log_start);
        let is_valid = offsets.clone().all(|offset| offset < floor || is_own(&offset));
        let result = self.records.acknowledge(&member(id), &[batch], &self.rules, self.now);
        assert_eq!(result.is_ok(), is_valid);
        let Ok(acknowledged) = result else { return };
        self.writes.extend(acknowledged.update);
        for (offset, kind) in offsets.zip(types.iter().cycle()).filter(|(offset, _)| *offset >= floor) {
            let (Cell::Acquired(_, deadline), count) = self.cells[offset] else { unreachable!() };
            let writing = |next| Cell::Writing(id, deadline, next);
            self.cells[offset].0 = match kind {
                AcknowledgeType::Gap => writing(DeliveryState::Archived),
                AcknowledgeType::Accept => writing(DeliveryState::Acknowledged),
                AcknowledgeType::Release => writing(self.after_release(count)),
                AcknowledgeType::Reject => writing(self.after_release(i16::MAX)),
                AcknowledgeType::Renew => Cell::Acquired(id, self.now.plus(RULES.lock_duration)),
            };
        }
    }

    /// Sends a write to the coordinator, which may also apply one that fails.
    fn send(&mut self, update: &StateUpdate, may_fail: bool) -> bool {
        let outcome = if may_fail { self.rng.below(6) } else { 2 };
        if outcome > 0 {
            self.stored.0 = self.stored.0.max(update.start_offset);
            for batch in &update.batches {
                for stored in &mut self.stored.1[batch.first_offset as usize..=batch.last_offset as usize] {
                    *stored = (*stored).max((batch.delivery_count, batch.state));
                }
            }
        }
        outcome > 1
    }

    fn finish_write(&mut self, may_fail: bool) {
        if self.writes.is_empty() {
            return;
        }
        let update = self.writes.swap_remove(self.rng.below(self.writes.len() as u64) as usize);
        let is_stored = self.send(&update, may_fail);
        self.records.finish_write(&update.batches, is_stored);
        for offset in
            update.batches.iter().flat_map(|batch| batch.first_offset as usize..=batch.last_offset as usize)
        {
            let Cell::Writing(id, deadline, next) = self.cells[offset].0 else {
                panic!("{offset} is not written")
            };
            self.cells[offset].0 = if is_stored { cell_of(next) } else { Cell::Acquired(id, deadline) };
            self.is_confirmed[offset] |= is_stored && next != DeliveryState::Available;
        }
    }

    fn store(&mut self, may_fail: bool) {
        if let Some(update) = self.records.begin_store() {
            let is_stored = self.send(&update, may_fail);
            self.records.finish_store(&update, is_stored);
        }
    }

    fn produce_dead_letters(&mut self) {
        let due = self.records.dead_letters(1 + self.rng.below(10) as i64);
        self.records.archive(&due);
        for offset in due.iter().flat_map(|range| indexes(&range.offsets)) {
            assert_eq!(std::mem::replace(&mut self.cells[offset].0, Cell::Complete), Cell::Archiving);
        }
    }

    fn unlock(&mut self, ends: impl Fn(u64, Moment) -> bool) {
        for offset in 0..OFFSETS {
            if let (Cell::Acquired(id, deadline), count) = self.cells[offset]
                && ends(id, deadline)
            {
                self.cells[offset].0 = cell_of(self.after_release(count));
            }
        }
    }

    fn wait(&mut self, seconds: u64) {
        let now = self.now.plus(Duration::from_secs(seconds));
        self.now = now;
        self.records.expire(&self.rules, now);
        self.unlock(|_, deadline| deadline <= now);
    }

    fn disconnect(&mut self, id: u64) {
        self.records.release(&member(id), &self.rules);
        self.unlock(|owner, _| owner == id);
        for (cell, _) in &mut self.cells {
            if let Cell::Writing(owner, deadline, _) = cell
                && *owner == id
            {
                *deadline = Moment(0);
            }
        }
    }

    fn change_leader(&mut self) {
        let (start, stored) = &self.stored;
        let all = (0..)
            .zip(stored)
            .filter(|(offset, stored)| offset >= start && **stored != (0, DeliveryState::Available));
        let batches = all.map(|(offset, (count, state))| StateBatch::new(offset, offset, *state, *count));
        let state = StoredState::new(1, *start, batches.collect(), None);
        self.records = InFlightRecords::load(&state, LeaderEpoch(1), &self.rules);
        self.records.follow_log_start(self.log_start as i64);
        for (offset, (count, state)) in stored.iter().enumerate() {
            self.cells[offset] =
                (if (offset as i64) < *start { Cell::Complete } else { cell_of(*state) }, *count);
        }
        self.writes.clear();
    }

    fn actual(&self, offset: usize) -> (Cell, i16) {
        let Some(state) = self.records.ranges.at(offset as i64).0 else {
            return (if (offset as i64) < self.records.start { Cell::Complete } else { Cell::Available }, 0);
        };
        let id = |owner: &Member| (0..MEMBERS).find(|id| member(*id) == *owner).unwrap();
        let cell = match &state.phase {
            Phase::Available => Cell::Available,
            Phase::Acquired(lock) => Cell::Acquired(id(&lock.member), lock.deadline),
            Phase::Writing { lock, next, .. } => Cell::Writing(id(&lock.member), lock.deadline, *next),
            Phase::Archiving { .. } => Cell::Archiving,
            Phase::Complete(_) => Cell::Complete,
        };
        (cell, state.delivery_count)
    }

    fn compare(&mut self) {
        for (cell, _) in &mut self.cells[..self.log_start] {
            if matches!(cell, Cell::Available | Cell::Acquired(..)) {
                *cell = Cell::Complete;
            }
        }
        let start = self.cells.iter().position(|(cell, _)| *cell != Cell::Complete).unwrap_or(OFFSETS);
        assert_eq!(self.records.start, start as i64);
        let mut complete = 0;
        for offset in start..OFFSETS {
            assert_eq!(self.actual(offset), self.cells[offset], "offset {offset}");
            let (cell, _) = self.cells[offset];
            complete += i32::from(
                cell == Cell::Complete || matches!(cell, Cell::Writing(.., next) if next.is_complete()),
            );
        }
        assert_eq!(self.records.snapshot().delivery_complete_count, complete);
    }

    fn step(&mut self) {
        let id = self.rng.below(MEMBERS);
        match self.rng.below(100) {
            0..20 => _ = self.fetch(id),
            20..50 => self.acknowledge(id),
            50..72 => self.finish_write(true),
            72..78 => self.store(true),
            78..82 => self.produce_dead_letters(),
            82..90 => self.wait(self.rng.below(25)),
            90..94 => self.disconnect(id),
            94..96 => self.revert(id),
            96..98 => {
                self.log_start = (self.log_start + self.rng.below(12) as usize).min(OFFSETS);
                self.records.follow_log_start(self.log_start as i64);
            }
            98 if self.log.len() > 1 => {
                _ = self.log.remove(self.rng.below(self.log.len() as u64 - 1) as usize)
            }
            _ => self.change_leader(),
        }
    }
}

#[test]
fn the_ranges_equal_an_array_of_records_and_every_record_completes() {
    for seed in 0..60 {
        println!("seed {seed}");
        let mut model = Model::new(seed);
        for _ in 0..300 {
            model.step();
            model.compare();
        }
        // Locks that only expire take each record to the delivery count limit.
        for round in 0.. {
            assert!(round < 2000, "the start offset stays at {}", model.records.start);
            if model.records.start == OFFSETS as i64 && model.writes.is_empty() {
                break;
            }
            model.finish_write(false);
            model.compare();
            model.fetch(0);
            model.wait(30);
            model.store(false);
            model.produce_dead_letters();
        }
        model.store(false);
        model.change_leader();
        assert_eq!(model.records.start, OFFSETS as i64);
        assert!((0..OFFSETS).all(|offset| model.is_delivered[offset] || !model.has_record(offset)));
    }
}
