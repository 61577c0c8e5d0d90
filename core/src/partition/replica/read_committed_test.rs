//! Consumers with `read_committed` on leaders and followers, while the log cleaner removes records and markers.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{prelude::*, test_runner::RngSeed};
use quorate_protocol::{
    records::Records,
    transaction::{Marker, MarkerRecord, TransactionResult, TransactionVersion},
};

use super::*;
use crate::{
    log::{
        CompactionConfig, LogConfig,
        cleaner::{CleanError, MapLimits, Throttler},
    },
    partition::unknown_producers::ProducingSince,
    runtime::{Disk as _, Rng, TaskScope},
};

#[path = "clean_transactions_test.rs"]
mod clean_transactions;

const DELETE_RETENTION: Duration = Duration::from_secs(20);

/// The follower that is not in the ISR.
const ABSENT: NodeId = NODES[2];

/// Key, and whether there is a value, by offset.
type Written = BTreeMap<Offset, (u8, bool)>;

/// One with an even id uses version 2 of the protocol.
#[derive(Default)]
struct Producer {
    epoch: i16,
    sequence: i32,
    open: Written,
}

/// A compacted partition, and all records that were committed in it.
struct Model {
    bench: Bench,
    producers: BTreeMap<i64, Producer>,
    committed: Written,
}

fn version_of(producer: i64) -> TransactionVersion {
    if producer % 2 == 0 { TransactionVersion::V2 } else { TransactionVersion::V0 }
}

fn fetch(replica: &Arc<Replica>, from: Offset, max_bytes: u32) -> LogReadResult {
    let (reader, leader_epoch, last_epoch) =
        (Reader::ConsumerOfAnyReplica, LeaderEpoch::NONE, LeaderEpoch::NONE);
    let query = FetchQuery { reader, from, leader_epoch, last_epoch, max_bytes, at_least_one: true };
    replica.read_with(&query, Isolation::ReadCommitted).unwrap()
}

/// Reads as Kafka's consumer does. Also returns the number of batches.
fn consume_committed(replica: &Arc<Replica>, max_bytes: u32) -> (Written, usize) {
    let (mut from, mut records, mut batches) = (Offset(0), Written::new(), 0);
    while let LogReadResult { region: Some(region), aborted: Some(mut listed), .. } =
        fetch(replica, from, max_bytes)
    {
        let mut aborted = BTreeSet::new();
        for batch in Batches::of(&region.read().unwrap()).map_while(Result::ok) {
            let header = batch.header();
            (from, batches) = (header.next_offset(), batches + 1);
            aborted.extend(listed.extract_if(.., |next| next.first < from).map(|begun| begun.producer));
            match MarkerRecord::read(&batch) {
                Some(marker) if marker.result.is_commit() => {}
                Some(_) => drop(aborted.remove(&header.producer_id)),
                None if aborted.contains(&header.producer_id) => {}
                None => records.extend(
                    Records::of(batch.payload(), header.count)
                        .flatten()
                        .map(|record| (header.base_offset, (record.key.unwrap()[0], record.value.is_some()))),
                ),
            }
        }
    }
    (records, batches)
}

/// Returns the offset of each key's value.
fn values<'a>(records: impl IntoIterator<Item = (&'a Offset, &'a (u8, bool))>) -> BTreeMap<u8, Offset> {
    let mut values = BTreeMap::new();
    for (offset, (key, has_value)) in records {
        if *has_value {
            values.insert(*key, *offset)
        } else {
            values.remove(key)
        };
    }
    values
}

impl Model {
    fn new(durability: DurabilityLevel, segment_bytes: u32) -> Self {
        let mut bench = Bench::new(durability);
        let delete_retention_ms = DELETE_RETENTION.as_millis() as i64;
        let compaction = Some(CompactionConfig { delete_retention_ms, ..Default::default() });
        bench.settings.log =
            LogConfig { segment_bytes, index_interval_bytes: 150, compaction, ..LogConfig::default() };
        bench.replicas.iter().for_each(|replica| replica.reconfigure(bench.settings, PartitionEpoch(1)));
        let mut model = Self { bench, producers: BTreeMap::new(), committed: Written::new() };
        model.elect(NODES[0]);
        model
    }

    fn elect(&mut self, leader: NodeId) {
        self.bench.elect(leader, &NODES[..2]);
        for replica in &self.bench.replicas {
            replica.apply_partition_state(&self.bench.state, |node| {
                broker_epoch_of(node).filter(|_| node != ABSENT)
            });
        }
    }

    fn write(&mut self, producer: Option<i64>, key: u8, has_value: bool) {
        let (leader, builder) = (self.bench.leader(), BatchBuilder::new(Codec::None.into()));
        let offset = leader.progress().log_end;
        let build = |builder: BatchBuilder| {
            builder
                .simple(self.bench.clock.wall_ms(), Some(&[key]), has_value.then_some(&[1][..]))
                .build()
                .unwrap()
        };
        let Some(id) = producer else {
            leader.append_as_leader(&build(builder), Acks::All).unwrap();
            self.committed.insert(offset, (key, has_value));
            return;
        };
        let producer = self.producers.entry(id).or_default();
        let batch =
            build(builder.producer(ProducerId(id), producer.epoch, producer.sequence).transactional());
        let guard = leader.verification_guard(ProducerId(id), producer.epoch, version_of(id)).unwrap();
        leader.append_in_transaction(ProducingSince::default(), &batch, guard).unwrap();
        producer.sequence += 1;
        producer.open.insert(offset, (key, has_value));
    }

    fn end(&mut self, id: i64, commits: bool) {
        let (producer, version) = (self.producers.entry(id).or_default(), version_of(id));
        if version == TransactionVersion::V2 {
            (producer.epoch, producer.sequence) = (producer.epoch + 1, 0);
        }
        let result = TransactionResult::from_committed(commits);
        let marker = Marker {
            producer: ProducerId(id),
            producer_epoch: producer.epoch,
            coordinator_epoch: 0,
            result,
            version,
        };
        assert!(self.bench.leader().append_markers(&[marker], None).unwrap().results[0].is_ok());
        self.committed.extend(std::mem::take(&mut producer.open).into_iter().filter(|_| commits));
    }

    fn transaction(&mut self, id: i64, key: u8, commits: bool) {
        self.write(Some(id), key, true);
        self.end(id, commits);
    }

    /// The ISR gets all records and the high watermark.
    async fn replicate(&self) {
        let follower = NODES[1 - index(self.bench.state.leader)];
        while self.bench.fetch(follower).unwrap() {}
        self.bench.sync(NODES[0]).await;
        self.bench.sync(NODES[1]).await;
        self.bench.fetch(follower).unwrap();
    }

    async fn clean(&self, node: NodeId, bytes_per_second: f64) -> Result<(), CleanError> {
        let throttler = Throttler::new(self.bench.clock.clone(), TaskScope::single_threaded());
        throttler.set_limit(bytes_per_second);
        let map = MapLimits { bytes_max: 1 << 10, load_factor: 0.9 };
        self.bench.at(node).clean(map, &Rng::seeded(1), &throttler).await.map(drop)
    }

    /// The ISR cleans all records so far, and the delete horizons pass.
    async fn clean_and_wait(&mut self) {
        (0..8).for_each(|_| self.write(None, 0, true));
        self.replicate().await;
        for node in &NODES[..2] {
            self.clean(*node, f64::MAX).await.unwrap();
        }
        self.bench.clock.sleep(DELETE_RETENTION).await;
    }

    /// Snapshots of the producers are not synced, so that a crash may lose some.
    fn restart(&mut self, node: NodeId, crash: Crash, lost_snapshots: usize) {
        let (disk, dir) = (&self.bench.disks[index(node)], PathBuf::from("/data/orders-0"));
        disk.crash(crash);
        let names = disk.list(&dir).unwrap();
        for name in names.iter().rev().filter(|name| name.ends_with(".snapshot")).take(lost_snapshots) {
            disk.remove_file(&dir.join(name)).unwrap();
        }
        let page_cache = if crash == Crash::Process { PageCache::Kept } else { PageCache::Lost };
        let recovery_point = Some(self.bench.at(node).with_log(|log, _| log.recovery_point()));
        let options = RecoveryOptions { page_cache, recovery_point, ..RecoveryOptions::unknown() };
        self.bench.replicas[index(node)] = self.bench.open_with(node, options);
        self.elect(self.bench.state.leader);
    }

    /// A replica that has caught up returns only committed records, among them the last of each key.
    fn check(&self, node: NodeId, max_bytes: u32) {
        let open = self.producers.values().flat_map(|producer| producer.open.keys()).min();
        let last_stable = open.copied().unwrap_or(self.bench.leader().progress().log_end);
        assert_eq!(self.bench.at(node).progress().last_stable, last_stable, "node {node}");
        let (read, _) = consume_committed(self.bench.at(node), max_bytes);
        assert!(
            read.iter().all(|(offset, record)| self.committed.get(offset) == Some(record)),
            "node {node}: {read:?}"
        );
        assert_eq!(values(&read), values(self.committed.range(..last_stable)), "node {node}");
    }

    /// The absent follower catches up, and has the state of all producers.
    fn check_copy(&self) {
        while self.bench.fetch(ABSENT).unwrap() {}
        self.check(ABSENT, 300);
        for (id, producer) in &self.producers {
            let copied =
                self.bench.at(ABSENT).with_log(|_, states| states.get(ProducerId(*id)).cloned().unwrap());
            assert_eq!((copied.epoch, copied.last_sequence() + 1), (producer.epoch, producer.sequence));
        }
    }

    async fn step(&mut self, op: Op) {
        match op {
            Op::Write(producer, key, has_value) => self.write(producer, key, has_value),
            Op::End(producer, commits) => self.end(producer, commits),
            Op::Elect(at) => self.elect(NODES[at]),
            Op::Copy => drop(self.bench.fetch(ABSENT).unwrap()),
            Op::SyncFully(at) => {
                if let Some(job) = self.bench.replicas[at].begin_sync(SyncScope::Full).unwrap() {
                    job.run().await.unwrap();
                    self.bench.replicas[at].finish_sync(job);
                }
            }
            Op::Wait => self.bench.clock.sleep(DELETE_RETENTION).await,
            Op::CleanWhileReading(at, max_bytes) => {
                let mut pass = Box::pin(self.clean(NODES[at], 1000.0));
                while pass.as_mut().now_or_never().transpose().unwrap().is_none() {
                    self.check(NODES[at], max_bytes);
                    self.bench.clock.sleep(Duration::from_secs(1)).await;
                }
            }
            Op::CleanAndCrash { at, operations, crash, lost_snapshots } => {
                self.bench.sync(NODES[at]).await;
                let disk = &self.bench.disks[at];
                disk.cut_power_after(disk.operations() + operations);
                let _ = self.clean(NODES[at], f64::MAX).await;
                self.restart(NODES[at], crash, lost_snapshots);
            }
        }
        self.replicate().await;
    }
}

#[derive(Clone, Copy, Debug)]
enum Op {
    Write(Option<i64>, u8, bool),
    End(i64, bool),
    Elect(usize),
    /// One fetch of the absent follower.
    Copy,
    /// Recovery keeps the transaction indexes up to here.
    SyncFully(usize),
    Wait,
    CleanWhileReading(usize, u32),
    CleanAndCrash {
        at: usize,
        operations: u64,
        crash: Crash,
        lost_snapshots: usize,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let write = (prop::option::weighted(0.8, 0..3_i64), 0..6_u8, prop::bool::weighted(0.8));
    let crash = prop::sample::select(&[Crash::Process, Crash::PowerLossDuringWriteback, Crash::PowerLoss]);
    prop_oneof![
        24 => write.prop_map(|(producer, key, has_value)| Op::Write(producer, key, has_value)),
        16 => (0..3_i64, any::<bool>()).prop_map(|(producer, commits)| Op::End(producer, commits)),
        1 => (0..2_usize).prop_map(Op::Elect),
        2 => Just(Op::Copy),
        4 => (0..3_usize).prop_map(Op::SyncFully),
        4 => Just(Op::Wait),
        5 => (0..2_usize, 1..600_u32).prop_map(|(at, max_bytes)| Op::CleanWhileReading(at, max_bytes)),
        2 => (0..3_usize, 0..90_u64, crash, 0..12_usize).prop_map(|(at, operations, crash, lost_snapshots)| {
            Op::CleanAndCrash { at, operations, crash, lost_snapshots }
        }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

    #[test]
    fn each_replica_returns_the_committed_values_through_cleanings_and_crashes(
        ops in prop::collection::vec(op(), 1..150),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(async {
            let mut model = Model::new(DurabilityLevel::Synced, 500);
            for op in ops {
                model.step(op).await;
            }
            NODES[..2].iter().for_each(|node| model.check(*node, 1 << 20));
            model.check_copy();
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_lists_only_the_aborted_transactions_that_it_overlaps() {
    let mut model = Model::new(DurabilityLevel::Synced, 5000);
    (0..100).for_each(|_| model.transaction(2, 1, false));
    model.transaction(2, 1, true);
    model.replicate().await;
    let listed = |from, max_bytes| -> Vec<i64> {
        let aborted = fetch(model.bench.leader(), Offset(from), max_bytes).aborted.unwrap();
        aborted.iter().map(|aborted| aborted.first.0).collect()
    };
    assert_eq!([listed(0, 1), listed(81, 1), listed(80, 250)], [vec![0], vec![80], vec![80, 82]]);
    assert!(listed(200, 1000).is_empty(), "an earlier abort would hide the commit");
}
