//! Writes the image of a running node, and advances its [durable metadata](crate::partition::durable_metadata).

use std::sync::Arc;

use quorate_consensus::SnapshotMeta;

use super::{MetadataLog, image_file};
use crate::{
    metadata::Image,
    runtime::{is_out_of_descriptors, is_out_of_space},
};

/// Attempts of a requested write within `timings.image`.
const ATTEMPTS: u32 = 10;

/// The reason why [`write()`] has failed. It is logged.
pub(super) enum NotWritten {
    DiskFull,
    OutOfDescriptors,
    NodeFailed,
}

/// Writes an image durably. Blocks the thread.
pub(super) async fn write(log: &MetadataLog, image: &Arc<Image>) -> Result<SnapshotMeta, NotWritten> {
    let node = &log.node;
    let (dir, _lock) = (&node.config.metadata_dir, log.image_file_lock.lock().await);
    match image_file::store(&node.runtime, dir, image).await {
        Ok(meta) => {
            node.durable_metadata.advance(image.index);
            Ok(meta)
        }
        Err(error) if is_out_of_space(&error) => {
            tracing::error!(%error, "disk full: the metadata image was not written; the next change tries again");
            Err(NotWritten::DiskFull)
        }
        Err(error) if is_out_of_descriptors(&error) => Err(NotWritten::OutOfDescriptors),
        Err(error) => {
            log.run.fail_sync(
                node,
                &format!("the metadata image in {} cannot be written: {error}", dir.display()),
            );
            Err(NotWritten::NodeFailed)
        }
    }
}

/// Writes the current image whenever a deletion waits for it, until the node stops.
pub(super) async fn write_on_request(log: Arc<MetadataLog>) {
    let requests = async {
        while log.node.fatal().borrow().is_none() {
            log.node.durable_metadata.requested().await;
            complete_request(&log).await;
        }
    };
    tokio::select! { biased;
        () = log.node.runtime.tasks.stopping() => {}
        () = requests => {}
    }
}

/// A full disk takes no image until a deletion has freed space. The request is then completed after `timings.image`, in which the
/// other nodes write theirs.
async fn complete_request(log: &MetadataLog) {
    let node = &log.node;
    let (index, mut failures) = (node.image().index, 0);
    while failures < ATTEMPTS {
        let image = node.image_arc();
        let written = match log.consensus.status().has_volatile_entries {
            true => Err(NotWritten::DiskFull),
            false => write(log, &image).await,
        };
        match written {
            Ok(_) | Err(NotWritten::NodeFailed) => return,
            Err(NotWritten::DiskFull) => failures += 1,
            Err(NotWritten::OutOfDescriptors) => {}
        }
        node.runtime.clock.sleep(node.config.timings.image / ATTEMPTS).await;
    }
    tracing::warn!(
        "{}: the metadata image cannot be written: deletions continue without it, to free space",
        node.config.metadata_dir.display()
    );
    node.durable_metadata.advance(index);
}
