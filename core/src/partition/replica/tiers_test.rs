//! Replicas of a tiered partition, with a manifest in memory: uploads, local deletion and retention.

use std::collections::BTreeMap;

use quorate_protocol::{
    fetch::FetchPartition,
    fetch_response::FetchedPartition,
    topics::TopicRef,
    transaction::{Marker, TransactionResult, TransactionVersion},
};

use super::*;
use crate::{
    log::{CopyLag, LogConfig},
    partition::{tier_settings::TierSettings, unknown_producers::ProducingSince},
    runtime::Disk as _,
    tiered::{
        manifest::{Owner, RemoteLog, RemoteSegment},
        segment::{SegmentMeta, SegmentMetaBuilder},
    },
};

#[path = "attach_test.rs"]
mod attach_test;

const DIR: &str = "/data/orders-0";
const CHECKPOINT: &str = "/data/orders-0/tiered-storage-checkpoint";

/// Three replicas that keep no uploaded segment on their disks.
struct Tiered {
    bench: Bench,
    tiering: TierSettings,
    remote: Arc<RemoteLog>,
    /// By the end offset of their segments.
    metas: BTreeMap<Offset, SegmentMeta>,
    is_bucket_down: bool,
}

impl std::ops::Deref for Tiered {
    type Target = Bench;

    fn deref(&self) -> &Bench {
        &self.bench
    }
}

impl Tiered {
    fn new() -> Self {
        let bench = Bench::new(DurabilityLevel::Synced);
        let tiering = TierSettings {
            tiered_epoch: 1,
            local_retention_ms: None,
            local_retention_bytes: Some(0),
            copy_lag: CopyLag::NONE,
            is_copy_disabled: false,
            segment_ms: 3_600_000,
            starts_at_tiered_end: true,
        };
        let owner = Owner::new(uuid::Uuid::nil(), bench.leader().partition, 1);
        let remote = Arc::new(RemoteLog::empty(owner, "orders", Offset(0)));
        let mut tiered = Self { bench, tiering, remote, metas: BTreeMap::new(), is_bucket_down: false };
        tiered.configure(|_, _| {});
        tiered.attach().unwrap();
        tiered
    }

    fn configure(&mut self, change: impl FnOnce(&mut Settings, &mut TierSettings)) {
        change(&mut self.bench.settings, &mut self.tiering);
        for replica in &self.replicas {
            replica.reconfigure(self.settings, PartitionEpoch(0));
            replica.tiering().configure(usage(Some(self.tiering), self.tiering.tiered_epoch));
        }
    }

    fn attach(&mut self) -> Result<(), AttachError> {
        self.remote = Arc::new(self.remote.fenced(self.state.leader_epoch, 0).unwrap());
        let last = self.remote.segments().last().map(|last| &self.metas[&last.end]);
        self.leader().tiering().attach(self.state.leader_epoch, self.remote.clone(), last)
    }

    fn elect(&mut self, leader: NodeId) {
        self.bench.elect(leader, &NODES);
        self.apply_state();
    }

    /// Appends a batch for each value, and seals the leader's segment.
    async fn segment(&self, values: &[&str]) {
        for value in values {
            self.leader().append_as_leader(&batch(value), Acks::All).unwrap();
        }
        self.leader().tiering().roll_to_free_space(1);
        self.replicate(&NODES).await;
    }

    fn next_upload(&self) -> Option<Upload> {
        self.leader().tiering().next_upload(self.state.leader_epoch).unwrap()
    }

    /// Stores all due segments, and returns the tiered end offset.
    fn store(&mut self) -> i64 {
        if self.leader().progress().log_start > self.remote.log_start() {
            self.commit(self.remote.with_log_start(self.leader().progress().log_start));
        }
        while let Some(Upload { region, base, end, newest_ms, epochs, producer_snapshot, aborted }) =
            self.next_upload()
        {
            let mut builder = SegmentMetaBuilder::new();
            builder.push(&region.read().unwrap()).unwrap();
            let meta = builder.finish(producer_snapshot, aborted).unwrap();
            let (writer, attempt) = (self.remote.revision().writer, self.remote.settled_attempts());
            let segment =
                RemoteSegment::new(base..end, meta.bytes(), meta.max_timestamp(), newest_ms, writer, attempt);
            self.metas.insert(end, meta);
            self.commit(self.remote.with_segment(segment, &epochs).unwrap());
        }
        self.remote.end().0
    }

    fn commit(&mut self, remote: RemoteLog) {
        self.remote = Arc::new(remote);
        self.leader().tiering().committed(self.state.leader_epoch, self.remote.clone());
    }

    /// Stores all due segments, and applies the retention on all replicas.
    async fn tier(&mut self) {
        self.store();
        self.replicate(&NODES).await;
        self.replicas.iter().for_each(|replica| _ = replica.expire().unwrap());
    }

    async fn replicate(&self, nodes: &[NodeId]) {
        for node in nodes.iter().cycle().take(6 * nodes.len()) {
            if *node != self.state.leader {
                self.follow(*node);
            }
            self.sync(*node).await;
        }
    }

    /// Sends one Fetch of a follower, and applies the response as its fetcher does. Returns the error code.
    fn follow(&self, node: NodeId) -> ErrorCode {
        let (follower, position) = (self.at(node), self.at(node).position().unwrap());
        let mut reader = reader(node, broker_epoch_of(node).unwrap());
        if let Reader::Replica { log_start, synced_end, .. } = &mut reader {
            (*log_start, *synced_end) = (position.log_start, Some(position.synced_end));
        }
        let Position { offset: from, leader_epoch, last_epoch, .. } = position;
        let query =
            FetchQuery { reader, from, leader_epoch, last_epoch, max_bytes: 1 << 20, at_least_one: true };
        let local_start = follower.tiering().local_start().unwrap_or_default();
        let read = match self.leader().locate_for(&query, Isolation::ReadUncommitted, local_start) {
            Err(FetchError::OutOfRange { start, .. }) => {
                follower.truncate_fully_and_start_at(&position, start, false).unwrap();
                return ErrorCode::OFFSET_OUT_OF_RANGE;
            }
            read => read.unwrap(),
        };
        let is_remote = matches!(read, Located::Remote { .. });
        let (Located::Local(read) | Located::Remote { offsets: read, .. }) = read;
        let topic = TopicRef::Id(TopicId::default());
        let wanted = FetchPartition {
            local_start: follower.tiering().local_start(),
            ..FetchPartition::new(topic.clone(), 0, from, 0)
        };
        let LogReadResult { high_watermark, log_start, diverging, .. } = read;
        let mut fetched = FetchedPartition {
            high_watermark,
            log_start,
            diverging,
            ..FetchedPartition::failed(topic, 0, ErrorCode::NONE)
        };
        self.leader().tiering().complete_response(node, &wanted, is_remote, &mut fetched);
        if let Some(start) = follower.tiering().begin_start(&position, &fetched) {
            assert_eq!(follower.position(), None, "it does not fetch meanwhile");
            let end = start.last_segment(&self.remote).unwrap().end;
            if !self.is_bucket_down {
                let _ = start.complete(&self.remote, end, &self.metas[&end]);
            }
        } else if let Some(diverging) = diverging {
            follower.truncate(&position, diverging).unwrap();
        } else {
            let records = read.region.map(|region| region.read().unwrap()).unwrap_or_default();
            follower
                .append_with_tiers(&position, &FetchedData::of(&fetched, &records), fetched.tiers)
                .unwrap();
        }
        fetched.error
    }

    /// Cuts the power of a node, and starts it again after `change` to its disk.
    fn restart(&mut self, node: NodeId, change: impl FnOnce(&SimulatedDisk)) {
        self.at(node).mark_removed();
        self.disks[index(node)].crash(Crash::PowerLossDuringWriteback);
        change(&self.disks[index(node)]);
        self.bench.replicas[index(node)] = self.open(node, PageCache::Lost);
        self.at(node).tiering().configure(usage(Some(self.tiering), self.tiering.tiered_epoch));
        self.at(node).apply_partition_state(&self.state, broker_epoch_of);
        assert!(!self.at(node).progress().is_out_of_service);
    }

    fn erase(&mut self, node: NodeId) {
        self.restart(node, |disk| {
            disk.remove_dir_all(DIR.as_ref()).unwrap();
            disk.mount(DIR.as_ref()).unwrap();
        });
    }

    /// Returns the log start offset, the local start and the log end offset.
    fn offsets(&self, node: NodeId) -> [i64; 3] {
        let progress = self.at(node).progress();
        [progress.log_start.0, self.at(node).tiering().local_start().unwrap().0, progress.log_end.0]
    }

    fn epochs(&self, node: NodeId) -> Vec<(i32, i64)> {
        self.at(node).mirror().epochs().iter().map(|entry| (entry.epoch.0, entry.start.0)).collect()
    }

    fn producers(&self, node: NodeId) -> Vec<u8> {
        self.at(node).with_log(|_, producers| producers.encode())
    }

    fn begin(&self, producer: i64) {
        self.write_in_transaction(producer, 0).unwrap();
    }

    /// Returns whether the batch counts as a duplicate.
    fn write_in_transaction(&self, producer: i64, sequence: i32) -> Result<bool, ErrorCode> {
        let (producer, builder) = (ProducerId(producer), BatchBuilder::new(Codec::None.into()));
        let data = builder
            .producer(producer, 0, sequence)
            .transactional()
            .simple(1_000_000, None, None)
            .build_uncompressed();
        let guard = self.leader().verification_guard(producer, 0, TransactionVersion::V0).unwrap();
        let written = self.leader().append_in_transaction(ProducingSince::default(), &data, guard);
        written.map(|written| written.is_duplicate).map_err(|error| error.error_code())
    }

    fn end(&self, producer: i64, result: TransactionResult) {
        let (producer, version) = (ProducerId(producer), TransactionVersion::V0);
        let marker = Marker { producer, producer_epoch: 0, coordinator_epoch: 1, result, version };
        self.leader().append_markers(&[marker], None).unwrap();
    }

    /// Writes the offsets 0 and 1 in epoch 1, and 2 and 3 in epoch 2, the first with a producer id. All are only in the bucket.
    async fn with_two_epochs() -> Self {
        let mut tiered = Self::new();
        tiered.leader().append_as_leader(&idempotent("a", 0, 0), Acks::All).unwrap();
        tiered.segment(&["b"]).await;
        tiered.elect(NODES[0]);
        tiered.attach().unwrap();
        tiered.segment(&["c", "d"]).await;
        tiered.tier().await;
        assert_eq!(NODES.map(|node| tiered.offsets(node)), [[0, 4, 4]; 3]);
        // A power cut could undo the deletions.
        tiered.disks.iter().for_each(|disk| disk.sync_dir(DIR.as_ref()).unwrap());
        tiered
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_deletes_only_what_the_manifest_has_and_only_with_durable_settings() {
    let mut tiered = Tiered::new();
    tiered.segment(&["a", "b"]).await;
    assert_eq!(tiered.next_upload().map(|upload| (upload.base.0, upload.end.0)), Some((0, 2)));
    let local_starts = |tiered: &Tiered| {
        NODES.map(|node| tiered.at(node).expire().map(|_| tiered.offsets(node)[1]).unwrap())
    };
    assert_eq!(local_starts(&tiered), [0; 3], "the upload is not committed");
    tiered.store();
    tiered.configure(|settings, _| settings.is_durable = false);
    assert_eq!(local_starts(&tiered), [0; 3]);
    tiered.configure(|settings, _| settings.is_durable = true);
    assert_eq!(local_starts(&tiered), [2, 0, 0], "the followers have not fetched");
    tiered.segment(&["c"]).await;
    assert_eq!(local_starts(&tiered), [2; 3]);
    assert_eq!(NODES.map(|node| tiered.offsets(node)), [[0, 2, 3]; 3]);
}

#[tokio::test(start_paused = true)]
async fn clients_see_the_offsets_and_epochs_of_both_tiers_also_after_a_restart_without_the_bucket() {
    let mut tiered = Tiered::with_two_epochs().await;
    let producers = tiered.producers(NODES[0]);
    tiered.bench.elect(NODES[1], &NODES);
    NODES.into_iter().for_each(|node| tiered.restart(node, |_| {}));
    let leader = tiered.leader();
    assert_eq!((tiered.offsets(NODES[1]), tiered.producers(NODES[1])), ([0, 4, 4], producers));
    let read = consume(leader, 1).unwrap();
    assert_eq!((read.region.is_none(), read.has_more, read.log_start), (true, true, Offset(0)));
    let earliest = leader.list_offset(OffsetSpec::Earliest, LeaderEpoch::NONE, true).unwrap().unwrap();
    assert_eq!((earliest.offset, earliest.leader_epoch), (Offset(0), LeaderEpoch(1)));
    let end_of = |epoch| leader.epoch_end(LeaderEpoch::NONE, LeaderEpoch(epoch)).unwrap().unwrap().end.0;
    assert_eq!([1, 2].map(end_of), [2, 4]);

    let (reader, leader_epoch) = (Reader::ConsumerOfAnyReplica, LeaderEpoch::NONE);
    let query = FetchQuery {
        reader,
        from: Offset(3),
        leader_epoch,
        last_epoch: LeaderEpoch(1),
        max_bytes: 0,
        at_least_one: true,
    };
    assert_eq!(leader.read(&query).unwrap().diverging.unwrap().end, Offset(2));
    assert_eq!(tiered.at(NODES[0]).read(&query).unwrap_err().error_code(), ErrorCode::OFFSET_NOT_AVAILABLE);
    tiered.segment(&["e"]).await;
    let redirect = |from| leader.preferred_read_replica(Offset(from), Duration::MAX, |_| true).is_some();
    assert_eq!([3, 4].map(redirect), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_during_a_deletion_loses_no_offset_epoch_or_producer() {
    for operations in 0.. {
        let mut tiered = Tiered::new();
        tiered.leader().append_as_leader(&idempotent("a", 0, 0), Acks::All).unwrap();
        for value in ["b", "c", "d"] {
            tiered.segment(&[value]).await;
        }
        tiered.store();
        let producers = tiered.producers(NODES[0]);
        tiered.disks[0].cut_power_after(operations);
        let _ = tiered.leader().expire();
        let is_complete = !tiered.disks[0].is_without_power();
        tiered.restart(NODES[0], |_| {});
        let [log_start, _, log_end] = tiered.offsets(NODES[0]);
        assert_eq!((log_start, log_end, tiered.epochs(NODES[0])), (0, 4, vec![(1, 0)]), "{operations}");
        assert_eq!(tiered.producers(NODES[0]), producers, "{operations}");
        if is_complete {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_torn_producer_snapshot_is_rebuilt_before_the_batches_before_it_are_deleted() {
    let mut tiered = Tiered::new();
    tiered.leader().append_as_leader(&idempotent("a", 0, 0), Acks::All).unwrap();
    tiered.segment(&["b"]).await;
    let producers = tiered.producers(NODES[0]);
    tiered.disks[0].flip_bit(format!("{DIR}/{:020}.snapshot", 2).as_ref(), 20, 0).unwrap();
    tiered.tier().await;
    // This one must not replace the synced file.
    tiered.leader().with_log(|log, producers| log.write_producer_snapshot(producers, Offset(2))).unwrap();
    assert_eq!(tiered.disks[0].is_clean(format!("{DIR}/{:020}.snapshot", 2).as_ref()).ok(), Some(true));
    tiered.restart(NODES[0], |disk| _ = disk.remove_file(format!("{DIR}/{:020}.log", 0).as_ref()));
    assert_eq!((tiered.offsets(NODES[0]), tiered.producers(NODES[0])), ([0, 2, 2], producers));
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_does_not_drop_the_producers_of_the_records_in_the_bucket() {
    let mut tiered = Tiered::new();
    tiered.leader().append_as_leader(&idempotent("a", 0, 0), Acks::All).unwrap();
    tiered.segment(&["b"]).await;
    tiered.tier().await;
    let producers = tiered.producers(NODES[0]);
    tiered.disks[0].inject(".snapshot", crate::runtime::simulated::Fault::FailRead, 1);
    let lookup = |log: &mut Log| {
        let start = log.local_start();
        log.tiered_mut().producers_before(start).is_err() && log.unusable().is_none()
    };
    assert!(tiered.leader().with_log(|log, _| lookup(log)), "a lookup is repeated");
    tiered.disks[0].inject(".snapshot", crate::runtime::simulated::Fault::FailRead, 1);
    assert!(tiered.leader().with_log(|log, _| log.reload_producer_states().is_err()));
    assert!(
        tiered.leader().with_log(|log, _| log.is_unreadable()),
        "the replica fails, and not its directory"
    );
    tiered.restart(NODES[0], |_| ());
    assert_eq!(tiered.producers(NODES[0]), producers);
}

#[tokio::test(start_paused = true)]
async fn an_upload_waits_for_its_transactions_and_has_their_later_aborts() {
    let mut tiered = Tiered::new();
    tiered.begin(7);
    tiered.segment(&["a"]).await;
    assert!(tiered.next_upload().is_none() && !tiered.leader().tiering().describe().unwrap().is_upload_due);
    let producers = tiered.producers(NODES[0]);
    tiered.end(7, TransactionResult::Abort);
    assert!(tiered.next_upload().is_none(), "the marker is not committed");
    tiered.replicate(&NODES).await;
    for _ in ["read", "rebuilt"] {
        let upload = tiered.next_upload().unwrap();
        let aborted =
            Vec::from_iter(upload.aborted.iter().map(|one| (one.producer.0, one.first.0, one.last.0)));
        assert_eq!(
            (upload.end.0, aborted, upload.producer_snapshot.to_vec()),
            (2, vec![(7, 0, 2)], producers.clone())
        );
        let _ = tiered.disks[0].remove_file(format!("{DIR}/{:020}.snapshot", 2).as_ref());
    }
    assert_eq!(tiered.store(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_continues_inside_its_segment_and_rolls_an_idle_one() {
    let mut tiered = Tiered::new();
    tiered.segment(&["a", "b"]).await;
    tiered.store();
    tiered.segment(&["c"]).await;
    tiered.elect(NODES[1]);
    tiered.attach().unwrap();
    assert_eq!(tiered.store(), 2, "its only segment is active");
    tiered.clock.sleep(Duration::from_hours(1)).await;
    assert!(tiered.leader().tiering().describe().unwrap().is_upload_due);
    assert_eq!(tiered.store(), 3);
    assert_eq!(
        (tiered.metas[&Offset(3)].base(), tiered.metas[&Offset(3)].bytes()),
        (Offset(2), batch("c").len() as u64)
    );
    assert_eq!(
        tiered.leader().tiering().describe().map(|tiers| (tiers.pending_bytes, tiers.is_upload_due)),
        Some((0, false))
    );
}

#[tokio::test(start_paused = true)]
async fn uploads_wait_for_the_copy_lag_unless_the_disk_is_short_of_space() {
    let mut tiered = Tiered::new();
    let (ms, bytes) = (Some(60_000), Some(2 * batch("a").len() as u64));
    tiered.configure(|_, tiering| tiering.copy_lag = CopyLag { ms, bytes });
    for (value, end) in [("a", 0), ("b", 0), ("c", 1)] {
        tiered.segment(&[value]).await;
        assert_eq!(tiered.store(), end);
    }
    tiered.clock.sleep(Duration::from_secs(70)).await;
    assert_eq!(tiered.leader().tiering().describe().unwrap().lag.as_secs(), 10);
    assert_eq!(tiered.store(), 3);
    tiered.replicate(&NODES).await;

    tiered.configure(|_, tiering| tiering.copy_lag = CopyLag { ms: None, bytes: None });
    tiered.segment(&["d"]).await;
    assert_eq!(tiered.store(), 3);
    tiered.leader().with_log(|log, _| log.health().set_short_of_space(true));
    assert_eq!(tiered.store(), 4);
    tiered.configure(|_, tiering| tiering.is_copy_disabled = true);
    tiered.segment(&["e"]).await;
    assert_eq!(tiered.store(), 4);
}

#[tokio::test(start_paused = true)]
async fn the_total_retention_counts_each_offset_once_and_runs_only_on_an_attached_leader() {
    let mut tiered = Tiered::new();
    tiered.configure(|_, tiering| tiering.local_retention_bytes = None);
    for value in ["a", "b", "c", "d"] {
        tiered.segment(&[value]).await;
    }
    tiered.store();
    tiered.segment(&["e"]).await;
    let retention_bytes = Some(3 * batch("a").len() as u64);
    tiered.configure(|settings, _| settings.log = LogConfig { retention_bytes, ..settings.log });
    // Its one segment has all five records.
    tiered.elect(NODES[1]);
    let log_starts = |tiered: &Tiered| {
        NODES.map(|node| tiered.at(node).expire().map(|_| tiered.offsets(node)[0]).unwrap())
    };
    assert_eq!(log_starts(&tiered), [0; 3]);
    tiered.attach().unwrap();
    assert_eq!(log_starts(&tiered), [0, 2, 0]);
    tiered.tier().await;
    assert_eq!((log_starts(&tiered), tiered.remote.log_start()), ([2; 3], Offset(2)));

    tiered.clock.sleep(Duration::from_hours(8 * 24)).await;
    assert_eq!(log_starts(&tiered), [2, 5, 2], "records expire also if they are not uploaded");
    assert_eq!(tiered.leader().tiering().describe().unwrap().local_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn delete_records_in_the_bucket_reaches_the_followers_and_survives_a_restart() {
    let mut tiered = Tiered::with_two_epochs().await;
    tiered.leader().delete_records(Some(Offset(3))).unwrap();
    assert_eq!(tiered.leader().progress().low_watermark, Offset(0));
    assert!(matches!(consume(tiered.leader(), 2), Err(FetchError::OutOfRange { start: Offset(3), .. })));
    tiered.replicate(&NODES).await;
    assert_eq!(tiered.leader().progress().low_watermark, Offset(3));
    tiered.at(NODES[1]).tiering().store_offsets().unwrap();
    tiered.restart(NODES[1], |_| {});
    assert_eq!((tiered.offsets(NODES[1]), tiered.epochs(NODES[1])), ([3, 4, 4], vec![(2, 3)]));
}

#[tokio::test(start_paused = true)]
async fn another_tiered_epoch_or_none_starts_at_the_local_start() {
    let mut tiered = Tiered::with_two_epochs().await;
    tiered.at(NODES[2]).tiering().configure(usage(None, 0));
    assert_eq!(tiered.at(NODES[2]).progress().log_start, Offset(0), "the image has lost the tiered epoch");
    tiered.at(NODES[2]).tiering().configure(usage(None, 1));
    assert_eq!(
        (tiered.at(NODES[2]).progress().log_start, tiered.at(NODES[2]).tiering().describe()),
        (Offset(4), None)
    );
    tiered.segment(&["e"]).await;
    tiered.store();
    tiered.tiering.tiered_epoch = 2;
    tiered.restart(NODES[1], |_| {});
    tiered.replicate(&NODES).await;
    tiered.at(NODES[1]).expire().unwrap();
    assert_eq!(
        tiered.offsets(NODES[1]),
        [4, 4, 5],
        "the leader's tiered end offset is that of another prefix"
    );
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_unordered_offsets_no_longer_changes_the_bucket() {
    let tiered = Tiered::with_two_epochs().await;
    let leader = tiered.leader();
    assert!(leader.tiering().describe().unwrap().leader_epoch.is_some());
    offset_order::violate(leader, |state| state.high_watermark = state.log.end_offset().plus(1));
    let _hanging_append = leader.state.lock();
    assert_eq!(leader.tiering().describe().unwrap().leader_epoch, None);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_log_start_deletes_nothing_and_reaches_no_follower() {
    let mut tiered = Tiered::new();
    tiered.segment(&["a", "b"]).await;
    tiered.store();
    let leader = tiered.leader();
    let (disk, mut state) = (&tiered.disks[index(tiered.state.leader)], leader.state.lock());
    (state.high_watermark, state.has_unordered_offsets) = (Offset(1), true);
    state.log.raise_log_start(Offset(2));
    drop(state);
    let files = disk.digest();
    assert_eq!(leader.expire().unwrap().segments, 0);
    assert!(leader.progress().is_out_of_service);
    assert_eq!(disk.digest(), files);

    let topic = TopicRef::Id(TopicId::default());
    let mut fetched = FetchedPartition::failed(topic.clone(), 0, ErrorCode::NONE);
    let log_start = fetched.log_start;
    leader.tiering().complete_response(
        NODES[1],
        &FetchPartition::new(topic, 0, Offset(2), 0),
        false,
        &mut fetched,
    );
    assert_eq!((fetched.log_start, fetched.tiers), (log_start, None));
}

fn usage(tiers: Option<TierSettings>, last_epoch: u32) -> crate::partition::tier_settings::BucketUse {
    crate::partition::tier_settings::BucketUse { tiers, last_epoch, is_backed_up: false }
}
