//! The metadata log as every node reads it: the committed entries, the image that they make, and the snapshots of it.

mod admin_logging;
mod applier;
mod apply_results;
mod durable_image;
pub(crate) mod image_file;
pub mod observer_client;
pub mod observer_server;
pub(super) mod private_files;
mod propose;
pub mod quorum_node;
pub mod remote_node;
pub(crate) mod request_ids;
mod snapshot_chunks;
pub mod stopped_node;

#[cfg(test)]
mod observer_test;

use std::{io, sync::Arc};

use parking_lot::Mutex;
use quorate_consensus::ConsensusHandle;
use tokio::sync::mpsc;

use self::{apply_results::ApplyResults, request_ids::RequestIds, snapshot_chunks::SnapshotChunks};
use crate::{
    broker::{
        node::NodeContext,
        storage::{Storage, previous_run::RunFile},
    },
    metadata::Image,
};

/// The started consensus backend, and the results of the entries that this node has applied.
pub struct MetadataLog {
    pub(super) node: Arc<NodeContext>,
    pub(super) consensus: Arc<dyn ConsensusHandle>,
    pub(super) request_ids: RequestIds,
    apply_results: ApplyResults,
    run: Arc<RunFile>,
    /// Serializes writes of the durable image: the applier and the shutdown use the same temporary file.
    image_file_lock: tokio::sync::Mutex<()>,
    /// The snapshot that observers are fetching.
    observer_snapshot: Mutex<Option<Arc<SnapshotChunks>>>,
}

impl MetadataLog {
    pub(super) fn new(storage: &Storage, consensus: Arc<dyn ConsensusHandle>) -> Arc<Self> {
        Arc::new(Self {
            node: storage.node.clone(),
            consensus,
            request_ids: RequestIds::default(),
            apply_results: ApplyResults::default(),
            run: storage.run.clone(),
            image_file_lock: tokio::sync::Mutex::default(),
            observer_snapshot: Mutex::default(),
        })
    }

    /// Spawns the applier, and the thread that writes its images.
    pub(super) fn spawn(self: &Arc<Self>) {
        // One image is written at a time; a newer one waits in the applier.
        let (store, images) = mpsc::channel(1);
        self.node.runtime.tasks.spawn_thread("image", applier::store(self.clone(), images));
        self.node.runtime.tasks.spawn(applier::run(self.clone(), store));
    }

    /// Writes the last image of this process, unless the disk has it.
    pub(super) async fn store_if_missing(&self, image: &Arc<Image>) -> io::Result<()> {
        let _lock = self.image_file_lock.lock().await;
        image_file::store_if_missing(&self.node.runtime, &self.node.config.metadata_dir, image).await
    }
}
