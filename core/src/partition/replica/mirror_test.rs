//! Replicas whose leader copies another cluster: appends, leader epochs, the log start offset and refusals.

use quorate_protocol::batch::{BatchError, patch_position};

use super::*;
use crate::{
    log::{LogConfig, ReadRequest},
    metadata::mirror::{EPOCH_DISTANCE, EPOCH_DISTANCE_MIN, MirrorState},
};

#[path = "promotion_test.rs"]
mod promotion;
#[path = "resync_test.rs"]
mod resync;

/// Three replicas of a mirrored partition.
struct Mirrored {
    bench: Bench,
    mirror: PartitionMirror,
}

impl std::ops::Deref for Mirrored {
    type Target = Bench;

    fn deref(&self) -> &Bench {
        &self.bench
    }
}

impl Mirrored {
    fn new() -> Self {
        let mut copy =
            Self { bench: Bench::new(DurabilityLevel::Synced), mirror: PartitionMirror::default() };
        copy.bench.state.leader_epoch.0 = EPOCH_DISTANCE;
        copy.set(MirrorState::Mirroring);
        copy
    }

    fn with(log: LogConfig) -> Self {
        let mut copy = Self::new();
        copy.bench.settings.log = log;
        copy.replicas.iter().for_each(|replica| replica.reconfigure(copy.settings, PartitionEpoch(0)));
        copy
    }

    fn apply(&self, node: NodeId) {
        self.at(node).apply_with_mirror(&self.state, self.mirror, &[], broker_epoch_of);
    }

    fn elect(&mut self, leader: NodeId) {
        self.bench.elect(leader, &NODES);
        NODES.into_iter().for_each(|node| self.apply(node));
    }

    fn set(&mut self, state: MirrorState) {
        if state == MirrorState::Promoted {
            let (epoch, end) = (LeaderEpoch(self.state.leader_epoch.0 + 1), self.leader().progress().log_end);
            self.mirror.promotion = Some(EpochEndOffset { epoch, end });
        }
        self.mirror.state = Some(state);
        self.elect(self.state.leader);
    }

    /// Cuts the power of a node, and starts it again.
    fn restart(&mut self, node: NodeId) {
        self.at(node).mark_removed();
        self.disks[index(node)].crash(Crash::PowerLoss);
        self.bench.replicas[index(node)] = self.open(node, PageCache::Lost);
        self.apply(node);
        assert!(!self.at(node).progress().is_out_of_service);
    }

    /// Returns the size of the appended batches.
    fn copy(&self, batches: &[Vec<u8>], source_start: i64) -> Result<usize, MirrorError> {
        let position = self.leader().mirror().position().unwrap();
        Ok(self.leader().mirror().append(&position, &batches.concat(), Offset(source_start))?.bytes)
    }

    fn start_at(&self, offset: i64) {
        self.leader()
            .mirror()
            .restart_at(&self.leader().mirror().position().unwrap(), Offset(offset))
            .unwrap();
    }

    /// Returns the log start offset, the high watermark and the log end offset.
    fn offsets(&self, node: NodeId) -> [i64; 3] {
        let Progress { log_start, high_watermark, log_end, .. } = self.at(node).progress();
        [log_start.0, high_watermark.0, log_end.0]
    }

    async fn assert_replicated(&self, batches: &[Vec<u8>]) {
        self.catch_up().await;
        for node in NODES {
            let (mut bytes, [start, committed, end]) = (Vec::new(), self.offsets(node));
            let mut from = Offset(start);
            while from.0 < end {
                let request =
                    ReadRequest { from, below: Offset(end), max_bytes: u32::MAX, at_least_one: true };
                let read = self.at(node).with_log(|log, _| log.read(request)).unwrap();
                bytes.extend(read.region.unwrap().read().unwrap());
                from = Batches::of(&bytes).last().unwrap().unwrap().header().next_offset();
            }
            assert_eq!((bytes, committed), (batches.concat(), end), "node {node}");
        }
    }
}

fn placed(mut batch: Vec<u8>, base: i64, epoch: i32) -> Vec<u8> {
    patch_position(&mut batch, Offset(base), LeaderEpoch(epoch)).unwrap();
    batch
}

/// Returns a batch of the source with two old records.
fn foreign(base: i64, epoch: i32, key: &str) -> Vec<u8> {
    let builder = BatchBuilder::new(Codec::None.into()).simple(5, Some(key.as_bytes()), Some(b"1"));
    placed(builder.simple(5, Some(key.as_bytes()), Some(b"2")).build_uncompressed(), base, epoch)
}

fn query(from: i64, last_epoch: i32) -> FetchQuery {
    let (from, leader_epoch, last_epoch) = (Offset(from), LeaderEpoch::NONE, LeaderEpoch(last_epoch));
    FetchQuery {
        reader: Reader::Consumer,
        from,
        leader_epoch,
        last_epoch,
        max_bytes: 100,
        at_least_one: true,
    }
}

#[tokio::test(start_paused = true)]
async fn batches_are_stored_unchanged_across_leader_changes_and_power_cuts() {
    let mut copy = Mirrored::with(LogConfig { segment_bytes: 200, ..LogConfig::default() });
    let emptied = quorate_protocol::record_filter::without_records(
        Batches::of(&foreign(20, 3, "a")).next().unwrap().unwrap().header(),
    );
    let far = 1 << 33;
    let batches = [
        foreign(4, -1, "a"),
        foreign(6, 0, "b"),
        foreign(12, 3, &"large".repeat(100)),
        emptied,
        foreign(far, 3, "c"),
        foreign(far + 2, 7, "d"),
    ];
    for (count, leader) in (1..=batches.len()).zip(NODES.into_iter().cycle()) {
        copy.elect(leader);
        assert_eq!(copy.copy(&batches[..count], 0).unwrap(), batches[count - 1].len());
        copy.assert_replicated(&batches[..count]).await;
        NODES.into_iter().for_each(|node| copy.restart(node));
    }
    copy.assert_replicated(&batches).await;
    let epochs: Vec<_> =
        copy.leader().mirror().epochs().iter().map(|entry| (entry.epoch.0, entry.start.0)).collect();
    assert_eq!(epochs, [(0, 6), (3, 12), (7, far + 2)]);
    let below = |offset| {
        copy.leader().mirror().last_batch_below(Offset(offset)).unwrap().map(|last| last.base_offset.0)
    };
    assert_eq!(
        [4, 5, 12, 13, far, i64::MAX].map(below),
        [None, Some(4), Some(6), Some(12), Some(20), Some(far + 2)]
    );
}

#[tokio::test(start_paused = true)]
async fn an_append_ends_before_a_bad_batch_and_fails_only_if_that_is_the_first() {
    let (mut damaged, mut old) = (foreign(2, 3, "b"), foreign(2, 3, "b"));
    (damaged[65], old[16]) = (0xff, 1);
    let close = EPOCH_DISTANCE + 1 - EPOCH_DISTANCE_MIN + 1;
    type Expected = fn(Result<usize, MirrorError>) -> bool;
    let cases: [(Vec<u8>, Expected); 8] = [
        (damaged, |got| matches!(got, Err(MirrorError::Damaged { reason: BatchError::Checksum { .. }, .. }))),
        (old, |got| matches!(got, Err(MirrorError::OldFormat(Offset(2))))),
        (foreign(2, -1, "b"), |got| matches!(got, Err(MirrorError::OldFormat(Offset(2))))),
        (foreign(2, 2, "b"), |got| matches!(got, Err(MirrorError::Diverged(_)))),
        (foreign(1, 3, "b"), |got| matches!(got, Err(MirrorError::Diverged(_)))),
        (foreign(2, close, "b"), |got| matches!(got, Err(MirrorError::EpochTooClose(_)))),
        (foreign(2, 3, "b")[..70].to_vec(), |got| matches!(got, Ok(0))),
        (foreign(1 << 31, 3, "b"), |got| matches!(got, Ok(1..))),
    ];
    for (at, (second, is_expected)) in cases.into_iter().enumerate() {
        let (copy, batches) = (Mirrored::new(), [foreign(0, 3, "a"), second]);
        assert_eq!(copy.copy(&batches, 0).unwrap(), batches[0].len(), "{at}");
        assert_eq!(copy.leader().traffic.counts().produced_records, 2);
        assert!(is_expected(copy.copy(&batches, 0)), "{at}");
    }
    assert!(Mirrored::new().copy(&[foreign(0, close - 1, "a")], 0).unwrap() > 0);
}

#[tokio::test(start_paused = true)]
async fn a_response_for_an_older_position_or_epoch_is_never_appended() {
    let mut copy = Mirrored::new();
    let changes: [fn(&mut Mirrored); 4] = [
        |copy| _ = copy.copy(&[foreign(0, 3, "a")], 0),
        |copy| copy.elect(NODES[0]),
        |copy| [MirrorState::Stopped, MirrorState::Mirroring].into_iter().for_each(|state| copy.set(state)),
        |copy| copy.set(MirrorState::Stopped),
    ];
    for change in changes {
        let position = copy.leader().mirror().position().unwrap();
        change(&mut copy);
        let appended = copy.leader().mirror().append(&position, &foreign(2, 3, "b"), Offset(2));
        assert!(matches!(appended, Err(MirrorError::StalePosition)));
        assert!(matches!(
            copy.leader().mirror().restart_at(&position, Offset(9)),
            Err(MirrorError::StalePosition)
        ));
    }
    assert_eq!(NODES.map(|node| copy.at(node).mirror().position()), [None; 3]);
    copy.set(MirrorState::Mirroring);
    copy.copy(&[foreign(2, 3, "b")], 0).unwrap();
    copy.assert_replicated(&[foreign(0, 3, "a"), foreign(2, 3, "b")]).await;
}

#[tokio::test(start_paused = true)]
async fn followers_truncate_what_an_earlier_leader_has_not_committed() {
    for epoch in [3, -1] {
        let mut copy = Mirrored::new();
        copy.copy(&[foreign(0, epoch, "a")], 0).unwrap();
        copy.catch_up().await;
        copy.copy(&[foreign(2, epoch, "compacted since")], 0).unwrap();
        copy.fetch(NODES[2]).unwrap();
        copy.elect(NODES[1]);
        copy.copy(&[foreign(6, epoch, "b")], 0).unwrap();
        copy.assert_replicated(&[foreign(0, epoch, "a"), foreign(6, epoch, "b")]).await;
        assert_eq!(copy.at(NODES[2]).full_truncations(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_own_epoch_begins_at_the_current_log_end_and_consumers_beyond_it_wait() {
    let mut copy = Mirrored::new();
    copy.copy(&[foreign(0, 3, "a"), foreign(2, 5, "b"), foreign(4, 5, "c")], 0).unwrap();
    copy.catch_up().await;
    let (own, leader) = (copy.state.leader_epoch.0, copy.leader().clone());
    let pair = |end: Option<EpochEndOffset>| end.map(|end| (end.epoch.0, end.end.0));
    let end = |epoch| pair(leader.epoch_end(LeaderEpoch::NONE, LeaderEpoch(epoch)).unwrap());
    let expected = [None, Some((3, 2)), Some((5, 6)), Some((5, 6)), Some((own, 6)), None];
    assert_eq!([-1, 4, 5, 6, own, own + 1].map(end), expected);
    let read = |from, epoch| {
        leader.read(&query(from, epoch)).map(|read| pair(read.diverging)).map_err(|error| error.error_code())
    };
    assert_eq!([read(6, 5), read(4, 3), read(7, 3)], [Ok(None), Ok(Some((3, 2))), Ok(Some((3, 2)))]);
    for state in [MirrorState::Mirroring, MirrorState::Stopped] {
        copy.set(state);
        assert_eq!([read(7, -1), read(7, 5), read(7, 6)], [Err(ErrorCode::OFFSET_NOT_AVAILABLE); 3]);
    }
    copy.set(MirrorState::Promoted);
    assert_eq!([read(7, -1), read(7, 5)], [Err(ErrorCode::OFFSET_OUT_OF_RANGE), Ok(Some((5, 6)))]);
}

#[tokio::test(start_paused = true)]
async fn only_the_start_of_the_source_deletes_records_and_not_beyond_the_high_watermark() {
    let (retention_ms, retention_bytes) = (Some(1), Some(1));
    let log = LogConfig {
        segment_bytes: 200,
        segment_ms: 10,
        retention_ms,
        retention_bytes,
        ..LogConfig::default()
    };
    let copy = Mirrored::with(log);
    for base in [0, 2, 4, 6] {
        copy.copy(&[foreign(base, 3, "a")], 0).unwrap();
    }
    copy.catch_up().await;
    assert_eq!(copy.leader().with_log(|log, _| log.segment_count()), 2, "old timestamps roll no segment");
    assert_eq!(NODES.map(|node| copy.at(node).expire().unwrap().segments), [0; 3]);
    copy.copy(&[], 5).unwrap();
    assert_eq!((copy.leader().expire().unwrap().segments, copy.offsets(NODES[0])), (1, [5, 8, 8]));
    copy.copy(&[foreign(8, 3, "a")], 10).unwrap();
    assert_eq!(copy.offsets(NODES[0]), [8, 8, 10]);
    copy.catch_up().await;
    for node in NODES {
        copy.at(node).expire().unwrap();
        assert_eq!((copy.offsets(node), copy.at(node).with_log(|log, _| log.size_bytes())), ([10; 3], 0));
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_or_overtaken_log_starts_at_a_higher_offset_durably() {
    let mut copy = Mirrored::new();
    for start in [100, 201] {
        copy.start_at(start);
        copy.restart(NODES[0]);
        assert_eq!(copy.offsets(NODES[0]), [start; 3]);
        assert!(
            copy.leader().mirror().replicated_end() < Offset(start)
                && copy.leader().progress().has_first_records(&copy.leader().state.lock().mirror)
        );
        copy.catch_up().await;
        assert_eq!(copy.leader().mirror().replicated_end(), Offset(start));
        assert!(!copy.leader().progress().has_first_records(&copy.leader().state.lock().mirror));
        // The second start is inside of the batch.
        let batches = [foreign(start / 2 * 2, 3, "a")];
        copy.copy(&batches, 0).unwrap();
        copy.assert_replicated(&batches).await;
        assert_eq!(NODES.map(|node| copy.offsets(node)[0]), [start; 3]);
    }
    copy.start_at(202);
    assert_eq!(copy.offsets(NODES[0]), [201, 202, 202]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_restarted_alone_follows_the_next_leader() {
    let mut copy = Mirrored::new();
    copy.copy(&[foreign(0, 3, "a")], 0).unwrap();
    copy.catch_up().await;
    copy.start_at(100);
    copy.copy(&[foreign(100, 4, "b")], 100).unwrap();
    copy.elect(NODES[1]);
    copy.catch_up().await;
    copy.start_at(100);
    copy.copy(&[foreign(100, 4, "b")], 100).unwrap();
    copy.assert_replicated(&[foreign(100, 4, "b")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_without_epochs_diverges_only_with_local_batches() {
    let copy = Mirrored::new();
    copy.copy(&[foreign(0, 3, "a"), foreign(2, 3, "b")], 0).unwrap();
    let reader = reader(NODES[1], broker_epoch_of(NODES[1]).unwrap());
    let query = FetchQuery { reader, leader_epoch: copy.state.leader_epoch, ..query(4, -1) };
    let diverging_end = |local_start| {
        let located = copy.leader().locate_for(&query, Isolation::ReadUncommitted, Offset(local_start));
        let Ok(Located::Local(read)) = located else { panic!("no local read") };
        read.diverging.map(|diverging| diverging.end)
    };
    assert_eq!([diverging_end(2), diverging_end(4)], [Some(Offset(0)), None]);
}
