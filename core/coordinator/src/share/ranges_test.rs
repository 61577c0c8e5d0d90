//! The merging of ranges against an array with an element for each offset.

use quorate_consensus::runtime::Rng;
use quorate_protocol::share::{DeliveryState, RANGES_MAX, StateBatch};

use super::ranges;

const OFFSETS: u64 = 40;
const STATES: [DeliveryState; 4] = [
    DeliveryState::Available,
    DeliveryState::Acknowledged,
    DeliveryState::Archiving,
    DeliveryState::Archived,
];

type Array = Vec<Option<(i16, DeliveryState)>>;

pub(super) fn random_batches(rng: &Rng) -> Vec<StateBatch> {
    let batch = |_| {
        let first = rng.below(OFFSETS);
        let last = (first + rng.below(6)).min(OFFSETS - 1);
        StateBatch::new(first as i64, last as i64, STATES[rng.below(4) as usize], rng.below(3) as i16)
    };
    (0..rng.below(5)).map(batch).collect()
}

fn add(array: &mut Array, batches: &[StateBatch]) {
    for batch in batches {
        for element in &mut array[batch.first_offset as usize..=batch.last_offset as usize] {
            *element = (*element).max(Some((batch.delivery_count, batch.state)));
        }
    }
}

/// The longest runs of equal elements from `start` on.
fn runs(array: &Array, start: usize) -> Vec<StateBatch> {
    let (mut runs, mut first) = (Vec::new(), start as i64);
    for run in array[start..].chunk_by(|one, next| one == next) {
        let last = first + run.len() as i64 - 1;
        runs.extend(run[0].map(|(count, state)| StateBatch::new(first, last, state, count)));
        first = last + 1;
    }
    runs
}

#[test]
fn ranges_equal_an_array_in_any_order_and_with_repetitions() {
    for seed in 0..500 {
        let rng = Rng::seeded(seed);
        let (mut array, mut merged, mut start) = (vec![None; OFFSETS as usize], Vec::new(), 0);
        let mut writes = Vec::new();
        for _ in 0..12 {
            let batches = random_batches(&rng);
            start += rng.below(3) as usize;
            add(&mut array, &batches);
            ranges::merge(&mut merged, &ranges::of(&batches));
            ranges::remove_below(&mut merged, start as i64);
            assert_eq!(merged, runs(&array, start), "seed {seed}");
            for _ in 0..=rng.below(2) {
                writes.insert(rng.below(writes.len() as u64 + 1) as usize, batches.clone());
            }
        }
        let mut shuffled = Vec::new();
        writes.iter().for_each(|batches| ranges::merge(&mut shuffled, &ranges::of(batches)));
        ranges::remove_below(&mut shuffled, start as i64);
        assert_eq!(shuffled, merged, "seed {seed}");
    }
}

#[test]
fn complete_neighbours_are_joined_only_above_the_limit() {
    let complete = |offset| StateBatch::new(offset, offset, STATES[1 + 2 * (offset as usize % 2)], 1);
    let (held, end) = (StateBatch::new(0, 0, DeliveryState::Archiving, 1), RANGES_MAX as i64);
    let mut merged = vec![held];
    ranges::merge(&mut merged, &(1..end).map(complete).collect::<Vec<_>>());
    assert_eq!(merged.len(), RANGES_MAX);
    ranges::merge(&mut merged, &[complete(end), complete(end + 2)]);
    assert_eq!(merged, [held, StateBatch::new(1, end, DeliveryState::Archived, 1), complete(end + 2)]);
}
