//! The log directories of a node, and what keeps the files in them: locks, checkpoints, syncs, the write-ahead log,
//! retention, compaction and deletion.
//!
//! Operators set log levels by the names of modules, without the folder: see the constants `LOGGER`.

pub(crate) mod cold_reads;
pub(super) mod failed_directories;
pub(crate) mod identity;
pub(crate) mod layout;
pub(crate) mod maintenance;
pub(crate) mod previous_run;
pub mod start;
mod sync;

#[cfg(test)]
mod failures_test;

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
pub use identity::{backend_dirs, directory_lock, generation_file, log_dirs, meta_properties};
pub use layout::stored_logs::stored_logs;

use self::{
    layout::{log_directory::LogDirectory, partition_dirs::PartitionDirs, reconciled_loss},
    maintenance::log_cleaner::LogCleaner,
    previous_run::RunFile,
};
use crate::{
    broker::node::NodeContext,
    ids::PartitionId,
    metadata::{Image, generation},
    partition::replica::Replica,
    runtime::Moment,
};

/// The open directories of a node. A node that is only a controller has no log directories here.
pub(crate) struct Storage {
    pub(super) node: Arc<NodeContext>,
    pub(super) run: Arc<RunFile>,
    pub(super) dirs: Arc<PartitionDirs>,
    pub(super) log_cleaner: LogCleaner,
    replicas: Arc<dyn Replicas>,
    /// The broker epoch of the previous run, in the log directories that work.
    pub(super) previous_epoch: Option<crate::ids::BrokerEpoch>,
    /// A log directory has gone offline.
    pub(super) went_offline: tokio::sync::Notify,
    /// `None` until the logs are loaded.
    pub(super) load: ArcSwapOption<MeasuredLoad>,
    /// The losses of metadata at the last call of [`Self::record_reconciled`].
    reconciled_losses: AtomicU64,
}

/// An encoded `LoadReport`, with and without its replicas.
pub(crate) struct MeasuredLoad {
    pub(super) measured: Moment,
    pub(crate) report: Bytes,
    pub(super) summary: Bytes,
}

/// The replicas whose logs the storage maintains. It opens and closes none of them.
pub(crate) trait Replicas: Send + Sync {
    /// The running replicas, in the order of their partitions.
    fn all(&self) -> Vec<Arc<Replica>>;

    /// Returns whether the log is being copied to another log directory.
    fn is_copying(&self, partition: PartitionId) -> bool;
}

impl Storage {
    pub(super) fn log_directory_of(&self, replica: &Replica) -> Option<&Arc<LogDirectory>> {
        self.dirs.directories.iter().find(|directory| replica.is_synced_by(&directory.sync_queue))
    }

    /// The log directories that reject producers' records because their disks are full.
    pub(super) fn full_directories(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.dirs.online().filter(|directory| directory.shared.health.is_full())
    }

    /// The running replicas in full directories; `None` if no directory has space. It locks none of them.
    pub(super) fn full_replicas(&self) -> Option<Vec<PartitionId>> {
        self.dirs.online().find(|directory| !directory.shared.health.is_full())?;
        let is_full = |replica: &Arc<Replica>| {
            self.log_directory_of(replica).is_some_and(|one| one.shared.health.is_full())
        };
        Some(self.replicas.all().into_iter().filter(is_full).map(|replica| replica.partition).collect())
    }

    /// Calls [`meta_properties::remove_previous`] for each directory.
    pub(super) fn remove_previous_properties(&self) -> io::Result<()> {
        self.dirs.online().try_for_each(|directory| {
            meta_properties::remove_previous(&*self.node.runtime.disk, &directory.path)
        })
    }

    /// Calls [`reconciled_loss::store`] for each directory, once after each loss.
    pub(super) fn record_reconciled(&self, image: &Image) {
        let losses = generation::losses(image);
        if self.reconciled_losses.swap(losses, Ordering::Relaxed) == losses {
            return;
        }
        for directory in self.dirs.online() {
            if let Err(error) = reconciled_loss::store(&*self.node.runtime.disk, &directory.path, image)
                && self.survives(directory, "writing a checkpoint", &error)
            {
                let path = directory.path.display();
                tracing::warn!("{path}: {error}: deleted partitions are kept as -stray until the next start");
            }
        }
    }
}
