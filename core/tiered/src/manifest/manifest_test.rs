//! The formats of the manifest, and its transitions against a model that has the epoch of each offset.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::{
    prelude::*,
    test_runner::{Config, RngSeed},
};
use quorate_consensus::ids::TopicId;

use super::{format::StoredHead, *};
use crate::envelope::{self, FormatError};

fn config() -> Config {
    Config { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

fn first(log_start: i64) -> RemoteLog {
    let partition = PartitionId { topic: TopicId(Uuid::from_u128(2)), index: 3 };
    let empty = RemoteLog::empty(Owner::new(Uuid::from_u128(1), partition, 4), "orders", Offset(log_start));
    empty.fenced(LeaderEpoch(5), 6).unwrap()
}

/// A segment of 100 bytes whose time is its end offset.
fn next_segment(log: &RemoteLog, records: i64) -> RemoteSegment {
    let end = log.end().plus(records);
    RemoteSegment::new(log.end()..end, 100, end.0 - 1, end.0, log.revision().writer, log.settled_attempts())
}

fn append(log: &RemoteLog, records: i64) -> RemoteLog {
    log.with_segment(next_segment(log, records), &[(log.leader_epoch(), Offset(0))]).unwrap()
}

/// Appends segments of ten records, and stores the pages.
fn fill(mut log: RemoteLog, segments: usize, pages: &mut BTreeMap<String, Bytes>) -> RemoteLog {
    for _ in 0..segments {
        log = append(&log, 10);
        pages.extend(log.new_page().map(|(name, page)| (name.key(log.owner()), page)));
    }
    log
}

fn reload(log: &RemoteLog, pages: &BTreeMap<String, Bytes>) -> Result<RemoteLog, FormatError> {
    let head = Manifest::decode(&log.encode())?;
    let pages: Vec<_> = head.page_keys().iter().map(|key| pages[key].clone()).collect();
    RemoteLog::assemble(head, &pages)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn the_stored_forms_stay_the_same() {
    let log = append(&first(7), 10).with_log_start(Offset(8));
    assert_eq!(
        hex(&log.encode()),
        "51554f524d414e49000000010a1000000000000000000000000000000001121000000000000000000000000000000002\
         180320042a066f7264657273300538014106000000000000004803500158086011686470117a04080510088a010c0807\
         10111801286430103811aece3b08"
    );
    let key = "topics/00000000000000000000000000000002/4/3/00000000000000000007.1-0";
    let segment = &log.segments()[0];
    assert_eq!([log.log_key(segment), log.meta_key(segment)], [format!("{key}.log"), format!("{key}.meta")]);
    let head = Manifest::decode(&log.encode()).unwrap();
    assert_eq!((head.topic_name(), head.log_start(), head.end()), ("orders", Offset(8), Offset(17)));
    assert_eq!((head.newest_ms(), head.size_bytes(), head.leader_epoch()), (Some(17), 100, LeaderEpoch(5)));

    let paged = fill(first(0), PAGE_SEGMENTS, &mut BTreeMap::new());
    let (name, page) = paged.new_page().unwrap();
    assert_eq!(name.to_string(), "00000000000000000000.1-999.page");
    assert_eq!(
        (page.len(), hex(&page[..14]), hex(&page[page.len() - 4..])),
        (20912, "51554f5250414745000000010a4b".to_owned(), "5e23d6b0".to_owned())
    );
    assert_eq!(
        hex(&paged.encode()),
        "51554f524d414e49000000010a1000000000000000000000000000000001121000000000000000000000000000000002\
         180320042a066f72646572733005380141060000000000000048e90750e80760904e68a08d0670904e7a020805820108\
         10904e180120e7078ccaae48"
    );
}

#[test]
fn pages_keep_the_head_small_and_are_dropped_with_their_last_segment() {
    let mut pages = BTreeMap::new();
    let log = fill(first(0), 2 * PAGE_SEGMENTS + 5, &mut pages);
    assert_eq!((pages.len(), reload(&log, &pages).as_ref()), (2, Ok(&log)));
    assert!(log.encode().len() < 400 && size_of::<RemoteSegment>() == 48);
    for (start, kept_pages) in [(9_999, 2), (10_000, 1), (19_995, 1), (20_000, 0), (30_000, 0)] {
        let next = log.with_log_start(Offset(start));
        let dropped = log.objects_below(Offset(start)).filter(|name| name.kind == ObjectKind::Page).count();
        assert_eq!(
            (Manifest::decode(&next.encode()).unwrap().page_keys().len(), dropped),
            (kept_pages, 2 - kept_pages)
        );
        assert_eq!(reload(&next, &pages), Ok(next));
    }
    let later = fill(log.with_log_start(Offset(20_025)), PAGE_SEGMENTS, &mut pages);
    assert_eq!((pages.len(), reload(&later, &pages)), (3, Ok(later)));

    let head = Manifest::decode(&log.encode()).unwrap();
    let [one, two] = [0, 1].map(|at| pages[&head.page_keys()[at]].clone());
    for wrong in [vec![one.clone()], vec![two.clone(), one.clone()], vec![one, two.slice(1..)]] {
        assert!(RemoteLog::assemble(head.clone(), &wrong).is_err());
    }
}

#[test]
fn a_transition_that_would_break_the_chain_is_refused() {
    let log = append(&first(0), 10);
    assert_eq!(log.fenced(LeaderEpoch(4), 0), Err(TransitionError::Fenced(LeaderEpoch(5))));
    let next = next_segment(&log, 10);
    let wrong = [
        RemoteSegment { base: Offset(9), ..next },
        RemoteSegment { base: Offset(11), ..next },
        RemoteSegment { end: Offset(10), ..next },
        RemoteSegment { bytes: 0, ..next },
        RemoteSegment { writer: 2, ..next },
        RemoteSegment { attempt: 0, ..next },
    ];
    for segment in wrong {
        assert!(
            matches!(log.with_segment(segment, &[]), Err(TransitionError::Discontinuous(_))),
            "{segment:?}"
        );
    }
    assert!(log.with_segment(next, &[(LeaderEpoch(4), Offset(0))]).is_err());
    assert_eq!(log.with_log_start(Offset(5)).with_log_start(Offset(2)).log_start(), Offset(5));
}

#[test]
fn a_manifest_at_its_limits_fits_into_an_object_and_refuses_more() {
    let (log, far) = (first(1 << 60), |count: usize| Offset((1 << 60) + count as i64));
    let epochs: Vec<_> = (0..=EPOCHS_MAX).map(|at| (LeaderEpoch((1 << 30) + at as i32), far(at))).collect();
    let full = log.with_segment(next_segment(&log, EPOCHS_MAX as i64), &epochs).unwrap();
    let refused = full.with_segment(next_segment(&full, 1), &epochs);
    assert_eq!(refused, Err(TransitionError::Full(EPOCHS_MAX, "leader epochs")));
    // A reference to a page, or a segment, takes less than 100 bytes.
    assert!(
        full.encode().len() + 100 * (PAGE_SEGMENTS + SEGMENTS_MAX / PAGE_SEGMENTS)
            < OBJECT_BYTES_MAX as usize
    );

    let full = RemoteLog::new(log.head.clone(), vec![next_segment(&log, 1); SEGMENTS_MAX]);
    let refused = full.with_segment(next_segment(&full, 1), &[]).err();
    assert_eq!(refused, Some(TransitionError::Full(SEGMENTS_MAX, "segments")));
}

#[test]
fn retention_removes_whole_segments_from_the_start_only() {
    let log = append(&append(&first(0), 10), 10);
    let log = log.with_segment(RemoteSegment { newest_ms: 0, ..next_segment(&log, 10) }, &[]).unwrap();
    let cases = [
        (None, 99, 0),
        (None, 100, 10),
        (None, u64::MAX, 30),
        (Some(90), 0, 0),
        (Some(89), 0, 10),
        (Some(89), 250, 20),
        (Some(79), 100, 30),
    ];
    for (retention_ms, excess, start) in cases {
        assert_eq!(
            log.retention_start(100, retention_ms, excess),
            Offset(start),
            "{retention_ms:?} {excess}"
        );
    }
    assert_eq!(log.with_log_start(Offset(15)).retention_start(0, None, 0), Offset(15));
}

#[test]
fn a_head_that_contradicts_itself_is_invalid() {
    let object = append(&append(&first(0), 10), 10).encode();
    let changes: [fn(&mut StoredHead); 9] = [
        |head| head.cluster.push(0),
        |head| head.log_start = 10,
        |head| head.end = 21,
        |head| head.tail[1].base = 9,
        |head| head.tail[1].writer = 2,
        |head| head.tail.clear(),
        |head| head.settled_attempts = 1,
        |head| head.epochs[0].start = 20,
        |head| head.size_bytes = 1,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut head = envelope::decode(*b"QUORMANI", &object).unwrap();
        change(&mut head);
        let loaded = Manifest::decode(&envelope::encode(*b"QUORMANI", &head))
            .and_then(|head| RemoteLog::assemble(head, &[]));
        assert!(matches!(loaded, Err(FormatError::Invalid(_))), "{number}: {loaded:?}");
    }
}

#[derive(Clone, Debug)]
enum Change {
    Fence(i32),
    /// For each record, whether it begins an epoch.
    Append(Vec<bool>),
    Start(i64),
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        1 => (0..3).prop_map(Change::Fence),
        4 => prop::collection::vec(prop::bool::weighted(0.2), 1..6).prop_map(Change::Append),
        2 => (0..9i64).prop_map(Change::Start),
    ]
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn transitions_agree_with_the_model(changes in prop::collection::vec(change(), 1..30)) {
        let (mut log, mut start, mut epoch_of) = (first(0), 0, Vec::<i32>::new());
        let (mut leader_epochs, mut objects) = (vec![(LeaderEpoch(0), Offset(0))], Vec::new());
        for change in changes {
            let before = log.clone();
            match change {
                Change::Fence(step) => log = log.fenced(LeaderEpoch(log.leader_epoch().0 + step), 0).unwrap(),
                Change::Append(records) => {
                    for begins_epoch in &records {
                        let (next, offset) = (leader_epochs.len() as i32, Offset(epoch_of.len() as i64));
                        leader_epochs.extend(begins_epoch.then_some((LeaderEpoch(next), offset)));
                        epoch_of.push(leader_epochs.len() as i32 - 1);
                    }
                    let segment = next_segment(&log, records.len() as i64);
                    objects.extend([ObjectKind::Log, ObjectKind::Meta].map(|kind| (segment.name(kind), segment.end)));
                    log = log.with_segment(segment, &leader_epochs).unwrap();
                }
                Change::Start(step) => {
                    start += step;
                    epoch_of.resize(epoch_of.len().max(start as usize), -1);
                    log = log.with_log_start(Offset(start));
                }
            }
            prop_assert_eq!(reload(&log, &BTreeMap::new()), Ok(log.clone()));
            prop_assert_eq!(log.revision().sequence, before.revision().sequence + 1);
            prop_assert_eq!((log.log_start().0, log.end().0), (start, epoch_of.len() as i64));
            for offset in (0..=log.end().0).map(Offset) {
                let expected = epoch_of.get(offset.0 as usize).filter(|_| offset.0 >= start);
                let segment = log.segment_of(offset);
                prop_assert_eq!(segment.map(|one| (one.base..one.end).contains(&offset)), expected.map(|_| true));
                let epoch = log.epochs().iter().rfind(|(_, first)| *first <= offset && offset < log.end());
                prop_assert_eq!(epoch.map(|(epoch, _)| &epoch.0), expected);
            }
            let dropped: Vec<_> = before.objects_below(log.log_start()).collect();
            for (name, end) in &objects {
                prop_assert_eq!(log.references(name), end.0 > start);
                prop_assert_eq!(dropped.contains(name), before.references(name) && !log.references(name));
            }
        }
    }

    #[test]
    fn a_changed_head_with_a_correct_checksum_is_refused_or_usable(
        edits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let object = append(&append(&first(3), 10), 10).encode();
        let mut framed = object[..object.len() - 4].to_vec();
        for (at, byte) in edits {
            *at.get_mut(&mut framed[12..]) = byte;
        }
        framed.extend(envelope::crc32c(&framed).to_be_bytes());
        if let Ok(log) = Manifest::decode(&framed).and_then(|head| RemoteLog::assemble(head, &[])) {
            prop_assert_eq!(log.segment_of(log.log_start()).is_some(), log.log_start() < log.end());
            prop_assert_eq!(reload(&log, &BTreeMap::new()), Ok(log));
        }
    }

    #[test]
    fn only_the_written_form_of_a_name_is_parsed(
        (base, writer, attempt) in (0..i64::MAX, any::<u32>(), any::<u32>()),
        (at, inserted) in (any::<prop::sample::Index>(), "[-+./a-z]"),
    ) {
        for kind in [ObjectKind::Log, ObjectKind::Meta, ObjectKind::Page] {
            let name = ObjectName::new(Offset(base), writer, attempt, kind);
            let mut text = name.to_string();
            prop_assert_eq!(ObjectName::parse(&text), Some(name));
            text.insert_str(at.index(text.len() + 1), &inserted);
            prop_assert_eq!(ObjectName::parse(&text), None);
        }
    }
}
