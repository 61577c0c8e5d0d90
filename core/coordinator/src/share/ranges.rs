//! Merges state batches into *ranges*: batches that are sorted and disjoint, and differ from their direct neighbours.
//!
//! For each offset the higher delivery count wins, then the higher state. So the result depends neither on the order of the
//! batches nor on repetitions.

use quorate_protocol::share::{RANGES_MAX, StateBatch};

/// Returns the ranges of batches in any order, which may overlap.
pub(super) fn of(batches: &[StateBatch]) -> Vec<StateBatch> {
    if batches.len() < 2 {
        return batches.to_vec();
    }
    let (left, right) = batches.split_at(batches.len() / 2);
    union(&of(left), &of(right))
}

/// Merges `added` into `ranges`, and compares only those that it touches.
pub(super) fn merge(ranges: &mut Vec<StateBatch>, added: &[StateBatch]) {
    let (Some(first), Some(last)) = (added.first(), added.last()) else { return };
    let from = ranges.partition_point(|range| range.last_offset + 1 < first.first_offset);
    let to = ranges.partition_point(|range| range.first_offset <= last.last_offset + 1);
    let merged = union(ranges.get(from..to).unwrap_or_default(), added);
    ranges.splice(from..to, merged);
    if ranges.len() > RANGES_MAX {
        join_complete(ranges);
    }
}

pub(super) fn remove_below(ranges: &mut Vec<StateBatch>, offset: i64) {
    ranges.drain(..ranges.partition_point(|range| range.last_offset < offset));
    if let Some(first) = ranges.first_mut() {
        first.first_offset = first.first_offset.max(offset);
    }
}

/// Gives up the difference between acknowledged and archived neighbours, and their delivery counts. No delivery depends on them.
fn join_complete(ranges: &mut Vec<StateBatch>) {
    ranges.dedup_by(|next, range| {
        let joins = range.last_offset + 1 == next.first_offset
            && range.state.is_complete()
            && next.state.is_complete();
        if joins {
            range.last_offset = next.last_offset;
            range.state = range.state.max(next.state);
            range.delivery_count = range.delivery_count.max(next.delivery_count);
        }
        joins
    });
}

fn union(left: &[StateBatch], right: &[StateBatch]) -> Vec<StateBatch> {
    let mut result: Vec<StateBatch> = Vec::with_capacity(left.len() + right.len());
    let (mut sides, mut offset) = ([left, right], 0);
    // Each round decides the offsets up to the next end or beginning of a range.
    while let Some(begin) = sides.iter().filter_map(|side| Some(side.first()?.first_offset)).min() {
        offset = begin.max(offset);
        let heads = || sides.iter().filter_map(|side| side.first());
        let limit = |head: &StateBatch| match head.first_offset > offset {
            true => head.first_offset - 1,
            false => head.last_offset,
        };
        let covering = heads().filter(|head| head.first_offset <= offset);
        let winner = covering.map(|head| (head.delivery_count, head.state)).max();
        let (Some((count, state)), Some(last)) = (winner, heads().map(limit).min()) else { break };
        match result.last_mut() {
            Some(range)
                if (range.last_offset + 1, range.delivery_count, range.state) == (offset, count, state) =>
            {
                range.last_offset = last;
            }
            _ => result.push(StateBatch::new(offset, last, state, count)),
        }
        offset = last + 1;
        sides = sides.map(|side| match side {
            [head, rest @ ..] if head.last_offset < offset => rest,
            _ => side,
        });
    }
    result
}

/// The functions above require this of each batch.
pub(super) fn is_valid(batch: &StateBatch) -> bool {
    (0..=batch.last_offset).contains(&batch.first_offset) && batch.last_offset < i64::MAX
}
