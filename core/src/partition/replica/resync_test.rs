//! The truncation of a copy that has diverged from its source.

use super::*;
use crate::{
    log::{
        CompactionConfig,
        cleaner::{MapLimits, Throttler},
    },
    runtime::{Disk as _, TaskScope, read_file},
};

fn history() -> [Vec<u8>; 5] {
    [0, 2, 4, 6, 8].map(|base| foreign(base, 3, "key"))
}

/// Each segment has two batches.
async fn copied(compaction: Option<CompactionConfig>) -> Mirrored {
    let copy = Mirrored::with(LogConfig { segment_bytes: 200, compaction, ..LogConfig::default() });
    for batch in history() {
        copy.copy(&[batch], 0).unwrap();
        copy.catch_up().await;
    }
    copy
}

/// Elects the first node alone, to truncate its log at offset 2.
fn begin_resync(copy: &mut Mirrored) {
    copy.bench.elect(NODES[0], &NODES[..1]);
    (copy.bench.state.recovering, copy.mirror.truncate_to) = (true, Some(Offset(2)));
    copy.mirror.resync_epoch = Some(copy.state.leader_epoch);
    copy.apply(NODES[0]);
}

fn end_resync(copy: &mut Mirrored) {
    while copy.leader().has_repair_work() {
        assert!(
            copy.leader().take_alter_partition().is_none() && copy.leader().mirror().position().is_none()
        );
        assert_ne!(copy.leader().repair_step(), RepairStep::Waiting);
    }
    copy.apply(NODES[0]);
    assert!(copy.leader().take_alter_partition().is_some(), "the end of the recovery");
    copy.restart(NODES[0]);
    (copy.bench.state.recovering, copy.mirror.truncate_to) = (false, None);
    copy.elect(NODES[0]);
}

/// Returns the segments of each stray.
fn strays(copy: &Mirrored) -> Vec<Vec<u8>> {
    let (disk, root) = (&copy.disks[0], PathBuf::from("/data"));
    let content = |dir: PathBuf| {
        let segments = disk.list(&dir).unwrap().into_iter().filter(|name| name.ends_with(".log"));
        segments.flat_map(|name| read_file(disk, &dir.join(name), 1 << 20).unwrap()).collect()
    };
    let names = disk.list(&root).unwrap().into_iter().filter(|name| name.ends_with("-stray"));
    names.map(|name| content(root.join(name))).collect()
}

#[tokio::test(start_paused = true)]
async fn the_leader_keeps_the_records_and_truncates_before_it_recovers_whenever_the_power_is_cut() {
    for steps in 0..=4 {
        let mut copy = copied(None).await;
        begin_resync(&mut copy);
        (0..steps).for_each(|_| _ = copy.leader().repair_step());
        copy.restart(NODES[0]);
        end_resync(&mut copy);
        assert_eq!(strays(&copy), [history()[1..].concat()], "{steps}");
        copy.copy(&[foreign(2, 4, "new")], 0).unwrap();
        // The followers return only now.
        copy.elect(NODES[0]);
        copy.assert_replicated(&[foreign(0, 3, "key"), foreign(2, 4, "new")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_whose_truncated_records_have_superseded_others_is_copied_again() {
    for cleaned in [NODES[0], NODES[1]] {
        let mut copy = copied(Some(CompactionConfig::default())).await;
        clean(&copy, cleaned).await;
        // An earlier release has cleaned it.
        copy.at(cleaned).with_log(|log, _| log.set_compacted_since(None)).unwrap();
        begin_resync(&mut copy);
        end_resync(&mut copy);
        let batches = [foreign(0, 3, "key"), foreign(2, 4, "new")];
        copy.copy(&batches, 0).unwrap();
        copy.assert_replicated(&batches).await;
    }
}

async fn clean(copy: &Mirrored, node: NodeId) {
    let throttler = Throttler::new(copy.clock.clone(), TaskScope::single_threaded());
    let map = MapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
    assert!(copy.at(node).clean(map, &Rng::seeded(1), &throttler).await.unwrap().is_some());
}

/// Returns the source's first batch after compaction has removed its records.
fn emptied() -> Vec<u8> {
    quorate_protocol::record_filter::without_records(
        Batches::of(&history()[0]).next().unwrap().unwrap().header(),
    )
}

/// All replicas have fetched a cleaned log, and none has cleaned one. The last node has only the offsets below the common end.
async fn fetched_after_compaction() -> Mirrored {
    let copy = Mirrored::new();
    copy.copy(&[emptied()], 0).unwrap();
    copy.catch_up().await;
    copy.copy(&history()[1..], 0).unwrap();
    copy.sync(NODES[0]).await;
    copy.fetch(NODES[1]).unwrap();
    copy.sync(NODES[1]).await;
    assert_eq!(NODES.map(|node| copy.offsets(node)[2]), [10, 10, 2]);
    copy
}

/// Lets the leader copy the source, and only then the followers return.
async fn assert_copied_again(copy: &mut Mirrored) {
    let batches = [foreign(0, 3, "key"), foreign(2, 4, "new")];
    copy.copy(&batches, 0).unwrap();
    for node in [NODES[1], NODES[2]] {
        copy.restart(node);
        if copy.at(node).has_repair_work() {
            assert_eq!(copy.at(node).position(), None);
            assert_eq!(copy.at(node).repair_step(), RepairStep::Copied);
        }
        copy.restart(node);
        assert!(!copy.at(node).has_repair_work());
    }
    copy.elect(NODES[0]);
    copy.assert_replicated(&batches).await;
}

/// As [`end_resync`], while the followers are down.
fn end_resync_alone(copy: &mut Mirrored) {
    while copy.leader().has_repair_work() {
        assert!(!copy.leader().progress().leads);
        assert_ne!(copy.leader().repair_step(), RepairStep::Waiting);
    }
    (copy.bench.state.recovering, copy.mirror.truncate_to) = (false, None);
    copy.bench.elect(NODES[0], &NODES[..1]);
    copy.apply(NODES[0]);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_was_fetched_after_its_compaction_is_copied_again_whenever_the_power_is_cut() {
    for steps in 0..=3 {
        let mut copy = fetched_after_compaction().await;
        begin_resync(&mut copy);
        (0..steps).for_each(|_| _ = copy.leader().repair_step());
        copy.restart(NODES[0]);
        end_resync_alone(&mut copy);
        assert_copied_again(&mut copy).await;
        assert_eq!(strays(&copy), [[emptied(), history()[1..].concat()].concat()], "{steps}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_moves_to_another_directory_is_still_known_as_compacted() {
    let copy = fetched_after_compaction().await;
    let (disk, clock, dir) =
        (Arc::new(copy.disks[0].clone()), copy.clock.clone(), PathBuf::from("/data/future-0"));
    let context = LogContext { disk, file_cache: FileCache::new(16), clock, shared: Arc::default() };
    let log = Log::create(&dir, TopicId::default(), copy.settings.log, &context);
    assert!(copy.leader().close());
    FutureLog::new(copy.leader().clone(), log).complete().unwrap();
    let (moved, _) = Log::open(&dir, copy.settings.log, &context, RecoveryOptions::unknown()).unwrap();
    assert_eq!(moved.compacted_since(), Some(copy.state.leader_epoch));
}

#[tokio::test(start_paused = true)]
async fn a_cleaned_log_is_copied_again_without_the_checkpoint_of_the_cleaner() {
    let mut copy = copied(Some(CompactionConfig::default())).await;
    for node in NODES {
        clean(&copy, node).await;
    }
    copy.bench.settings.log.compaction = None;
    NODES.into_iter().for_each(|node| copy.restart(node));
    begin_resync(&mut copy);
    end_resync_alone(&mut copy);
    assert_copied_again(&mut copy).await;
}

#[tokio::test(start_paused = true)]
async fn a_compacted_log_stays_while_it_may_be_the_last_one_and_once_it_has_led() {
    let (mut copy, returned) = (fetched_after_compaction().await, NODES[1]);
    begin_resync(&mut copy);
    end_resync_alone(&mut copy);
    for (leader, isr) in [(NodeId::NONE, &[][..]), (returned, &[returned][..]), (NODES[2], &NODES[2..])] {
        copy.bench.elect(leader, isr);
        copy.restart(returned);
        assert_eq!((copy.at(returned).repair_step(), copy.offsets(returned)[2]), (RepairStep::Done, 10));
    }
}
