use bytes::Bytes;
use quorate_consensus::{
    ids::{LeaderEpoch, PartitionId, TopicId},
    runtime::Rng,
};
use quorate_protocol::share::{DeliveryState, SharePartitionId, StateBatch};
use uuid::Uuid;

use super::{
    ranges,
    ranges_test::random_batches,
    record::{Change, decode, encode},
    state::{Progress, State, Update},
};
use crate::Record;

fn id() -> SharePartitionId {
    SharePartitionId::new("g".into(), PartitionId { topic: TopicId(Uuid::from_bytes([9; 16])), index: 7 })
}

fn random_change(rng: &Rng) -> Change {
    let number = || rng.below(5) as i32 - 1;
    let (snapshot_epoch, leader_epoch) = (number(), LeaderEpoch(number()));
    let written_epoch = (number() > 0).then(|| LeaderEpoch(number()));
    let progress = Progress { start_offset: rng.next_u64() as i64, delivery_complete_count: number() };
    let ranges = ranges::of(&random_batches(rng));
    match rng.below(3) {
        0 => Change::Tombstone,
        1 => Change::Update(Update { snapshot_epoch, leader_epoch, written_epoch, progress, ranges }),
        _ => {
            let initial = State::initial(snapshot_epoch, number(), 0, number().into());
            Change::Snapshot(State {
                leader_epoch,
                written_epoch,
                progress,
                ranges,
                write_time_ms: 8,
                ..initial
            })
        }
    }
}

#[test]
fn records_have_the_layouts_of_kafka() {
    let key = |key_type| [&[0, key_type, 0, 1, b'g'][..], &[9; 16], &[0, 0, 0, 7]].concat();
    let (int, long) = (|last| [0, 0, 0, last], |last| [0, 0, 0, 0, 0, 0, 0, last]);
    // One batch without tags, and the delivery complete count as tag 0.
    let end = [&[2][..], &long(10), &long(19), &[2, 0, 1, 0], &[1, 0, 4], &int(10)].concat();
    let state = State {
        leader_epoch: LeaderEpoch(3),
        progress: Progress { start_offset: 4, delivery_complete_count: 10 },
        write_time_ms: 6,
        ranges: vec![StateBatch::new(10, 19, DeliveryState::Acknowledged, 1)],
        ..State::initial(1, 2, 0, 5)
    };
    let update = Update { ranges: state.ranges.clone(), ..state.empty_update() };
    let snapshot_value =
        [&[0, 0][..], &int(1), &int(2), &int(3), &long(4), &long(5), &long(6), &end].concat();
    let update_value = [&[0, 0][..], &int(1), &int(3), &long(4), &end].concat();
    for (change, key, value) in [
        (Change::Snapshot(state), key(0), Some(snapshot_value)),
        (Change::Update(update), key(1), Some(update_value)),
        (Change::Tombstone, key(0), None),
    ] {
        assert_eq!(encode(&id(), &change), Record { key: key.into(), value: value.map(Bytes::from) });
    }
}

#[test]
fn records_are_decoded_unchanged_and_damaged_ones_give_valid_ranges_or_an_error() {
    for seed in 0..2000 {
        let rng = Rng::seeded(seed);
        let change = random_change(&rng);
        let record = encode(&id(), &change);
        assert_eq!(decode(&record), Ok((id(), change)), "seed {seed}");

        let Some(mut value) = record.value.map(Vec::from) else { continue };
        let at = rng.below(value.len() as u64) as usize;
        let cut = Record { key: record.key.clone(), value: Some(value[..at].to_vec().into()) };
        assert!(decode(&cut).is_err(), "seed {seed}");
        value[at] = rng.next_u64() as u8;
        if let Ok((_, Change::Snapshot(State { ranges, .. }) | Change::Update(Update { ranges, .. }))) =
            decode(&Record { key: record.key, value: Some(value.into()) })
        {
            assert!(ranges.iter().all(ranges::is_valid), "seed {seed}");
            assert!(ranges.windows(2).all(|pair| pair[0].last_offset < pair[1].first_offset), "seed {seed}");
        }
    }
}
