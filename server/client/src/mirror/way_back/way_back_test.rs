use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::{prelude::*, test_runner::RngSeed};
use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};
use quorate_metadata::mirror::MirrorState;
use quorate_protocol::{
    batch::{Batch, BatchHeader, patch_position, patch_timestamps},
    builder::{BatchBuilder, NewRecord},
    compression::Codec,
    fetch_response::AbortedTransaction,
    record_filter::DecompressedBatch,
    transaction::{Marker, TransactionResult},
};

use super::{
    abortable,
    chunk::{Chunk, Content},
    configs,
    cursor::{Cursor, ProducerState, Write},
    groups::{Commits, Verdict, merge, verdict},
    producer::{RECORDS_PRODUCER, filler, is_own, marker_producer},
    proof::{check_producers, compare},
    share_groups,
    validation::ReadPosition,
};
use crate::mirror::topic_configs::{Config, Configs, Overrides};
use crate::mirror::{
    group_configs,
    promoted_groups::checksums,
    selection::names,
    stop::unsettled,
    testing::{mirror, topic},
};
use crate::records::FetchedBatches;

const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
/// The offsets of a log pass the one at which markers get another producer id.
const START: i64 = (1 << 31) - 9;
const APPEND_TIME: i64 = 777;

/// A log, and the records that a consumer reads from it with `read_committed`.
#[derive(Default)]
struct Log {
    bytes: Vec<u8>,
    aborted: Vec<AbortedTransaction>,
    visible: BTreeMap<i64, NewRecord>,
    end: i64,
}

/// The codec, the kind, the offsets removed before it, and for each record its time, its value and whether it remains.
type Written = (Codec, u8, i64, Vec<(i64, Option<Vec<u8>>, bool)>);

impl Log {
    fn new(batches: Vec<Written>) -> Self {
        let mut log = Self { end: START, ..Self::default() };
        for (codec, kind, gap, records) in batches {
            let (base, is_aborted, has_append_time) = (log.end + gap, kind == 1, kind == 3);
            let mut builder = BatchBuilder::new(codec.into())
                .producer(ProducerId(7), 0, 5)
                .position(Offset(base), LeaderEpoch(9));
            builder = builder.attributes(|attributes| attributes.with_transactional(kind <= 1));
            for (offset, (timestamp, value, remains)) in (base..).zip(records.clone()) {
                let headers = vec![(b"h".to_vec(), value.clone())];
                let record =
                    NewRecord { timestamp, key: Some(offset.to_be_bytes().to_vec()), value, headers };
                builder = builder.record(&record);
                let timestamp = if has_append_time { APPEND_TIME } else { timestamp };
                log.visible
                    .extend((remains && !is_aborted).then_some((offset, NewRecord { timestamp, ..record })));
            }
            let mut bytes = builder.build().unwrap();
            if has_append_time {
                patch_timestamps(&mut bytes, true, APPEND_TIME).unwrap();
            }
            let (batch, mut remains) =
                (Batch::split_first(&bytes).unwrap().0, records.iter().map(|record| record.2));
            let horizon = (kind == 2).then_some(1 << 50);
            log.bytes.extend(
                DecompressedBatch::new(&batch).unwrap().retain(|_| remains.next().unwrap(), horizon).unwrap(),
            );
            log.end = batch.header().next_offset().0;
            log.aborted.extend(
                is_aborted.then_some(AbortedTransaction { producer: ProducerId(7), first: Offset(base) }),
            );
            if kind <= 1 {
                let result = TransactionResult::from_committed(!is_aborted);
                log.append(Marker { producer: ProducerId(7), result, ..filler(0, 0) }.batch(0));
            }
        }
        log
    }

    /// Appends as a broker does for a producer.
    fn append(&mut self, mut bytes: Vec<u8>) {
        patch_position(&mut bytes, Offset(self.end), LeaderEpoch(0)).unwrap();
        let batch = Batch::split_first(&bytes).unwrap().0;
        let (header, records) = (batch.header(), DecompressedBatch::new(&batch).unwrap());
        assert!(batch.check_crc().is_ok() && header.count == header.last_offset_delta + 1);
        for (delta, record) in (0..).zip(records.records()).filter(|_| !header.attributes.is_control()) {
            let (record, owned) = (record.unwrap(), |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec));
            assert!(record.offset_delta == delta && header.attributes.0 < 8);
            let headers = record.headers.map(|header| (header.name.to_vec(), owned(header.value))).collect();
            let (timestamp, key, value) =
                (header.base_timestamp + record.timestamp_delta, owned(record.key), owned(record.value));
            self.visible.insert(self.end + i64::from(delta), NewRecord { timestamp, key, value, headers });
        }
        self.end = header.next_offset().0;
        self.bytes.extend(&bytes);
    }

    fn read(&self, from: i64) -> Chunk {
        Chunk::new(&FetchedBatches::new(Bytes::from(self.bytes.clone()), self.aborted.clone()), from).unwrap()
    }

    /// Returns the source after a return from `from` on.
    fn returned(&self, from: i64) -> Self {
        let (mut source, mut cursor, mut chunk) =
            (Self { end: from, ..Self::default() }, cursor_at(from), self.read(from));
        let mut sequence = 0;
        while let Some(write) = cursor.next_write(&mut chunk) {
            match write {
                Write::Markers(markers) => markers.iter().for_each(|marker| source.append(marker.batch(0))),
                Write::Batches(batches) => {
                    for (offsets, batch) in batches {
                        assert_eq!(
                            (offsets.start, BatchHeader::parse(&batch).unwrap().base_sequence),
                            (source.end, sequence)
                        );
                        sequence += (offsets.end - offsets.start) as i32;
                        source.append(batch.to_vec());
                    }
                }
            }
            cursor.end = source.end;
        }
        source
    }
}

fn cursor_at(end: i64) -> Cursor {
    let mut cursor = Cursor::new(end);
    cursor.end = end;
    cursor.resume(&[]);
    cursor
}

fn logs() -> impl Strategy<Value = Vec<Written>> {
    let record = (
        -1..1_i64 << 45,
        prop::option::of(prop::collection::vec(any::<u8>(), 0..9)),
        prop::bool::weighted(0.8),
    );
    prop::collection::vec(
        (prop::sample::select(&CODECS), 0..7_u8, 0..2_i64, prop::collection::vec(record, 1..6)),
        1..8,
    )
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

    #[test]
    fn the_source_gets_the_committed_records_at_their_offsets_from_any_offset_on(batches in logs(), skipped in 0..12_i64) {
        let mut ours = Log::new(batches);
        let from = ours.end.min(START + skipped);
        let source = ours.returned(from);
        prop_assert_eq!((source.end, &source.visible), (ours.end, &ours.visible.split_off(&from)));
        prop_assert_eq!(check_producers(&source.read(from), from), Ok(()));
        prop_assert_eq!(compare(&ours.read(START), &source.read(from)), Ok(()));
    }

    #[test]
    fn the_proof_accepts_a_later_compaction_and_no_other_difference(batches in logs(), at in any::<prop::sample::Index>()) {
        let mut whole = batches.clone();
        whole.iter_mut().flat_map(|batch| &mut batch.3).for_each(|record| record.2 = true);
        let ours = Log::new(batches);
        prop_assert_eq!(compare(&ours.read(START), &Log::new(whole.clone()).returned(START).read(START)), Ok(()));
        let (ours, at) = (Log::new(whole.clone()), at.index(whole.len()));
        let mut changed = whole.clone();
        changed[at].3[0].1 = Some(vec![0; 9]);
        let is_equal = compare(&ours.read(START), &Log::new(changed).returned(START).read(START)).is_ok();
        prop_assert_eq!(is_equal, whole[at].1 == 1);
    }

    #[test]
    fn a_damaged_response_is_an_error_or_a_shorter_chunk(batches in logs(), at in any::<prop::sample::Index>(), bit in 0..8_u8) {
        let mut log = Log::new(batches);
        let at = at.index(log.bytes.len());
        log.bytes[at] ^= 1_u8 << bit;
        // The checksum does not cover the offset.
        for span in Chunk::new(&FetchedBatches::new(log.bytes.into(), Vec::new()), START).into_iter().flat_map(|chunk| chunk.spans) {
            prop_assert!(!matches!(span.content, Content::Records(batch) if batch.records().is_err()));
        }
    }
}

fn plain(count: usize) -> Log {
    Log::new(vec![(Codec::Zstd, 6, 0, vec![(5, None, true)]); count])
}

#[test]
fn a_whole_batch_is_not_compressed_again_and_a_damaged_one_is_not_sealed() {
    let mut ours = plain(1);
    let bytes = Bytes::from(ours.bytes.clone());
    let chunk = Chunk::new(&FetchedBatches::new(bytes.clone(), Vec::new()), START).unwrap();
    assert!(!bytes.is_unique() && chunk.spans.len() == 1);
    *ours.bytes.last_mut().unwrap() ^= 1;
    assert!(
        Chunk::new(&FetchedBatches::new(ours.bytes.into(), Vec::new()), START).unwrap_err().contains("CRC")
    );
}

#[test]
fn the_proof_finds_a_late_marker_a_foreign_batch_and_a_record_in_place_of_a_marker() {
    let (ours, mut source) = (plain(2), Log { end: START, ..Log::default() });
    source.append(filler(START - 1, 0).batch(0));
    assert!(compare(&ours.read(START), &source.read(START)).unwrap_err().contains("marker instead"));
    assert!(check_producers(&ours.read(START), START + 1).unwrap_err().contains(&(START + 1).to_string()));
    assert_eq!(check_producers(&ours.read(START), START + 2), Ok(()));
    assert!(compare(&source.read(START), &ours.read(START)).unwrap_err().contains("no committed one"));
    assert!(is_own(marker_producer(i64::MAX)) && !is_own(ProducerId(1 << 62)));
}

#[test]
fn the_proof_accepts_a_record_where_the_return_has_found_a_gap_and_not_where_it_was_aborted() {
    let after = |kind, gap| Log::new(vec![(Codec::None, kind, gap, vec![(5, None, true)])]);
    let proof = |former: Log| compare(&plain(1).read(START), &former.returned(START).read(START));
    assert_eq!(proof(after(6, 1)), Ok(()));
    assert!(proof(after(1, 0)).unwrap_err().contains("marker instead"));
}

#[test]
fn a_new_leader_continues_a_return_only_with_the_last_batch_that_was_read() {
    let end = START + 2;
    for (leader_epoch, found, continues) in [
        (10, (9, end), true),
        (10, (9, end + 1), true),
        (10, (9, end - 1), false),
        (10, (8, end), false),
        (10, (-1, -1), false),
        (9, (-1, -1), true),
    ] {
        let mut position = ReadPosition::default();
        assert!(!position.follow(9, (9, end)));
        [plain(2).read(START), plain(1).read(START), Chunk::empty(end + 5)]
            .iter()
            .for_each(|read| position.extend(read));
        assert_eq!(position.follow(leader_epoch, found), continues, "{leader_epoch} {found:?}");
    }
}

#[test]
fn an_attempt_continues_the_sequence_fences_earlier_markers_and_begins_with_one_write() {
    let state = |id, epoch| ProducerState { id, epoch, last_sequence: i32::MAX, coordinator_epoch: 12 };
    let batches = |cursor: &mut Cursor| match cursor.next_write(&mut plain(3).read(START)) {
        Some(Write::Batches(batches)) => {
            Vec::from_iter(batches.iter().map(|batch| BatchHeader::parse(&batch.1).unwrap().base_sequence))
        }
        other => panic!("{other:?}"),
    };
    let mut cursor = cursor_at(START);
    assert_eq!([batches(&mut cursor), batches(&mut cursor)], [vec![0], vec![1, 2, 3]]);
    cursor.resume(&[state(RECORDS_PRODUCER, 0)]);
    assert_eq!(batches(&mut cursor), [0, 1, 2]);

    let markers = |cursor: &mut Cursor| match cursor.next_write(&mut Chunk::empty(14)) {
        Some(Write::Markers(markers)) => {
            Vec::from_iter(markers.iter().map(|marker| (marker.producer_epoch, marker.coordinator_epoch)))
        }
        other => panic!("{other:?}"),
    };
    let mut cursor = cursor_at(11);
    assert_eq!(markers(&mut cursor), [(0, 11)]);
    cursor.resume(&[]);
    assert_eq!(markers(&mut cursor), [(1, 11)]);
    cursor.resume(&[state(marker_producer(11), 4)]);
    assert_eq!(
        [markers(&mut cursor), markers(&mut cursor)],
        [vec![(5, 12)], vec![(5, 12), (5, 12), (5, 13)]]
    );
}

#[test]
fn a_repeated_run_keeps_the_original_configs() {
    let configs = |values: [(&str, bool); 3]| -> Configs {
        let keys = ["compression.type", "max.message.bytes", "message.timestamp.type"].map(String::from);
        keys.into_iter()
            .zip(values.map(|(value, is_override)| Config { value: value.to_owned(), is_override }))
            .collect()
    };
    let mut saved = Overrides::new();
    configs::save(&configs([("gzip", true), ("200000000", true), ("LogAppendTime", false)]), &mut saved);
    configs::save(&configs([("lz4", true), ("200000000", true), ("CreateTime", true)]), &mut saved);
    let saved = Vec::from_iter(saved.iter().map(|(key, value)| format!("{key}={value}")));
    assert_eq!(saved, ["compression.type=gzip", "message.timestamp.type="]);
}

#[test]
fn only_a_group_without_members_in_the_source_gets_our_offsets() {
    let commits = |offset| Commits::from([(("t".to_owned(), 0), (offset, None))]);
    let of = |theirs, is_active, was_mirrored| verdict("g", (&commits(5), &theirs), is_active, was_mirrored);
    assert_eq!(
        [of(commits(9), false, true), of(Commits::new(), false, false)],
        [Verdict::Commit, Verdict::Commit]
    );
    assert!(matches!(of(commits(4), true, true), Verdict::Blocked(_)));
    assert!(matches!(
        [of(commits(5), true, true), of(commits(4), false, false)],
        [Verdict::Leave(_), Verdict::Leave(_)]
    ));
}

#[test]
fn a_share_group_gets_a_start_offset_in_each_partition_of_its_topics() {
    let key = |topic: &str, index| (topic.to_owned(), index);
    let ours =
        Commits::from([(0, 5), (1, 12), (2, 3)].map(|(index, offset)| (key("t", index), (offset, None))));
    let ends = [key("other", 0), key("t", 0), key("t", 1), key("t", 2), key("t", 3)].map(|key| (key, 10));
    let theirs = [(key("t", 0), 7), (key("t", 2), 3)];
    assert_eq!(
        share_groups::changes(&ours, &theirs.into(), &ends.into()),
        [(key("t", 0), 5), (key("t", 1), 10), (key("t", 3), 0)].into()
    );
}

#[test]
fn the_configs_of_a_group_are_returned_unless_they_have_changed_in_the_source() {
    let keys = ["consumer.a", "share.a", "share.b", "share.c", "streams.a"];
    let configs = |value: &str, overrides: &[bool]| {
        let configs =
            overrides.iter().map(|is_override| Config { value: value.to_owned(), is_override: *is_override });
        Configs::from_iter(keys.map(str::to_owned).into_iter().zip(configs))
    };
    let (ours, theirs) =
        (configs("1", &[true, true, false, false, true]), configs("2", &[true, false, true, false]));
    for (promoted, expected) in [("2", ["share.a share.b", ""]), ("1", ["share.a", "share.b"])] {
        let promoted = Overrides::from([("share.b".to_owned(), promoted.to_owned())]);
        let merged = group_configs::merge(&ours, &theirs, &promoted);
        assert_eq!(
            [merged.changes, merged.kept].map(|keys| Vec::from_iter(keys.into_keys()).join(" ")),
            expected
        );
    }
}

#[test]
fn offsets_that_have_changed_only_in_the_source_stay_there() {
    let (mut status, partition) = (mirror(vec![topic("t", MirrorState::Promoted)]), ("t".to_owned(), 0));
    status.topics[0].promoted_groups.entry("g".into()).or_default().offsets_checksum =
        checksums([(&partition, &5)])["t"];
    for (group, here, there, expected) in [
        ("g", 7, Some(5), "Commit"),
        ("g", 7, Some(7), "Commit"),
        ("g", 5, None, "Commit"),
        ("g", 5, Some(2), "Leave"),
        ("g", 5, Some(9), "Leave"),
        ("g", 7, Some(2), "Replace"),
        ("unrecorded", 5, Some(2), "Commit"),
    ] {
        let both = [Some(here), there]
            .map(|offset| Commits::from_iter(offset.map(|offset| (partition.clone(), (offset, None)))));
        let verdict = merge(&status, (group, "t"), both.each_ref());
        assert!(format!("{verdict:?}").starts_with(expected), "{here} {there:?}: {verdict:?}");
    }
}

#[test]
fn the_cut_over_waits_for_leaders_and_transactions() {
    let mut returned = [topic("t", MirrorState::Returned)];
    assert!(unsettled(&returned).is_empty());
    assert_eq!(unsettled(&[topic("t", MirrorState::Returning)]), ["a leader of t-0"]);
    returned[0].partitions[0].progress.as_mut().unwrap().open_transactions = 1;
    assert!(unsettled(&returned).concat().contains("transactions"));
}

#[test]
fn an_abort_leaves_complete_returns_alone_unless_it_selects_nothing_else() {
    let mut status = mirror(vec![topic("a", MirrorState::Returned), topic("b", MirrorState::Returned)]);
    status.topics[0].return_record.get_or_insert_default().is_complete = true;
    let aborted = |patterns: &[String]| names(&abortable(&status, patterns));
    assert_eq!([aborted(&[]), aborted(&["a".to_owned()])], [["b"], ["a"]]);
}
