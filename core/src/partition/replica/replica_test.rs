use std::{path::PathBuf, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use quorate_protocol::{batch::Batches, builder::BatchBuilder, compression::Codec, errors::ErrorCode};
use smallvec::smallvec;

use crate::{
    ids::{PartitionEpoch, ProducerId, TopicId},
    log::{FileCache, LogContext, PageCache, RecoveryOptions, SyncScope},
    metadata::image::DurabilityLevel,
    partition::{
        isr::{AlterPartitionResult, FollowUp},
        last_request::LastRequest,
        leader::LeaderLimits,
    },
    runtime::{
        Rng,
        simulated::{Crash, SimulatedDisk},
    },
};

use super::*;

#[path = "acknowledgement_test.rs"]
mod acknowledgement;
#[path = "clean_test.rs"]
mod clean;
#[path = "delete_records_test.rs"]
mod delete_records;
#[path = "mirror_test.rs"]
mod mirror;
#[path = "offset_order_test.rs"]
mod offset_order;
#[path = "read_committed_test.rs"]
mod read_committed;
#[path = "read_test.rs"]
mod read_test;
#[path = "sync_test.rs"]
mod sync_test;
#[path = "tiers_test.rs"]
mod tiers_test;
#[path = "transactions_test.rs"]
mod transactions;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Three replicas of a partition with a disk each. Tests trigger fetches and syncs.
struct Bench {
    clock: Clock,
    settings: Settings,
    replicas: Vec<Arc<Replica>>,
    disks: Vec<SimulatedDisk>,
    state: Partition,
}

fn broker_epoch_of(node: NodeId) -> Option<BrokerEpoch> {
    Some(BrokerEpoch(i64::from(node.0) * 100))
}

impl Bench {
    /// Node 1 is the leader in epoch 1, and all replicas are in the ISR.
    fn new(durability: DurabilityLevel) -> Self {
        let (clock, _) = Clock::simulated(1_000_000);
        let leader = LeaderLimits { min_isr: 2, lag_max: Duration::from_secs(30) };
        let settings = Settings { durability, leader, ..Settings::default() };
        let state = Partition {
            leader: NODES[0],
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            replicas: NODES.into_iter().collect(),
            isr: NODES.into_iter().collect(),
            ..Partition::default()
        };
        let mut bench = Self { clock, settings, replicas: Vec::new(), disks: Vec::new(), state };
        for node in NODES {
            let disk = SimulatedDisk::new(bench.clock.clone(), Rng::seeded(u64::try_from(node.0).unwrap()));
            disk.mount(&PathBuf::from("/data/orders-0")).unwrap();
            bench.disks.push(disk);
            let replica = bench.open(node, PageCache::Kept);
            bench.replicas.push(replica);
        }
        bench.apply_state();
        bench
    }

    fn open(&self, node: NodeId, page_cache: PageCache) -> Arc<Replica> {
        self.open_with(node, RecoveryOptions { page_cache, ..RecoveryOptions::unknown() })
    }

    fn open_with(&self, node: NodeId, opening: RecoveryOptions) -> Arc<Replica> {
        let disk = Arc::new(self.disks[index(node)].clone());
        let parts = LogContext {
            disk,
            file_cache: FileCache::new(16),
            clock: self.clock.clone(),
            shared: Arc::default(),
        };
        let dir = PathBuf::from("/data/orders-0");
        let (log, _) = Log::open(&dir, self.settings.log, &parts, opening).unwrap();
        let partition = PartitionId { topic: TopicId::default(), index: 0 };
        let place = (node, self.clock.clone());
        Replica::new(partition, "orders".into(), log, self.settings, place, WorkQueues::default()).unwrap()
    }

    fn apply_state(&self) {
        for replica in &self.replicas {
            replica.apply_partition_state(&self.state, broker_epoch_of);
        }
    }

    /// Changes leader and ISR in the metadata.
    fn elect(&mut self, leader: NodeId, isr: &[NodeId]) {
        self.state.leader = leader;
        self.state.leader_epoch.0 += 1;
        self.state.partition_epoch.0 += 1;
        self.state.isr = isr.iter().copied().collect();
    }

    fn at(&self, node: NodeId) -> &Arc<Replica> {
        &self.replicas[index(node)]
    }

    fn leader(&self) -> &Arc<Replica> {
        self.at(self.state.leader)
    }

    async fn sync(&self, node: NodeId) {
        if let Some(job) = self.at(node).begin_sync(SyncScope::Batches).unwrap() {
            job.run().await.unwrap();
            self.at(node).finish_sync(job);
        }
    }

    /// Sends one Fetch of a follower. Returns whether its log has changed.
    fn fetch(&self, node: NodeId) -> Result<bool, FetchError> {
        let follower = self.at(node);
        let position = follower.position().unwrap();
        let query = FetchQuery {
            reader: Reader::Replica {
                node,
                broker_epoch: broker_epoch_of(node).unwrap(),
                log_start: position.log_start,
                synced_end: self.settings.is_synced().then_some(position.synced_end),
                is_disk_full: false,
                cleaned_end: position.cleaned_end,
                committed_end: position.committed_end,
                last_request: LastRequest::new(self.clock.now()),
            },
            from: position.offset,
            leader_epoch: position.leader_epoch,
            last_epoch: position.last_epoch,
            max_bytes: 1 << 20,
            at_least_one: true,
        };
        let result = match self.leader().read(&query) {
            Err(FetchError::OutOfRange { start, .. }) => {
                follower.truncate_fully_and_start_at(&position, start, false).unwrap();
                return Ok(true);
            }
            Err(FetchError::LacksTombstones { start, .. }) => {
                follower.truncate_fully_and_start_at(&position, start, true).unwrap();
                return Ok(true);
            }
            other => other?,
        };
        if let Some(diverging) = result.diverging {
            follower.truncate(&position, diverging).unwrap();
            return Ok(true);
        }
        let records = result.region.map_or_else(Vec::new, |region| region.read().unwrap().into());
        let LogReadResult { high_watermark, log_start, removed_tombstones_end, cleaned_end, .. } = result;
        let from_leader =
            FetchedData { records: &records, high_watermark, log_start, removed_tombstones_end, cleaned_end };
        match follower.append_as_follower(&position, &from_leader) {
            Err(FollowError::DiskFull) => return Ok(false),
            appended => appended.unwrap(),
        }
        Ok(!records.is_empty())
    }

    /// All replicas fetch and sync until nothing changes.
    async fn catch_up(&self) {
        for _ in 0..20 {
            for node in NODES {
                self.sync(node).await;
                if node != self.state.leader {
                    self.fetch(node).unwrap();
                    self.sync(node).await;
                }
            }
        }
    }

    fn log_of(&self, node: NodeId) -> Vec<u8> {
        self.at(node).with_log(|log, _| {
            let request = crate::log::ReadRequest {
                from: log.local_start(),
                below: log.end_offset(),
                max_bytes: u32::MAX,
                at_least_one: true,
            };
            log.read(request).unwrap().region.map_or_else(Vec::new, |region| region.read().unwrap().into())
        })
    }
}

fn index(node: NodeId) -> usize {
    usize::try_from(node.0 - 1).unwrap()
}

fn reader(node: NodeId, broker_epoch: BrokerEpoch) -> Reader {
    let (log_start, last_request) = (Offset(0), LastRequest::default());
    Reader::Replica {
        node,
        broker_epoch,
        log_start,
        synced_end: None,
        cleaned_end: None,
        committed_end: None,
        is_disk_full: false,
        last_request,
    }
}

fn batch(value: &str) -> Vec<u8> {
    BatchBuilder::new(Codec::None.into()).simple(1_000_000, None, Some(value.as_bytes())).build().unwrap()
}

fn idempotent(value: &str, epoch: i16, sequence: i32) -> Vec<u8> {
    BatchBuilder::new(Codec::Lz4.into())
        .producer(ProducerId(7), epoch, sequence)
        .simple(1_000_000, None, Some(value.as_bytes()))
        .build()
        .unwrap()
}

fn consume(replica: &Arc<Replica>, from: i64) -> Result<LogReadResult, FetchError> {
    replica.read(&FetchQuery {
        reader: Reader::Consumer,
        from: Offset(from),
        leader_epoch: LeaderEpoch::NONE,
        last_epoch: LeaderEpoch::NONE,
        max_bytes: 1 << 20,
        at_least_one: true,
    })
}

fn visible(replica: &Arc<Replica>, from: i64) -> usize {
    let region = consume(replica, from).unwrap().region;
    let bytes = region.map_or_else(Vec::new, |region| region.read().unwrap().into());
    let Some(last) = Batches::of(&bytes).last() else { return 0 };
    let records: i32 = Batches::of(&bytes).map(|batch| batch.unwrap().header().count).sum();
    usize::try_from(records).unwrap() + visible(replica, last.unwrap().header().next_offset().0)
}

#[tokio::test(start_paused = true)]
async fn consumers_see_records_that_the_whole_isr_has_synced() {
    let bench = Bench::new(DurabilityLevel::Synced);
    let leader = bench.leader();
    leader.append_as_leader(&batch("a"), Acks::All).unwrap();
    for node in [NODES[1], NODES[2]] {
        assert!(bench.fetch(node).unwrap());
        bench.fetch(node).unwrap();
    }
    assert_eq!(visible(leader, 0), 0, "no replica has synced");
    bench.sync(NODES[0]).await;
    bench.sync(NODES[1]).await;
    bench.fetch(NODES[1]).unwrap();
    assert_eq!(visible(leader, 0), 0, "node 3 has not synced");
    bench.sync(NODES[2]).await;
    assert_eq!(visible(leader, 0), 0, "node 3 has not fetched since its sync");
    bench.fetch(NODES[2]).unwrap();
    assert_eq!(visible(leader, 0), 1);
    assert_eq!(leader.progress().high_watermark, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn replicated_topics_are_acknowledged_from_page_caches() {
    let bench = Bench::new(DurabilityLevel::Replicated);
    bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    for node in [NODES[1], NODES[2]] {
        bench.fetch(node).unwrap();
        bench.fetch(node).unwrap();
    }
    assert_eq!(visible(bench.leader(), 0), 1);
    assert_eq!(bench.leader().progress().synced_end, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_has_no_open_files_although_a_fetch_session_keeps_it() {
    // The small batch is read from memory.
    for value in ["a", &"a".repeat(2000)] {
        let bench = Bench::new(DurabilityLevel::Replicated);
        bench.leader().append_as_leader(&batch(value), Acks::All).unwrap();
        let request =
            crate::log::ReadRequest { from: Offset(0), below: Offset(1), max_bytes: 0, at_least_one: true };
        let region = bench.leader().with_log(|log, _| log.read(request).unwrap().region.unwrap());
        bench.leader().mark_removed();
        assert_eq!(Arc::strong_count(&region.file), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn an_isr_below_its_minimum_rejects_acks_all() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.elect(NODES[0], &[NODES[0]]);
    bench.apply_state();
    let refused = bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap_err();
    assert_eq!(refused.error_code(), ErrorCode::NOT_ENOUGH_REPLICAS);
    bench.leader().append_as_leader(&batch("a"), Acks::Leader).unwrap();
    bench.sync(NODES[0]).await;
    assert_eq!(bench.leader().progress().high_watermark, Offset(0), "the high watermark does not advance");
}

#[tokio::test(start_paused = true)]
async fn a_producer_gets_an_error_if_the_isr_shrinks_after_the_append() {
    let mut bench = Bench::new(DurabilityLevel::Replicated);
    let leader = bench.leader().clone();
    let written = leader.append_as_leader(&batch("a"), Acks::All).unwrap();
    for node in [NODES[1], NODES[2]] {
        bench.fetch(node).unwrap();
        bench.fetch(node).unwrap();
    }
    bench.state.partition_epoch.0 += 1;
    bench.state.isr = smallvec![NODES[0]];
    bench.apply_state();
    assert_eq!(leader.acknowledged(&written, Acks::All).await, Err(AckError::NotEnoughReplicas));
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_of_the_requested_epoch_serves() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let request_in_epoch = |replica: &Arc<Replica>, epoch: i32| {
        replica.list_offset(OffsetSpec::Latest, LeaderEpoch(epoch), true).map_err(|error| error.error_code())
    };
    assert!(request_in_epoch(bench.at(NODES[0]), 1).is_ok());
    assert_eq!(request_in_epoch(bench.at(NODES[0]), 0), Err(ErrorCode::FENCED_LEADER_EPOCH));
    assert_eq!(request_in_epoch(bench.at(NODES[0]), 2), Err(ErrorCode::UNKNOWN_LEADER_EPOCH));
    assert_eq!(request_in_epoch(bench.at(NODES[1]), 1), Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    assert_eq!(request_in_epoch(bench.at(NODES[0]), 1), Err(ErrorCode::FENCED_LEADER_EPOCH));
    assert!(bench.at(NODES[0]).append_as_leader(&batch("late"), Acks::Leader).is_err());
}

#[tokio::test(start_paused = true)]
async fn state_of_an_older_leader_epoch_is_ignored() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let old = bench.state.clone();
    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    bench.at(NODES[0]).apply_partition_state(&old, broker_epoch_of);
    assert!(!bench.at(NODES[0]).progress().leads);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_returns_no_latest_offset_before_it_knows_the_high_watermark() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    bench.catch_up().await;
    bench.elect(NODES[1], &[NODES[1], NODES[2]]);
    bench.replicas[1] = bench.open(NODES[1], PageCache::Kept);
    bench.apply_state();
    let latest = bench.leader().list_offset(OffsetSpec::Latest, LeaderEpoch::NONE, true);
    assert_eq!(latest.unwrap_err().error_code(), ErrorCode::OFFSET_NOT_AVAILABLE);
    bench.fetch(NODES[2]).unwrap();
    bench.sync(NODES[1]).await;
    bench.fetch(NODES[2]).unwrap();
    let latest = bench.leader().list_offset(OffsetSpec::Latest, LeaderEpoch::NONE, true).unwrap().unwrap();
    assert_eq!((latest.offset, latest.leader_epoch), (Offset(1), LeaderEpoch(2)));
}

#[tokio::test(start_paused = true)]
async fn unreplicated_records_of_a_failed_leader_are_truncated_and_acknowledged_ones_kept() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.leader().append_as_leader(&batch("kept"), Acks::All).unwrap();
    bench.catch_up().await;
    bench.leader().append_as_leader(&batch("lost"), Acks::Leader).unwrap();
    bench.leader().append_as_leader(&batch("lost too"), Acks::Leader).unwrap();
    bench.elect(NODES[1], &[NODES[1], NODES[2]]);
    bench.apply_state();
    bench.leader().append_as_leader(&batch("after"), Acks::Leader).unwrap();
    bench.catch_up().await;
    assert_eq!(bench.at(NODES[0]).progress().log_end, Offset(2));
    for node in [NODES[1], NODES[2]] {
        assert_eq!(bench.log_of(NODES[0]), bench.log_of(node));
    }
    assert_eq!(visible(bench.leader(), 0), 2);
}

#[tokio::test(start_paused = true)]
async fn a_leader_epoch_without_records_is_removed_from_the_epoch_cache() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.leader().append_as_leader(&batch("before"), Acks::All).unwrap();
    bench.catch_up().await;
    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    bench.elect(NODES[2], &NODES);
    bench.apply_state();
    bench.leader().append_as_leader(&batch("after"), Acks::All).unwrap();
    bench.catch_up().await;
    assert_eq!(bench.log_of(NODES[1]), bench.log_of(NODES[2]));
    assert_eq!(visible(bench.leader(), 0), 2);
}

#[tokio::test(start_paused = true)]
async fn a_follower_below_the_leaders_log_start_restarts_there() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.elect(NODES[0], &[NODES[0], NODES[1]]);
    bench.apply_state();
    for _ in 0..5 {
        bench.leader().append_as_leader(&batch("x"), Acks::All).unwrap();
    }
    for _ in 0..3 {
        bench.sync(NODES[0]).await;
        bench.fetch(NODES[1]).unwrap();
        bench.sync(NODES[1]).await;
    }
    bench.leader().with_log(|log, _| log.delete_before(Offset(3)).unwrap());
    bench.fetch(NODES[2]).unwrap();
    assert_eq!(bench.at(NODES[2]).progress().log_start, Offset(3));
    bench.catch_up().await;
    assert_eq!(bench.at(NODES[2]).progress().log_end, Offset(5));
    assert_eq!(bench.at(NODES[1]).progress().log_start, Offset(3), "followers adopt the log start too");
}

#[tokio::test(start_paused = true)]
async fn a_retried_batch_keeps_its_offset_across_leaders_and_restarts() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    for (sequence, value) in ["a", "b", "c"].into_iter().enumerate() {
        let sequence = i32::try_from(sequence).unwrap();
        bench.leader().append_as_leader(&idempotent(value, 0, sequence), Acks::All).unwrap();
    }
    let again = bench.leader().append_as_leader(&idempotent("b", 0, 1), Acks::All).unwrap();
    assert!(again.is_duplicate);
    assert_eq!((again.base_offset, again.end), (Offset(1), Offset(2)));
    bench.catch_up().await;

    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    assert!(bench.leader().append_as_leader(&idempotent("c", 0, 2), Acks::All).unwrap().is_duplicate);

    bench.replicas[1] = bench.open(NODES[1], PageCache::Kept);
    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    assert!(bench.leader().append_as_leader(&idempotent("c", 0, 2), Acks::All).unwrap().is_duplicate);
    let gap = || bench.leader().append_as_leader(&idempotent("e", 0, 4), Acks::All).unwrap_err().error_code();
    assert_eq!([gap(), gap()], [ErrorCode::NOT_ENOUGH_REPLICAS, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER]);
    bench.leader().append_as_leader(&idempotent("d", 1, 0), Acks::All).unwrap();
    let old = bench.leader().append_as_leader(&idempotent("d", 0, 3), Acks::All).unwrap_err();
    assert_eq!(old.error_code(), ErrorCode::INVALID_PRODUCER_EPOCH);
}

#[tokio::test(start_paused = true)]
async fn a_truncated_batch_can_be_retried_with_the_next_leader() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.leader().append_as_leader(&idempotent("a", 0, 0), Acks::All).unwrap();
    bench.catch_up().await;
    bench.leader().append_as_leader(&idempotent("b", 0, 1), Acks::All).unwrap();
    bench.elect(NODES[1], &[NODES[1], NODES[2]]);
    bench.apply_state();
    bench.catch_up().await;
    bench.elect(NODES[0], &NODES);
    bench.apply_state();
    let written = bench.leader().append_as_leader(&idempotent("b", 0, 1), Acks::All).unwrap();
    assert!(!written.is_duplicate);
    assert_eq!(written.base_offset, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_of_all_nodes_loses_no_acknowledged_record() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let written = bench.leader().append_as_leader(&batch("kept"), Acks::All).unwrap();
    bench.catch_up().await;
    bench.leader().acknowledged(&written, Acks::All).await.unwrap();
    bench.leader().append_as_leader(&batch("not acknowledged"), Acks::All).unwrap();
    bench.fetch(NODES[1]).unwrap();
    for node in NODES {
        bench.disks[index(node)].crash(Crash::PowerLoss);
        bench.replicas[index(node)] = bench.open(node, PageCache::Lost);
    }
    bench.elect(NODES[2], &NODES);
    bench.apply_state();
    bench.catch_up().await;
    assert_eq!(visible(bench.leader(), 0), 1);
    bench.leader().append_as_leader(&batch("next"), Acks::All).unwrap();
    bench.catch_up().await;
    assert_eq!(visible(bench.leader(), 0), 2);
}

#[tokio::test(start_paused = true)]
async fn followers_do_not_truncate_their_logs_to_that_of_a_damaged_leader() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    for (sequence, value) in ["a", "b", "c", "d"].into_iter().enumerate() {
        let sequence = i32::try_from(sequence).unwrap();
        bench.leader().append_as_leader(&idempotent(value, 0, sequence), Acks::All).unwrap();
    }
    bench.catch_up().await;
    let second = u64::try_from(idempotent("a", 0, 0).len()).unwrap();
    let file = PathBuf::from("/data/orders-0/00000000000000000000.log");
    bench.disks[0].flip_bit(&file, second + 70, 1).unwrap();
    bench.replicas[0] = bench.open(NODES[0], PageCache::Kept);
    bench.elect(NODES[0], &NODES);
    bench.apply_state();

    let leader = bench.leader();
    assert_eq!(leader.progress().log_end, Offset(1), "the log ends at the damage");
    assert_eq!(bench.fetch(NODES[1]).unwrap_err().error_code(), ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(bench.at(NODES[1]).progress().log_end, Offset(4));
    let storage = ErrorCode::KAFKA_STORAGE_ERROR;
    assert_eq!(leader.epoch_end(LeaderEpoch::NONE, LeaderEpoch(1)).unwrap_err().error_code(), storage);
    let latest = leader.list_offset(OffsetSpec::Latest, LeaderEpoch::NONE, true);
    assert_eq!(latest.unwrap_err().error_code(), storage);
    let next = leader.append_as_leader(&idempotent("e", 0, 4), Acks::All);
    assert_eq!(next.unwrap_err().error_code(), storage);
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_serves_nothing_and_wakes_its_watchers() {
    let bench = Bench::new(DurabilityLevel::Synced);
    let leader = bench.leader().clone();
    let written = leader.append_as_leader(&batch("a"), Acks::All).unwrap();
    let waiting = leader.acknowledged(&written, Acks::All);
    leader.mark_removed();
    assert_eq!(waiting.await, Err(AckError::NotLeader));
    assert!(consume(&leader, 0).is_err());
    leader.apply_partition_state(&bench.state, broker_epoch_of);
    assert!(!leader.progress().leads, "no metadata brings it back");
    assert!(leader.begin_sync(SyncScope::Batches).unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_lagging_member_holds_the_high_watermark_until_it_is_removed() {
    let bench = Bench::new(DurabilityLevel::Replicated);
    let leader = bench.leader();
    leader.append_as_leader(&batch("a"), Acks::All).unwrap();
    bench.fetch(NODES[1]).unwrap();
    bench.clock.sleep(Duration::from_secs(29)).await;
    bench.fetch(NODES[1]).unwrap();
    leader.tick();
    assert!(leader.queues.alter_partition.take_now().is_empty());
    bench.clock.sleep(Duration::from_secs(2)).await;
    bench.fetch(NODES[1]).unwrap();
    leader.tick();
    assert_eq!(leader.queues.alter_partition.take_now().len(), 1);
    let request = leader.take_alter_partition().unwrap();
    let members: Vec<NodeId> = request.isr.iter().map(|(node, _)| *node).collect();
    assert_eq!(members, [NODES[0], NODES[1]]);
    assert_eq!(leader.progress().high_watermark, Offset(0));
    let accepted = AlterPartitionResult::Accepted {
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(2),
        isr: members.into_iter().collect(),
    };
    assert_eq!(leader.complete_alter_partition(&request, &accepted), FollowUp::Done);
    assert_eq!(leader.progress().high_watermark, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn records_are_found_by_timestamp() {
    let bench = Bench::new(DurabilityLevel::Replicated);
    let leader = bench.leader();
    for codec in [Codec::None, Codec::Zstd] {
        let mut batch = BatchBuilder::new(codec.into());
        for timestamp in [1_000, 3_000, 2_000] {
            let timestamp = timestamp + i64::from(codec.id()) * 10_000;
            batch = batch.simple(timestamp, None, Some(b"x"));
        }
        leader.append_as_leader(&batch.build().unwrap(), Acks::All).unwrap();
    }
    let find = |wanted| {
        let found = leader.list_offset(wanted, LeaderEpoch::NONE, true).unwrap();
        found.map(|found| (found.offset.0, found.timestamp))
    };
    assert_eq!(find(OffsetSpec::ForTimestamp(0)), None, "nothing is visible yet");
    bench.catch_up().await;
    assert_eq!(find(OffsetSpec::ForTimestamp(0)), Some((0, 1_000)));
    assert_eq!(find(OffsetSpec::ForTimestamp(1_001)), Some((1, 3_000)));
    assert_eq!(find(OffsetSpec::ForTimestamp(3_001)), Some((3, 41_000)));
    assert_eq!(find(OffsetSpec::ForTimestamp(41_500)), Some((4, 43_000)));
    assert_eq!(find(OffsetSpec::ForTimestamp(43_001)), None);
    assert_eq!(find(OffsetSpec::MaxTimestamp), Some((4, 43_000)));
    assert_eq!(find(OffsetSpec::Earliest), Some((0, -1)));
    assert_eq!(find(OffsetSpec::Latest), Some((6, -1)));
}

#[tokio::test(start_paused = true)]
async fn a_fetch_outside_of_the_log_returns_the_valid_range() {
    let bench = Bench::new(DurabilityLevel::Synced);
    bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    assert!(matches!(consume(bench.leader(), 2), Err(FetchError::OutOfRange { .. })));
    assert!(consume(bench.leader(), 1).unwrap().region.is_none(), "the log end is in range");
    assert_eq!(consume(bench.leader(), -1).unwrap_err().error_code(), ErrorCode::OFFSET_OUT_OF_RANGE);
}
