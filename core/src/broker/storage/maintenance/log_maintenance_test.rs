use std::{path::Path, sync::Arc, time::Duration};

use quorate_protocol::{batch::BatchHeader, builder::BatchBuilder, compression::Codec};
use uuid::Uuid;

use super::*;
use crate::{
    broker::{
        Broker, BrokerConfig,
        config::{ClusterDefaults, Timings},
        storage::{
            previous_run::{PreviousRun, RunFile},
            start::OpenedDirectories,
            sync::syncer::Syncer,
        },
    },
    ids::{NodeId, Offset, PartitionId, TopicId},
    log::{Log, RecoveryOptions},
    metadata::image::{Configs, DurabilityLevel, ProcessRoles},
    partition::{replica::WorkQueues, settings::Settings},
    runtime::{
        Clock, Rng, Runtime, TaskScope,
        simulated::{Crash, Fault, SimulatedDisk, SimulatedNetwork},
    },
};

/// A log directory on a simulated disk, with one partition whose log end offset is 3.
struct TestDirectory {
    disk: SimulatedDisk,
    broker: Arc<Broker>,
    directory: Arc<LogDirectory>,
    replica: Arc<Replica>,
    storage: Arc<Storage>,
}

impl TestDirectory {
    fn new() -> Self {
        let (clock, _) = Clock::simulated(1_000_000);
        let disk = SimulatedDisk::new(clock.clone(), Rng::seeded(1));
        disk.mount("/data".as_ref()).unwrap();
        let tasks = TaskScope::single_threaded();
        let network = SimulatedNetwork::new(clock.clone(), Rng::seeded(2), tasks.clone());
        let network = network.machine("one");
        let runtime = Runtime { clock, rng: Rng::seeded(3), disk: Arc::new(disk.clone()), network, tasks };
        let config = BrokerConfig {
            node: NodeId(1),
            roles: ProcessRoles { broker: true, controller: true },
            listeners: Vec::new(),
            inter_broker_listener: String::new(),
            has_backend_listeners: false,
            voters: BTreeMap::new(),
            rack: None,
            log_dirs: vec!["/data".into()],
            metadata_dir: "/meta".into(),
            backend: "memory".to_owned(),
            bootstrap: ClusterDefaults { durability: DurabilityLevel::Synced, defaults: Configs::new() },
            file: Configs::from([("quorate.log.wal.bytes".to_owned(), "0".to_owned())]),
            timings: Timings::default(),
        };
        let broker = Broker::new(config, runtime);
        let (node, previous) = (&broker.node, PreviousRun::default());
        disk.mount("/meta".as_ref()).unwrap();
        let opened = OpenedDirectories::open(node, &previous).unwrap();
        let run = Arc::new(RunFile::open(&disk, "/meta".as_ref(), false, previous.storage).unwrap());
        let storage = Storage::new(node.clone(), run, &opened, broker.partitions.clone());
        let (dirs, directory) = (&storage.dirs, storage.dirs.directories[0].clone());
        let id = PartitionId { topic: TopicId(Uuid::from_u128(7)), index: 0 };
        let settings = Settings::default();
        let mut log =
            Log::create("/data/orders-0".as_ref(), id.topic, settings.log, &dirs.log_context(&directory));
        let batch = BatchBuilder::new(Codec::None.into());
        let batch = (0..3).fold(batch, |batch, _| batch.simple(1, None, Some(b"value"))).build().unwrap();
        log.append(&[BatchHeader::parse(&batch).unwrap()], &[&batch]).unwrap();
        let sync = directory.sync_queue.clone();
        let queues = WorkQueues { wal: sync.clone(), sync, ..WorkQueues::default() };
        let node = (NodeId(1), broker.runtime.clock.clone());
        let replica = Replica::new(id, "orders".into(), log, settings, node, queues).unwrap();
        broker.partitions.insert(replica.clone());
        Self { disk, broker, directory, replica, storage }
    }

    fn recovery_point(&self) -> Option<Offset> {
        self.directory.checkpoints.get("orders", 0).recovery_point
    }

    /// Runs the tasks that a node runs for the directory.
    fn maintain(&self) {
        let (requests, requested) = watch::channel(());
        Syncer::start(&self.storage, "sync", self.directory.clone(), requested);
        let checkpoints = write_checkpoints(self.storage.clone(), self.directory.clone(), requests);
        self.broker.runtime.tasks.spawn(checkpoints);
    }

    async fn after(&self, seconds: u64) {
        self.broker.runtime.clock.sleep(Duration::from_secs(seconds)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_points_advance_while_a_node_runs_and_reach_the_log_end_at_a_clean_shutdown() {
    let test = TestDirectory::new();
    let (broker, clean) = (&test.broker, Path::new("/data").join(CLEAN_SHUTDOWN));
    test.maintain();
    collect_and_write(&test.directory, &broker.partitions.all()).unwrap();
    assert_eq!(test.recovery_point(), None, "a power cut may remove the directory");
    test.after(6).await;
    assert_eq!(test.recovery_point(), Some(Offset(3)));
    assert!(!test.disk.exists(&clean).unwrap());
    broker.runtime.tasks.stop().await;
    test.disk.crash(Crash::PowerLoss);
    assert!(test.disk.exists(&clean).unwrap());
    test.directory.checkpoints.load().unwrap();
    let dir = test.replica.with_log(|log, _| log.dir().to_owned());
    let opening = RecoveryOptions { recovery_point: test.recovery_point(), ..RecoveryOptions::unknown() };
    let parts = test.storage.dirs.log_context(&test.directory);
    let (log, recovery) = Log::open(&dir, Settings::default().log, &parts, opening).unwrap();
    assert_eq!((log.end_offset(), recovery.checked_bytes), (Offset(3), 0));
}

#[tokio::test(start_paused = true)]
async fn checkpoints_and_fsyncs_are_retried_while_file_descriptors_are_exhausted() {
    let test = TestDirectory::new();
    let broker = &test.broker;
    test.disk.inject("/data", Fault::NoDescriptor, u32::MAX);
    test.maintain();
    // The settings of a `synced` topic request fsyncs of its batches.
    test.replica.reconfigure(Settings::default(), crate::ids::PartitionEpoch(0));
    test.after(120).await;
    assert_eq!(*broker.fatal().borrow(), None);
    assert_eq!(test.replica.progress().synced_end, Offset(0));
    test.disk.heal();
    test.after(1).await;
    assert_eq!(test.replica.progress().synced_end, Offset(3));
    test.after(60).await;
    assert_eq!(test.recovery_point(), Some(Offset(3)));
    broker.runtime.tasks.stop().await;
    assert_eq!(*broker.fatal().borrow(), None);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_that_cannot_sync_is_not_clean() {
    let test = TestDirectory::new();
    let broker = &test.broker;
    test.maintain();
    test.after(1).await;
    test.disk.inject("/data", Fault::NoDescriptor, u32::MAX);
    broker.runtime.tasks.stop().await;
    assert!(broker.fatal().borrow().as_ref().unwrap().contains("not synced at shutdown"));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_rejects_records_until_space_is_free() {
    let test = TestDirectory::new();
    let tasks = &test.broker.runtime.tasks;
    tasks.spawn(monitor_disk(test.broker.node.clone(), test.directory.clone()));
    test.after(2).await;
    assert!(!test.directory.shared.health.is_full());
    test.disk.set_capacity(Some(100 << 20));
    test.after(2).await;
    assert!(test.directory.shared.health.is_full(), "less than quorate.log.reserve.bytes is free");
    assert!(!test.directory.shared.health.is_full_for_internal_topics());
    test.disk.set_capacity(Some(60 << 20));
    test.after(2).await;
    assert!(test.directory.shared.health.is_full_for_internal_topics(), "less than a quarter is free");
    for (capacity, expected) in
        [(130, [false, false]), (120, [true, false]), (40, [true, false]), (30, [true, true])]
    {
        test.disk.set_capacity(Some(capacity << 20));
        test.after(2).await;
        let classes = [AppendClass::Cleanup, AppendClass::InternalCleanup];
        assert_eq!(
            classes.map(|class| test.directory.shared.health.is_full_for(class)),
            expected,
            "{capacity} MiB"
        );
    }
    test.disk.set_capacity(None);
    test.after(2).await;
    assert!(!test.directory.shared.health.is_full());
    assert!(!test.directory.shared.health.is_full_for_internal_topics());
    assert_eq!(*test.broker.fatal().borrow(), None);
    tasks.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_nearly_full_disk_is_checked_more_often() {
    let test = TestDirectory::new();
    test.disk.set_capacity(Some(1 << 30));
    let tasks = &test.broker.runtime.tasks;
    tasks.spawn(monitor_disk(test.broker.node.clone(), test.directory.clone()));
    test.broker.runtime.clock.sleep(Duration::from_millis(50)).await;
    test.disk.set_capacity(Some(100 << 20));
    test.broker.runtime.clock.sleep(Duration::from_millis(100)).await;
    assert!(test.directory.shared.health.is_full());
    tasks.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_syncs_the_file_system_if_a_segment_could_not_stay_open() {
    use crate::runtime::{Disk as _, Open};
    for has_unpinned_writes in [false, true] {
        let test = TestDirectory::new();
        test.directory
            .shared
            .has_unpinned_writes
            .store(has_unpinned_writes, std::sync::atomic::Ordering::Relaxed);
        let other = Path::new("/data/other");
        test.disk.open(other, Open::Write).unwrap().set_len(1).unwrap();
        test.maintain();
        test.after(120).await;
        assert_eq!(test.recovery_point(), Some(Offset(3)));
        assert_eq!(test.disk.is_clean(other).unwrap(), has_unpinned_writes);
        test.broker.runtime.tasks.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn retention_does_not_wait_for_its_interval_on_a_full_disk() {
    let test = TestDirectory::new();
    let mut settings = Settings { durability: DurabilityLevel::Replicated, ..Settings::default() };
    (settings.log.deletes, settings.log.retention_ms) = (true, Some(1));
    test.replica.reconfigure(settings, crate::ids::PartitionEpoch(0));
    test.replica.restore_high_watermark(Offset(3));
    test.broker.runtime.tasks.spawn(apply_retention(test.storage.clone(), test.directory.clone()));
    test.after(60).await;
    assert_eq!(test.replica.progress().log_start, Offset(0));
    test.directory.shared.health.set_full(true);
    test.after(2).await;
    assert_eq!(test.replica.progress().log_start, Offset(3));
}
