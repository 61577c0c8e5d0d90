//! Deletes the uploaded segments of tiered replicas from a log directory: by their local retention as soon as the tiered end offset
//! rises, and earlier while the disk is short of space.

use std::{cmp::Reverse, collections::BinaryHeap, sync::Arc, time::Duration};

use super::log_maintenance::{self, LOGGER, NEARLY_FULL_BYTES};
use crate::{
    broker::{
        settings::StorageSettings,
        storage::{Storage, layout::log_directory::LogDirectory},
    },
    partition::replica::{Replica, Trigger},
};

/// Deleted files are unlinked within this time, so their space does not count as missing again.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A small disk is short of space only if less than this part of it is free above the reserve.
const SPARE_DIVISOR: u64 = 10;

/// The active segments that are rolled if the uploaded ones do not free enough space, and if the disk is full.
const SHORT_ROLL_BYTES: u32 = 16 << 20;
const FULL_ROLL_BYTES: u32 = 64 << 10;

/// Runs until the node stops.
pub(crate) async fn run(storage: Arc<Storage>, directory: Arc<LogDirectory>) {
    let (node, clock) = (&storage.node, &storage.node.runtime.clock);
    let mut check_at = clock.now().plus(SPACE_CHECK_INTERVAL);
    loop {
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = clock.sleep_until(check_at), if node.bucket().is_some() => {
                check_space(&storage, &directory);
                check_at = clock.now().plus(SPACE_CHECK_INTERVAL);
            }
            replica = directory.syncs.retention_queue.next() => {
                log_maintenance::log_deletion(&replica, replica.tiering().expire(Trigger::Progress));
                tokio::task::yield_now().await;
            }
        }
    }
}

fn check_space(storage: &Storage, directory: &LogDirectory) {
    let (disk, path, health) = (&storage.node.runtime.disk, &directory.path, &directory.shared.health);
    let Ok(free) = disk.free_bytes(path) else { return };
    let spare = (disk.total_bytes(path).unwrap_or(0) / SPARE_DIVISOR).min(NEARLY_FULL_BYTES);
    let missing =
        storage.node.settings(StorageSettings::read).reserve_bytes.saturating_add(spare).saturating_sub(free);
    health.set_short_of_space(missing > 0);
    if missing == 0 {
        return;
    }
    let mut tiered = log_maintenance::replicas(storage, directory);
    tiered.retain(|replica| replica.tiering().is_enabled());
    let freed = delete_oldest(&tiered, missing);
    if freed > 0 {
        tracing::info!(
            target: LOGGER,
            "{}: the disk is short of space, so uploaded segments are deleted before their local retention ends",
            path.display()
        );
    }
    if freed < missing {
        let bytes = if health.is_full() { FULL_ROLL_BYTES } else { SHORT_ROLL_BYTES };
        tiered.iter().for_each(|replica| replica.tiering().roll_to_free_space(bytes));
    }
}

/// Deletes uploaded segments, oldest first, until they have `bytes` together. Returns their size.
fn delete_oldest(replicas: &[Arc<Replica>], bytes: u64) -> u64 {
    let oldest = |at: usize| Some(Reverse((replicas.get(at)?.tiering().oldest_uploaded_ms()?, at)));
    let (mut candidates, mut freed) = ((0..replicas.len()).filter_map(oldest).collect::<BinaryHeap<_>>(), 0);
    while freed < bytes
        && let Some(Reverse((_, at))) = candidates.pop()
        && let Some(replica) = replicas.get(at)
    {
        match replica.tiering().delete_oldest_uploaded() {
            Ok(deleted) if deleted.segments > 0 => {
                freed += deleted.bytes;
                candidates.extend(oldest(at));
            }
            other => _ = log_maintenance::log_deletion(replica, other),
        }
    }
    freed
}
