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
        let throttler = Throttler::new(copy.clock.clone(), TaskScope::single_threaded());
        let map = MapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
        assert!(copy.at(cleaned).clean(map, &Rng::seeded(1), &throttler).await.unwrap().is_some());
        begin_resync(&mut copy);
        end_resync(&mut copy);
        let batches = [foreign(0, 3, "key"), foreign(2, 4, "new")];
        copy.copy(&batches, 0).unwrap();
        copy.assert_replicated(&batches).await;
    }
}
