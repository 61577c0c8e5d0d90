//! The batches that a follower has only in its buffers for direct writes.

use super::*;
use crate::{
    partition::directory_syncs::{DirectorySyncs, SyncLimits},
    runtime::Disk as _,
};

#[tokio::test(start_paused = true)]
async fn buffered_batches_move_to_the_page_cache_when_no_sync_will_write_them() {
    let changes: [fn(&Arc<Replica>); 2] = [
        |follower| {
            let settings = Settings { durability: DurabilityLevel::Replicated, ..*follower.settings() };
            follower.reconfigure(settings, PartitionEpoch(1));
        },
        |follower| follower.mark_inaccessible(&std::io::ErrorKind::PermissionDenied.into()),
    ];
    for change in changes {
        let bench = Bench::new(DurabilityLevel::Synced);
        let follower = bench.at(NODES[1]);
        let direct_block_bytes = Some(bench.disks[1].direct_block_bytes());
        let limits = SyncLimits { wal_bytes: 0, unsynced_bytes: 1 << 30, direct_block_bytes };
        follower.join_syncs(&Arc::new(DirectorySyncs::new(bench.clock.clone(), limits)));
        follower.with_log(|log, _| log.health().set_spare_bytes(u64::MAX));
        let batch = BatchBuilder::new(Codec::None.into()).position(Offset(0), LeaderEpoch(1));
        let batch = batch.simple(1_000_000, None, Some(&[7; 1000])).build().unwrap();
        let fetched = FetchedData {
            records: &batch,
            high_watermark: Offset(0),
            log_start: Offset(0),
            removed_tombstones_end: None,
            cleaned_end: None,
        };
        follower.append_as_follower(&follower.position().unwrap(), &fetched).unwrap();
        assert_eq!(follower.with_log(|log, _| log.written_end()), Offset(0));
        change(follower);
        follower.end_sync();
        assert_eq!(follower.with_log(|log, _| log.written_end()), Offset(1));
    }
}
