//! The builder, the format and the index against the batches of a segment.

use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{Config, RngSeed},
};
use quorate_consensus::ids::LeaderEpoch;
use quorate_protocol::{
    batch::{Batches, HEADER_BYTES},
    builder::BatchBuilder,
    compression::Codec,
};

use super::{
    format::{KIND, Stored},
    *,
};
use crate::envelope::{self, FormatError};

fn batch(base: i64, records: usize, timestamp: i64, value_bytes: usize) -> Vec<u8> {
    let builder = BatchBuilder::new(Codec::None.into()).position(Offset(base), LeaderEpoch(1));
    let add = |builder: BatchBuilder, _| builder.simple(timestamp, None, Some(&vec![7; value_bytes]));
    (0..records).fold(builder, add).build_uncompressed()
}

fn build(log: &[u8], piece_bytes: usize, aborted: Vec<AbortedEntry>) -> Result<SegmentMeta, SegmentError> {
    let mut builder = SegmentMetaBuilder::with_block_bytes(300);
    log.chunks(piece_bytes).try_for_each(|piece| builder.push(piece))?;
    builder.finish(Bytes::from_static(b"snapshot"), aborted)
}

fn log() -> impl Strategy<Value = Vec<u8>> {
    let timestamp = prop_oneof![-1..50_i64, any::<i64>()];
    vec((0..3_i64, 1..4_usize, timestamp, 0..150_usize), 1..30).prop_map(|batches| {
        let (mut log, mut next) = (Vec::new(), 5);
        for (gap, records, timestamp, value_bytes) in batches {
            log.extend(batch(next + gap, records, timestamp, value_bytes));
            next += gap + records as i64;
        }
        log
    })
}

fn aborted() -> impl Strategy<Value = Vec<AbortedEntry>> {
    let entry = |(producer, first, length)| {
        AbortedEntry::new(ProducerId(producer), Offset(first), Offset(first + length))
    };
    vec((0..5_i64, 0..100_i64, 0..60_i64).prop_map(entry), 0..12)
}

proptest! {
    #![proptest_config(Config { cases: 128, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn the_object_depends_on_no_cut_and_is_decoded_again(log in log(), piece in 1..400_usize, aborted in aborted()) {
        let meta = build(&log, piece, aborted.clone()).unwrap();
        prop_assert_eq!(&build(&log, log.len(), aborted).unwrap(), &meta);
        prop_assert_eq!(&SegmentMeta::decode(&meta.encode()).unwrap(), &meta);
        let headers: Vec<_> = Batches::of(&log).map(|batch| *batch.unwrap().header()).collect();
        prop_assert_eq!((meta.base(), meta.end()), (headers[0].base_offset, headers.last().unwrap().next_offset()));
        prop_assert_eq!(meta.max_timestamp(), headers.iter().map(|header| header.max_timestamp).fold(-1, i64::max));
        prop_assert_eq!(meta.bytes(), log.len() as u64);
    }

    #[test]
    fn blocks_have_the_whole_batches_from_any_offset_on(log in log(), from in 0..120_i64) {
        let (index, mut found) = (build(&log, 100, Vec::new()).unwrap().into_index(), Vec::new());
        for block in index.blocks_from(Offset(from)) {
            let content = &log[block.positions.start as usize..block.positions.end as usize];
            let headers: Vec<_> = Batches::of(content).map(|batch| *batch.unwrap().header()).collect();
            prop_assert!(block.is_intact(content) && (content.len() <= 300 || headers.len() == 1));
            prop_assert!(block.offsets.start <= headers[0].base_offset && block.offsets.end > Offset(from));
            prop_assert_eq!(block.offsets.end, headers.last().unwrap().next_offset());
            prop_assert_eq!(Some(block.max_timestamp), headers.iter().map(|header| header.max_timestamp).max());
            found.extend(headers.into_iter().filter(|header| header.next_offset() > Offset(from)));
        }
        let all = Batches::of(&log).map(|batch| *batch.unwrap().header());
        prop_assert_eq!(found, all.filter(|header| header.next_offset() > Offset(from)).collect::<Vec<_>>());
    }

    #[test]
    fn exactly_the_overlapping_transactions_are_found(aborted in aborted(), from in 0..120_i64, count in 1..40_i64) {
        let meta = build(&batch(0, 1, 0, 0), 100, aborted).unwrap();
        let overlaps = |entry: &&AbortedEntry| entry.first.0 < from + count && entry.last.0 >= from;
        let expected: Vec<_> = meta.aborted().iter().filter(overlaps).copied().collect();
        prop_assert!(expected.is_sorted_by_key(|entry| entry.last));
        prop_assert_eq!(meta.into_index().aborted_in(Offset(from)..Offset(from + count)).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_flipped_bit_fails_its_block_and_a_cut_fails_the_builder(log in log(), at in any::<prop::sample::Index>()) {
        let (index, at) = (build(&log, 100, Vec::new()).unwrap().into_index(), at.index(log.len()));
        let mut damaged = log.clone();
        damaged[at] ^= 4;
        for block in index.blocks_from(Offset(0)) {
            let content = &damaged[block.positions.start as usize..block.positions.end as usize];
            prop_assert_eq!(block.is_intact(content), !block.positions.contains(&(at as u64)));
        }
        let is_whole = Batches::of(&log[..at]).all(|batch| batch.is_ok());
        prop_assert_eq!(build(&log[..at], 100, Vec::new()).is_ok(), is_whole);
    }

    #[test]
    fn any_fields_are_rejected_or_usable(
        base in prop_oneof![0..9_i64, any::<i64>()],
        blocks in vec((prop_oneof![0..999_u32, any::<u32>()], prop_oneof![0..9_i64, any::<i64>()], any::<i64>()), 0..3),
        aborted in vec((prop_oneof![0..9_i64, any::<i64>()], prop_oneof![0..3_i64, any::<i64>()]), 0..3),
    ) {
        let stored = Stored { final_gap: 0,
            base,
            block_bytes: blocks.iter().map(|block| block.0).collect(),
            block_offsets: blocks.iter().map(|block| block.1).collect(),
            block_crcs: vec![0; blocks.len()],
            block_timestamps: blocks.iter().map(|block| block.2).collect(),
            aborted_producers: vec![1; aborted.len()],
            aborted_markers: aborted.iter().map(|entry| entry.0).collect(),
            aborted_lengths: aborted.iter().map(|entry| entry.1).collect(),
            producer_snapshot: Bytes::new(),
        };
        let object = envelope::encode(KIND, &stored);
        match SegmentMeta::decode(&object) {
            Ok(meta) => {
                prop_assert_eq!(meta.encode(), object);
                let is_valid = |block: Block| block.bytes() >= HEADER_BYTES && block.offsets.start < block.offsets.end;
                prop_assert!(meta.into_index().blocks_from(Offset(0)).all(is_valid));
            }
            Err(error) => prop_assert!(matches!(error, FormatError::Invalid(_))),
        }
    }
}

#[test]
fn a_wrong_checksum_and_a_repeated_offset_are_not_indexed() {
    let (first, mut second) = (batch(0, 2, 0, 10), batch(2, 1, 0, 10));
    *second.last_mut().unwrap() ^= 1;
    for second in [second, batch(1, 1, 0, 10)] {
        let mut builder = SegmentMetaBuilder::new();
        let error = builder.push(&[&first[..], &second].concat()).unwrap_err();
        assert!(matches!(error, SegmentError::Damaged { position, .. } if position as usize == first.len()));
        assert_eq!(builder.finish(Bytes::new(), Vec::new()), Err(error));
    }
}

#[test]
fn the_index_of_a_gibibyte_is_small() {
    let end = |number: u32| index::BlockEnd {
        offset: Offset(i64::from(number) * 2500),
        position: number * BLOCK_BYTES as u32,
        crc: u32::MAX - number,
        max_timestamp: 1_700_000_000_000 + i64::from(number) * 900,
    };
    let index = SegmentIndex::new(Offset(0), (1..=4096).map(end).collect(), Vec::new());
    assert_eq!((index.bytes(), index.heap_bytes()), (1 << 30, 96 << 10));
    assert!(SegmentMeta { final_gap: 0, index, producer_snapshot: Bytes::new() }.encode().len() < 50_000);
}

#[test]
fn the_stored_bytes_do_not_change() {
    let log = [batch(5, 2, 1000, 100), batch(9, 1, 900, 10), batch(10, 1, 950, 10)].concat();
    let meta = build(&log, 7, vec![AbortedEntry::new(ProducerId(3), Offset(2), Offset(12))]).unwrap();
    let hex: String = meta.encode().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "51554f525345474d000000010805120497029c011a0202042208c8ce713a9098bb642a03d00f633201033a010c42010a4a08736e617073686f7441191c3d"
    );
}
