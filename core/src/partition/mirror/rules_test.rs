use std::time::Duration;

use quorate_protocol::{
    batch::{self, BatchError, BatchHeader},
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
    fetch_response::EpochEndOffset,
};
use uuid::Uuid;

use super::{
    batches::{Fetched, is_same, scan},
    catch_up::{CatchUp, check_gap},
    location::{Location, View, locate},
    verification::{Answer, Facts, Query, Step, Verdict, Verification},
};
use crate::{
    ids::{LeaderEpoch, NodeId, Offset, TopicId},
    log::EpochEntry,
    metadata::mirror::{HaltReason, OffsetRange},
    runtime::{Moment, Rng},
};

fn batch(offset: i64, epoch: i32, value: u8) -> Vec<u8> {
    let builder = BatchBuilder::new(Codec::None.into()).position(Offset(offset), LeaderEpoch(epoch));
    builder.simple(offset * 10, None, Some(&[value])).build_uncompressed()
}

/// A log with one batch for each character: a digit is its epoch, a letter another batch of epoch 1, `.` is deleted, `_`
/// compacted, `o` in an old format and `!` oversized. Timestamps are ten times the offsets.
struct Model {
    text: &'static str,
    batches: Vec<BatchHeader>,
    start: Offset,
    end: Offset,
}

impl Model {
    fn new(text: &'static str) -> Self {
        let kept = (0..).zip(text.bytes()).filter(|(_, kind)| !b"._".contains(kind));
        let epoch = |kind: u8| if kind.is_ascii_digit() { i32::from(kind - b'0') } else { 1 };
        let batches =
            kept.map(|(at, kind)| BatchHeader::parse(&batch(at, epoch(kind), kind)).unwrap()).collect();
        Self {
            text,
            batches,
            start: Offset(text.matches('.').count() as i64),
            end: Offset(text.len() as i64),
        }
    }

    fn epochs(&self) -> Vec<EpochEntry> {
        let firsts = self.batches.chunk_by(|one, next| one.leader_epoch == next.leader_epoch);
        firsts.map(|all| EpochEntry { epoch: all[0].leader_epoch, start: all[0].base_offset }).collect()
    }

    fn answer(&self, query: Query, current: LeaderEpoch, high_watermark: Offset) -> Answer {
        match query {
            Query::Earliest => Answer::Offset(self.start),
            Query::Latest => Answer::Offset(high_watermark),
            Query::Time(ms) => Answer::Offset(Offset(if ms / 10 < self.end.0 { ms / 10 } else { -1 })),
            Query::EpochEnd(epoch) => {
                let (below, above): (Vec<_>, Vec<_>) =
                    self.epochs().into_iter().partition(|one| one.epoch <= epoch);
                let found = below.last().filter(|_| epoch < current).map_or(epoch, |last| last.epoch);
                Answer::EpochEnd(Some(EpochEndOffset {
                    epoch: found,
                    end: above.first().map_or(self.end, |next| next.start),
                }))
            }
            Query::SourceBatch { offset, .. } if offset < self.start || offset > self.end => {
                Answer::OutOfRange
            }
            Query::SourceBatch { offset, .. } => {
                let first =
                    self.batches.iter().find(|one| (offset..high_watermark).contains(&one.base_offset));
                let first =
                    match first.map(|first| (self.text.as_bytes()[first.base_offset.0 as usize], first)) {
                        Some((b'!', _)) => return Answer::Oversized(1 << 30),
                        Some((b'o', _)) => Some(Err(BatchError::Magic(1))),
                        other => other.map(|(_, first)| Ok(*first)),
                    };
                Answer::SourceBatch { first, high_watermark }
            }
            Query::OwnBatch(end) => {
                Answer::OwnBatch(self.batches.iter().rfind(|one| one.base_offset < end).copied())
            }
        }
    }
}

/// The source has leader epoch 7. `change` also gets its high watermark.
fn verdict(own: &'static str, source: &'static str, change: fn(&mut Facts, &mut Offset)) -> String {
    compare(&Model::new(own), source, true, change)
}

/// Without `is_local`, only the bucket has the batches of `own`.
fn compare(own: &Model, source: &'static str, is_local: bool, change: fn(&mut Facts, &mut Offset)) -> String {
    let source = Model::new(source);
    let (source_epoch, mut high_watermark) = (LeaderEpoch(7), source.end);
    let (log_start, log_end, epochs) = (own.start, own.end, own.epochs());
    let mut facts =
        Facts { log_start, log_end, epochs, source_epoch, has_topic_id: true, ..Facts::default() };
    change(&mut facts, &mut high_watermark);
    let (mut verification, mut step) = Verification::begin(facts);
    loop {
        step = match step {
            Step::Ask(Query::OwnBatch(_)) if !is_local => verification.advance(Answer::OwnBatch(None)),
            Step::Ask(query) => {
                let log = if matches!(query, Query::OwnBatch(_)) { own } else { &source };
                verification.advance(log.answer(query, source_epoch, high_watermark))
            }
            Step::Done(Verdict::Continue { offset, omits_epoch }) => {
                return format!("from {offset}{}", if omits_epoch { " without epoch" } else { "" });
            }
            Step::Done(Verdict::Skipped(range)) => return format!("skips {}..{}", range.start, range.end),
            Step::Done(Verdict::Diverged(halt) | Verdict::Halt(halt)) => {
                return format!("{:?} {:?}", halt.reason(), halt.common_end);
            }
            Step::Done(Verdict::Retry(_)) => return "retry".to_owned(),
        }
    }
}

#[test]
fn a_log_continues_or_diverges_at_the_confirmed_common_end() {
    for (own, source, expected) in [
        ("1122", "112233", "from 4"),
        ("1122", "....33", "from 4"),
        ("1122", "112_33", "from 4"),
        ("1122", "11__33", "from 4 without epoch"),
        ("1122", "...._3", "from 4"),
        ("1122", ".....3", "skips 4..5"),
        ("....", "111133", "from 4"),
        ("....", "111", "Diverged None"),
        // An unclean election, also with several epochs on both sides.
        ("1122", "112333", "Diverged Some(3)"),
        ("1122", "111133", "Diverged Some(2)"),
        ("113355", "112244", "Diverged Some(2)"),
        // After a promotion, this log has epochs that the source has not reached.
        ("1189", "111111", "Diverged Some(2)"),
        ("99", "11", "Diverged Some(0)"),
        ("..99", "1111", "Diverged None"),
        // The epochs agree, and the batches do not.
        ("1111", "111a", "Diverged None"),
        ("1122", "1a33", "Diverged None"),
        ("1122", "1o33", "Diverged None"),
        ("11122", "...33", "Diverged None"),
    ] {
        assert_eq!(verdict(own, source, |_, _| {}), expected, "{own} against {source}");
    }
    assert_eq!(verdict("1111", "aaaaa", |facts, _| facts.has_topic_id = false), "TopicRecreated None");
    assert_eq!(verdict("1111", "", |facts, _| facts.has_topic_id = false), "TopicRecreated None");
    assert_eq!(verdict("1122", "1122", |_, high_watermark| *high_watermark = Offset(2)), "retry");
}

#[test]
fn a_log_whose_batches_are_in_the_bucket_is_compared_by_its_epochs() {
    for (source, expected) in
        [("112233", "from 4"), ("....33", "from 4"), (".....3", "skips 4..5"), ("112333", "Diverged None")]
    {
        assert_eq!(compare(&Model::new("1122"), source, false, |_, _| {}), expected, "{source}");
    }
}

#[test]
fn a_log_restarts_only_at_its_first_start_or_after_a_report() {
    assert_eq!(verdict("", "..11", |facts, _| facts.is_first_start = true), "from 2");
    assert_eq!(verdict("", "..11", |_, _| {}), "skips 0..2");
    assert_eq!(verdict("11", "...1", |facts, _| facts.followed_ms = Some(11)), "Diverged None");
    assert_eq!(verdict("11", "...1", |facts, _| facts.followed_ms = Some(9)), "skips 2..3");
    assert_eq!(verdict("1", "....1", |facts, _| facts.skipped = Some(OffsetRange::new(1, 3))), "from 3");
    assert_eq!(verdict("1", "....1", |facts, _| facts.skipped = Some(OffsetRange::new(0, 3))), "skips 1..4");
    assert_eq!(verdict("", ".111", |facts, _| (facts.is_first_start, facts.from_ms) = (true, 20)), "from 2");
    assert_eq!(verdict("", ".111", |facts, _| (facts.is_first_start, facts.from_ms) = (true, 90)), "from 4");
    // A log that has begun skips old formats, and no record because of its timestamp.
    assert_eq!(verdict(".", ".111", |facts, _| facts.from_ms = 30), "from 1");
    assert_eq!(verdict(".", ".oo1", |facts, _| facts.from_ms = 30), "from 3");
}

#[test]
fn a_topic_that_existed_here_continues_only_a_source_with_its_history() {
    for (own, source, expected) in [
        ("11", "1111", "from 2"),
        ("11", "1_22", "from 2"),
        ("11", "a_aa", "Diverged None"),
        ("11", "..22", "Diverged None"),
        ("122", "1__13", "Diverged Some(1)"),
        ("..", "aaaa", "Diverged None"),
        ("..", "..11", "from 2"),
    ] {
        assert_eq!(verdict(own, source, |facts, _| facts.followed_ms = Some(99)), expected, "{source}");
    }
}

#[test]
fn only_the_partition_with_the_oversized_batch_halts() {
    for (source, expected) in [("11!", "Oversized None"), ("111!", "from 2"), ("11", "from 2")] {
        assert_eq!(verdict("11", source, |facts, _| facts.may_be_oversized = true), expected);
    }
}

#[test]
fn a_partition_is_missing_only_if_no_view_may_have_it() {
    let id = |number| Some(TopicId(Uuid::from_u128(number)));
    let led = |topic, node, epoch| View {
        error: ErrorCode::NONE,
        topic_id: id(topic),
        leader: Some((Some(NodeId(node)), LeaderEpoch(epoch))),
    };
    let failed = |error| View { error, topic_id: None, leader: None };
    let (unknown, denied) =
        (failed(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), failed(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    let offline = View { leader: Some((None, LeaderEpoch(9))), ..led(1, 1, 1) };
    for (views, expected) in [
        (&[unknown, led(1, 3, 4), led(1, 2, 5), led(2, 1, 6)][..], Ok(2)),
        (&[led(1, 1, 1), offline], Err(None)),
        (&[unknown, denied], Err(None)),
        (&[unknown], Err(Some(HaltReason::TopicDeleted))),
        (&[unknown, led(2, 1, 0)], Err(Some(HaltReason::TopicRecreated))),
        (&[View { leader: None, ..offline }], Err(Some(HaltReason::Diverged))),
    ] {
        let found = match locate(views, id(1)) {
            Location::Found(leader) => Ok(leader.node.0),
            Location::Unavailable(_) => Err(None),
            Location::Missing(halt) => Err(Some(halt.reason())),
        };
        assert_eq!(found, expected, "{views:?}");
    }
}

const FETCHED: Fetched =
    Fetched { offset: Offset(5), leader_epoch: LeaderEpoch(1), high_watermark: Offset(9), is_first: true };

#[test]
fn a_scan_ends_before_an_invalid_batch_and_fails_at_it() {
    let end = |records: &[u8], fetched| {
        let scanned = scan(records, fetched).map_err(|halt| halt.reason())?;
        Ok(scanned.map(|scanned| (scanned.last.next_offset().0, scanned.first_gap.map(|gap| gap.0))))
    };
    let (good, mut old) = (batch(5, 1, 0), batch(6, 1, 0));
    old[16] = 1;
    assert_eq!(end(&[good.clone(), batch(7, 1, 0)].concat(), FETCHED), Ok(Some((8, Some(6)))));
    for (bad, reason) in [
        (old, HaltReason::OldFormat),
        (batch(4, 1, 0), HaltReason::Damaged),
        (batch(9, 1, 0), HaltReason::Damaged),
        (batch(6, 2, 0), HaltReason::Damaged),
        (good[..65].to_vec(), HaltReason::Damaged),
    ] {
        assert_eq!(end(&[&good[..], &bad].concat(), FETCHED), Ok(Some((6, None))));
        assert_eq!(end(&bad, FETCHED), Err(reason));
    }
    assert_eq!(end(&good[..65], Fetched { is_first: false, ..FETCHED }), Ok(None));
}

#[test]
fn a_scan_of_changed_bytes_stays_within_them_and_advances() {
    let (rng, valid) = (Rng::seeded(1), [batch(5, 1, 0), batch(6, 1, 0), batch(7, 1, 0)].concat());
    for _ in 0..5000 {
        let mut records = valid[..=rng.below(valid.len() as u64) as usize].to_vec();
        let at = rng.below(records.len() as u64) as usize;
        records[at] = rng.below(256) as u8;
        if let Ok(Some(scanned)) = scan(&records, FETCHED) {
            assert!(scanned.bytes <= records.len() && scanned.last.next_offset() > FETCHED.offset);
        }
    }
}

#[test]
fn a_thinned_batch_is_a_gap_and_the_same_batch() {
    let mut bytes = batch(5, 1, 0);
    let thinned = BatchHeader { last_offset_delta: 1, ..BatchHeader::parse(&bytes).unwrap() };
    batch::rewrite(&mut bytes, &thinned);
    assert_eq!(scan(&bytes, FETCHED).unwrap().unwrap().first_gap, Some(Offset(5)));
    let whole = BatchHeader { count: 2, crc: 1, ..thinned };
    assert!(is_same(&whole, &thinned) && !is_same(&whole, &BatchHeader { crc: 2, ..whole }));
}

#[test]
fn a_gap_halts_a_copy_that_was_behind_for_longer_than_tombstones_last() {
    let at = |seconds| Moment(0).plus(Duration::from_secs(seconds));
    let lag = |catch_up: CatchUp, durable| catch_up.lag(durable, (at(100), 100_000)).as_secs();
    let mut catch_up = CatchUp::default();
    assert_eq!(
        (lag(catch_up, [Some(70_000), Some(5)]), lag(catch_up, [None, Some(3_700_001)])),
        (30, u64::MAX)
    );
    assert_eq!(lag(catch_up, [None, Some(400_000)]), 300, "this node's clock is behind");
    // The copy is never at the end, and passes the earlier ends.
    for (end, source_end, seconds, expected) in
        [(0, 10, 10, 100), (9, 20, 20, 100), (15, 30, 30, 90), (30, 30, 40, 60)]
    {
        catch_up.observe(Offset(end), Offset(source_end), at(seconds));
        assert_eq!(lag(catch_up, [Some(0), None]), expected);
    }
    let check = |ms| check_gap(Offset(3), Duration::from_secs(1), ms).map_err(|halt| halt.reason());
    assert_eq!((check(1000), check(999)), (Ok(()), Err(HaltReason::MissedTombstones)));
}
