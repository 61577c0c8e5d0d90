//! Writes the image of a running node, and advances its [durable metadata](crate::partition::durable_metadata).

use std::sync::Arc;

use quorate_consensus::{ConsensusHandle, SnapshotMeta};

use super::image_file;
use crate::{
    broker::Broker,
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
pub(super) async fn write(broker: &Broker, image: &Arc<Image>) -> Result<SnapshotMeta, NotWritten> {
    let (dir, _lock) = (&broker.config.metadata_dir, broker.image_file_lock.lock().await);
    match image_file::store(&broker.runtime, dir, image).await {
        Ok(meta) => {
            broker.partitions.durable_metadata.advance(image.index);
            Ok(meta)
        }
        Err(error) if is_out_of_space(&error) => {
            tracing::error!(%error, "disk full: the metadata image was not written; the next change tries again");
            Err(NotWritten::DiskFull)
        }
        Err(error) if is_out_of_descriptors(&error) => Err(NotWritten::OutOfDescriptors),
        Err(error) => {
            broker.fail_sync(&format!("the metadata image in {} cannot be written: {error}", dir.display()));
            Err(NotWritten::NodeFailed)
        }
    }
}

/// Writes the current image whenever a deletion waits for it, until the node stops.
pub(super) async fn write_on_request(broker: Arc<Broker>, consensus: Arc<dyn ConsensusHandle>) {
    let requests = async {
        while broker.fatal().borrow().is_none() {
            broker.partitions.durable_metadata.requested().await;
            complete_request(&broker, &*consensus).await;
        }
    };
    tokio::select! { biased;
        () = broker.runtime.tasks.stopping() => {}
        () = requests => {}
    }
}

/// A full disk takes no image until a deletion has freed space. The request is then completed after `timings.image`, in which the
/// other nodes write theirs.
async fn complete_request(broker: &Broker, consensus: &dyn ConsensusHandle) {
    let (index, mut failures) = (broker.image().index, 0);
    while failures < ATTEMPTS {
        let image = broker.image_arc();
        let written = match consensus.status().has_volatile_entries {
            true => Err(NotWritten::DiskFull),
            false => write(broker, &image).await,
        };
        match written {
            Ok(_) | Err(NotWritten::NodeFailed) => return,
            Err(NotWritten::DiskFull) => failures += 1,
            Err(NotWritten::OutOfDescriptors) => {}
        }
        broker.runtime.clock.sleep(broker.config.timings.image / ATTEMPTS).await;
    }
    tracing::warn!(
        "{}: the metadata image cannot be written: deletions continue without it, to free space",
        broker.config.metadata_dir.display()
    );
    broker.partitions.durable_metadata.advance(index);
}
