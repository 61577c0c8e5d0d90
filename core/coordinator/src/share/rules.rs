//! Decides the requests for one share-partition.

use quorate_consensus::ids::LeaderEpoch;
use quorate_protocol::{
    errors::ErrorCode,
    share::{RANGES_MAX, SharePartitionId, StateSummary, StateUpdate, UNRESOLVED_OFFSET},
};

use super::{
    ranges,
    record::Change,
    request::{Operation, Response},
    state::{Progress, State, UNKNOWN_COUNT, Update},
    table::{Entry, StateTable},
};
use crate::Context;

/// Well above the limit of leaders, whose acknowledgements still split ranges there. A snapshot of 800 KB fits the smallest
/// segment.
pub(super) const STORED_RANGES_MAX: usize = 4 * RANGES_MAX;

/// The record that a request appends, if any, and its response.
pub(super) type Decision = (Option<Change>, Response);

/// Checks in Kafka's order.
pub(super) fn decide(
    id: &SharePartitionId,
    operation: Operation,
    table: &StateTable,
    context: &Context<'_>,
) -> Result<Decision, ErrorCode> {
    if operation.defect(id).is_some() {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let entry = table.get(id);
    let decision = match operation {
        Operation::Initialize { state_epoch, start_offset } => {
            (initialize(entry, state_epoch, start_offset, context.wall_ms)?, Response::Done)
        }
        Operation::Read { leader_epoch } => {
            let state = state_for(entry, leader_epoch)?;
            let fence = || Change::Update(Update { leader_epoch, ..state.empty_update() });
            ((state.leader_epoch < leader_epoch).then(fence), Response::State(state.stored()))
        }
        Operation::Write { update, requires_read } => {
            let state = state_for(entry, update.leader_epoch)?;
            if requires_read
                && (state.state_epoch, state.leader_epoch) != (update.state_epoch, update.leader_epoch)
            {
                return Err(ErrorCode::FENCED_STATE_EPOCH);
            }
            (Some(write(state, &update, context.wall_ms)?), Response::Done)
        }
        Operation::Summarize => {
            let missing = StateSummary::new(0, LeaderEpoch(0), UNRESOLVED_OFFSET, UNKNOWN_COUNT, None);
            (None, Response::Summary(entry.map_or(missing, |entry| entry.state.summary())))
        }
        Operation::Delete => (entry.map(|_| Change::Tombstone), Response::Done),
        // The tombstone fences an initialization that is still on its way.
        Operation::IfUnchanged { change, .. } if *change == Operation::Delete && entry.is_none() => {
            (Some(Change::Tombstone), Response::Done)
        }
        Operation::IfUnchanged { log_end, change } => match decide(id, *change, table, context)? {
            (Some(_), _) if !table.is_unchanged(id, log_end) => (None, Response::LogEnd(table.end())),
            decision => decision,
        },
    };
    context.image.partition(id.partition).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    Ok(decision)
}

fn initialize(
    entry: Option<&Entry>,
    state_epoch: i32,
    start_offset: i64,
    wall_ms: i64,
) -> Result<Option<Change>, ErrorCode> {
    let snapshot_epoch = match entry.map(|entry| &entry.state) {
        Some(state) if state.state_epoch > state_epoch => return Err(ErrorCode::FENCED_STATE_EPOCH),
        // A late repetition must not undo the progress since the first.
        Some(state) if state.state_epoch == state_epoch => return Ok(None),
        Some(state) => state.snapshot_epoch.wrapping_add(1),
        None => 0,
    };
    Ok(Some(Change::Snapshot(State::initial(snapshot_epoch, state_epoch, start_offset, wall_ms))))
}

fn state_for(entry: Option<&Entry>, leader_epoch: LeaderEpoch) -> Result<&State, ErrorCode> {
    let entry = entry.ok_or(ErrorCode::INVALID_REQUEST)?;
    if entry.fencing_epoch > leader_epoch { Err(ErrorCode::FENCED_LEADER_EPOCH) } else { Ok(&entry.state) }
}

fn write(state: &State, written: &StateUpdate, wall_ms: i64) -> Result<Change, ErrorCode> {
    if state.state_epoch > written.state_epoch {
        return Err(ErrorCode::FENCED_STATE_EPOCH);
    }
    let written_epoch = Some(written.leader_epoch);
    let replaces = written.replaces && state.written_epoch < written_epoch;
    let requested = Progress {
        start_offset: written.start_offset,
        delivery_complete_count: written.delivery_complete_count,
    };
    let progress = if replaces { requested } else { requested.max(state.progress) };
    let mut ranges = ranges::of(&written.batches);
    ranges::remove_below(&mut ranges, progress.start_offset);
    let update = Update { written_epoch, progress, ranges, ..state.empty_update() };
    if !replaces {
        check_size(state, &update)?;
        return Ok(Change::Update(update));
    }
    let mut replaced = State { progress, ranges: Vec::new(), ..state.next_snapshot(wall_ms) };
    check_size(&replaced, &update)?;
    replaced.merge(&update);
    Ok(Change::Snapshot(replaced))
}

/// A write that adds no range is accepted above the limit too, so that the share-partition can shrink.
fn check_size(state: &State, update: &Update) -> Result<(), ErrorCode> {
    if state.ranges.len() + 2 * update.ranges.len() <= STORED_RANGES_MAX {
        return Ok(());
    }
    let mut merged = state.clone();
    merged.merge(update);
    if merged.ranges.len() > STORED_RANGES_MAX.max(state.ranges.len()) {
        Err(ErrorCode::POLICY_VIOLATION)
    } else {
        Ok(())
    }
}
