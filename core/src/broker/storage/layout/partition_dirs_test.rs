use super::*;
use crate::{
    broker::monitored_disk::MonitoredDisk,
    ids::{DirectoryId, Offset, TopicId},
    log::{Log, LogConfig},
    metadata::{
        generation::{Generation, Loss},
        testing::TestMetadata,
    },
    runtime::{
        Clock, Rng, TaskScope, is_out_of_descriptors,
        simulated::{Crash, Fault, SimulatedDisk, SimulatedNetwork},
    },
};

fn disk() -> (SimulatedDisk, Runtime) {
    let (clock, _) = Clock::simulated(0);
    let disk = SimulatedDisk::new(clock.clone(), Rng::seeded(1));
    let tasks = TaskScope::single_threaded();
    let network = SimulatedNetwork::new(clock.clone(), Rng::seeded(2), tasks.clone()).machine("one");
    (disk.clone(), Runtime { clock, rng: Rng::seeded(3), disk: Arc::new(disk), network, tasks })
}

fn open(runtime: &Runtime, paths: &[impl AsRef<Path>], page_cache: PageCache) -> PartitionDirs {
    let previous = PreviousRun { has_torn_logs: page_cache == PageCache::Lost, ..PreviousRun::default() };
    let open = |path: &Path| {
        LogDirectory::open(
            runtime,
            path,
            DirectoryId::default(),
            &previous,
            Default::default(),
            Arc::default(),
        )
        .unwrap()
    };
    let directories = paths.iter().map(|path| open(path.as_ref()).directory).collect();
    PartitionDirs::new(runtime, FileCache::new(16), directories, previous)
}

fn partition(topic: u128, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(uuid::Uuid::from_u128(topic)), index }
}

/// Creates the durable directory of a partition of topic 7 whose log starts at offset 5.
fn create(dirs: &PartitionDirs, index: i32) -> PathBuf {
    let directory = dirs.place(None, "").unwrap();
    let path = directory.path.join(partition_dir_name("orders", index));
    let mut log =
        Log::create(&path, partition(7, 0).topic, LogConfig::default(), &dirs.log_context(&directory));
    log.truncate_fully_and_start_at(Offset(5)).unwrap();
    path
}

/// Returns the log directory of `orders-0` with this topic id.
fn find(dirs: &PartitionDirs, topic: u128) -> io::Result<Option<PathBuf>> {
    let found = dirs.find(&("orders".into(), 0), partition(topic, 0))?;
    Ok(if let Found::In(directory) = found { Some(directory.path.clone()) } else { None })
}

#[tokio::test]
async fn partitions_are_spread_over_directories_and_found_by_topic_id() {
    let (disk, runtime) = disk();
    let dirs = open(&runtime, &["/a", "/b"], PageCache::Kept);
    assert_eq!([create(&dirs, 0), create(&dirs, 1)], ["/a/orders-0", "/b/orders-1"].map(PathBuf::from));
    disk.crash(Crash::PowerLoss);
    let dirs = open(&runtime, &["/b", "/a"], PageCache::Kept);
    assert_eq!((find(&dirs, 7).unwrap(), find(&dirs, 8).unwrap()), (Some("/a".into()), None));
    let mut deleted = Vec::new();
    dirs.rename(&("orders".into(), 0), Disposal::Delete, &Image::default(), &mut deleted).unwrap();
    assert_eq!((deleted.len(), find(&dirs, 7).unwrap()), (1, None));
    assert_eq!(dirs.place(None, "").unwrap().path, Path::new("/a"));
}

#[tokio::test]
async fn a_cordoned_directory_gets_a_partition_only_if_all_are_cordoned() {
    let (_, runtime) = disk();
    let dirs = open(&runtime, &["/a", "/b"], PageCache::Kept);
    for preferred in [None, None, Some(dirs.directories[0].clone())] {
        assert_eq!(dirs.place(preferred, "/a").unwrap().path, Path::new("/b"));
    }
    assert_eq!(dirs.place(None, "*").unwrap().path, Path::new("/a"));
}

#[tokio::test]
async fn a_full_disk_gets_no_new_partition() {
    let (_disk, runtime) = disk();
    let dirs = open(&runtime, &["/a", "/b"], PageCache::Kept);
    dirs.directories[0].shared.health.set_full(true);
    assert_eq!([create(&dirs, 0), create(&dirs, 1)], ["/b/orders-0", "/b/orders-1"].map(PathBuf::from));
}

#[tokio::test]
async fn a_partition_that_cannot_be_read_now_is_not_lost() {
    let (disk, runtime) = disk();
    let dirs = open(&runtime, &["/a"], PageCache::Kept);
    create(&dirs, 0);
    disk.inject(PARTITION_METADATA, Fault::NoDescriptor, 1);
    assert!(is_out_of_descriptors(&find(&dirs, 7).unwrap_err()));
    let directories = ["/a".into(), "/missing".into()];
    disk.inject(PARTITION_METADATA, Fault::Denied, 1);
    assert!(find_all(&disk, &directories).is_err());
    assert_eq!(find_all(&disk, &directories).unwrap(), [partition(7, 0)]);
}

#[tokio::test]
async fn a_removed_replica_that_cannot_be_read_becomes_a_stray() {
    let (disk, mut runtime) = disk();
    runtime.disk = Arc::new(MonitoredDisk::new(runtime.disk, &["/a".into()]));
    let dirs = open(&runtime, &["/a"], PageCache::Kept);
    create(&dirs, 0);
    disk.inject(PARTITION_METADATA, Fault::FailRead, u32::MAX);
    let mut deleted = Vec::new();
    let mut remove = |disposal| dirs.rename(&("orders".into(), 0), disposal, &Image::default(), &mut deleted);
    assert!(remove(Disposal::LeftOver).is_err(), "the directory may be the operator's");
    remove(Disposal::Delete).unwrap();
    assert_eq!((deleted.len(), find(&dirs, 7).unwrap()), (0, None));
    assert!(disk.list("/a".as_ref()).unwrap().iter().any(|name| name.ends_with("-stray")));
}

#[tokio::test]
async fn a_partition_that_cannot_be_looked_up_does_not_count_as_new() {
    let root = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("orders-0", root.path().join("orders-0")).unwrap();
    let dirs = open(&Runtime::real(), &[root.path()], PageCache::Kept);
    assert!(find(&dirs, 7).is_err(), "the link points to itself");
}

#[tokio::test]
async fn other_files_and_directories_are_not_partitions() {
    let (disk, runtime) = disk();
    disk.mount("/a".as_ref()).unwrap();
    disk.open("/a/image-00000000000000000042".as_ref(), Open::Write).unwrap();
    let dirs = open(&runtime, &["/a"], PageCache::Lost);
    assert_eq!(dirs.directories[0].partitions.load(Ordering::Relaxed), 0);
    disk.mount("/a/backup-1".as_ref()).unwrap();
    assert!(
        dirs.rename(&("backup".into(), 1), Disposal::LeftOver, &Image::default(), &mut Vec::new()).is_err()
    );
    assert!(disk.exists("/a/backup-1".as_ref()).unwrap());
}

#[tokio::test]
async fn a_partition_in_two_directories_is_rejected() {
    let (_, runtime) = disk();
    // A lost directory returns after its replica was recreated in another one.
    for path in ["/a", "/b"] {
        create(&open(&runtime, &[path], PageCache::Kept), 0);
    }
    let problem = find(&open(&runtime, &["/a", "/b"], PageCache::Kept), 7).unwrap_err();
    assert!(is_path_error(&problem) && problem.to_string().contains("move the older"), "{problem}");
}

#[tokio::test]
async fn an_interrupted_creation_beside_the_log_is_set_aside() {
    let (disk, runtime) = disk();
    create(&open(&runtime, &["/a"], PageCache::Kept), 0);
    disk.mount("/b/orders-0".as_ref()).unwrap();
    assert_eq!(find(&open(&runtime, &["/a", "/b"], PageCache::Lost), 7).unwrap(), Some("/a".into()));
    assert!(!disk.exists("/b/orders-0".as_ref()).unwrap());
}

#[tokio::test]
async fn records_without_a_topic_id_are_never_deleted() {
    let (disk, runtime) = disk();
    let (dirs, name, mut deleted) =
        (open(&runtime, &["/a"], PageCache::Kept), ("orders".into(), 0), Vec::new());
    disk.remove_file(&create(&dirs, 0).join(PARTITION_METADATA)).unwrap();
    let problem = find(&dirs, 7).unwrap_err();
    assert!(problem.to_string().contains("partition.metadata is missing"), "{problem}");
    assert!(dirs.rename(&name, Disposal::Delete, &Image::default(), &mut deleted).is_err());

    let dirs = open(&runtime, &["/a"], PageCache::Lost);
    assert_eq!(find(&dirs, 7).unwrap(), None, "a creation that a power cut has interrupted");
    dirs.rename(&name, Disposal::Delete, &Image::default(), &mut deleted).unwrap();
    assert!(deleted.is_empty() && disk.list("/a".as_ref()).unwrap().iter().any(|name| name.ends_with(STRAY)));
}

#[tokio::test]
async fn unknown_directories_are_kept_until_the_latest_loss_of_metadata_is_reconciled() {
    let (disk, runtime) = disk();
    let dirs = open(&runtime, &["/a"], PageCache::Kept);
    let deletes = |image: &Image| {
        create(&dirs, 0);
        let mut deleted = Vec::new();
        dirs.rename(&("orders".into(), 0), Disposal::LeftOver, image, &mut deleted).unwrap();
        !deleted.is_empty()
    };
    for number in [2, 3] {
        let generation =
            Generation { loss: Some(Loss { number, ..Loss::default() }), ..Generation::default() };
        let image = Image { generation: Some(Arc::new(generation)), ..Image::default() };
        assert!(!deletes(&image));
        reconciled_loss::store(&disk, Path::new("/a"), &image).unwrap();
        assert!(deletes(&image));
    }
}

#[tokio::test]
async fn during_the_pause_only_the_deletion_of_a_topic_deletes_its_directory() {
    let (_, runtime) = disk();
    let dirs = open(&runtime, &["/a"], PageCache::Kept);
    let mut metadata = TestMetadata::with_brokers(1, &[("quorate.log.cleanup.paused", "true")]);
    let id = metadata.create("orders", &[&[1]], &[]);
    let mut reassigned = Image::clone(&metadata.image);
    reassigned.topics.insert(partition(7, 0).topic, metadata.image.topics[&id].clone());
    for (image, disposal, is_deleted) in [
        (&reassigned, Disposal::Delete, false),
        (&*metadata.image, Disposal::LeftOver, false),
        (&*metadata.image, Disposal::Delete, true),
    ] {
        create(&dirs, 0);
        let mut deleted = Vec::new();
        dirs.rename(&("orders".into(), 0), disposal, image, &mut deleted).unwrap();
        assert_eq!(!deleted.is_empty(), is_deleted, "{disposal:?}");
    }
}

#[tokio::test]
async fn the_longest_stray_is_adopted_durably_under_the_whole_name_of_its_topic() {
    let (disk, runtime) = disk();
    let (dirs, name) = (open(&runtime, &["/a", "/b"], PageCache::Kept), ("t".repeat(249).into(), 0));
    let (topic, _): &PartitionName = &name;
    for (directory, start) in [(0, 5), (1, 9), (0, 7)] {
        let directory = &dirs.directories[directory];
        let (path, context) =
            (directory.path.join(partition_dir_name(topic, 0)), dirs.log_context(directory));
        let mut log = Log::create(&path, partition(7, 0).topic, LogConfig::default(), &context);
        log.truncate_fully_and_start_at(Offset(start)).unwrap();
        dirs.rename(&name, Disposal::Stray, &Image::default(), &mut Vec::new()).unwrap();
    }
    let stray = StoredLog::new(topic, partition(7, 0), 0, true);
    assert_eq!(dirs.list(&[topic.to_string()]).unwrap(), vec![stray; 3]);
    assert_eq!(dirs.list(&["t".to_owned()]).unwrap(), []);
    let dirs = open(&runtime, &["/a", "/b"], PageCache::Kept);
    for _ in 0..2 {
        dirs.adopt_stray(&name, partition(7, 0)).unwrap();
    }
    disk.crash(Crash::PowerLoss);
    let Found::In(directory) = dirs.find(&name, partition(7, 0)).unwrap() else { panic!("no directory") };
    assert_eq!(directory.path, Path::new("/b"));
    let logs = stored_logs::stored_logs(&runtime, &["/b".into(), "/missing".into()]).unwrap();
    assert_eq!(logs, [StoredLog::new(topic, partition(7, 0), 0, false)]);
}

#[tokio::test]
async fn copies_go_to_the_directory_with_the_most_space_left() {
    let (_, runtime) = disk();
    let dirs = open(&runtime, &["/a", "/b", "/c"], PageCache::Kept);
    for (directory, bytes) in dirs.directories.iter().zip([35, 100, 500]) {
        directory.available_bytes.store(bytes, Ordering::Relaxed);
    }
    let chosen = [Some(60), None, Some(10)].map(|bytes| dirs.reserve(bytes, "/c").unwrap().path.clone());
    assert_eq!(chosen, ["/b", "/b", "/a"].map(PathBuf::from));
    assert!(dirs.reserve(Some(0), "").is_none());
}
