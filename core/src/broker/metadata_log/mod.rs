//! The metadata log as every node reads it: the committed entries, the image that they make, and the snapshots of it.
//!
//! A *generation* is one metadata log, and has a number. A switch of the backend, a recovery and a restore each continue an
//! image, the *origin*, in a new generation. The backend sees an ordinary empty log.
//! 1. A record, `Generation`, names the backend, the voters and the origin. In a switch, the last command of the old log
//!    decides it: the *barrier*. After a loss, one of the `commands` *prepares* it on a stopped node. That replaces nothing:
//!    the node starts the new backend only if no other controller objects, and otherwise *abandons* the record (`prepared`,
//!    `launch`).
//! 2. The leader of the new log writes the first image as ordinary entries: the *adoption* (`new_log`). No controller is
//!    active before it. From then on the generation has *served*: it supersedes the old one, and each node stores its record
//!    before it acts (`generations`).
//! 3. The core adds a base to the backend's indexes and epochs, so all other code sees one log whose numbers grow
//!    (`current_log`).
//! 4. Nodes request later records from each other, and follow them (`discovery`). A node with data that a recovery has not
//!    considered stores that it is superseded, and exits. Two recoveries that replace the same log are *rivals*. If both have
//!    served, neither follows the other, and both report it (`record`).
//!
//! In a switch, the old log is the *source* and the new one the *target*. A *rehearsal* is a copy of the image that tests the
//! target before the barrier. A backend with an external store may keep the records there too (`registry`).

mod admin_logging;
mod applier;
mod apply_results;
pub mod backends;
pub mod commands;
mod controllers;
mod current_log;
mod discovery;
mod durable_image;
mod durable_record;
pub(super) mod generations;
pub(crate) mod image_file;
mod launch;
mod new_log;
pub mod observer_client;
pub mod observer_server;
mod prepared;
pub(super) mod private_files;
mod propose;
mod publication;
pub mod quorum_node;
pub mod record;
mod recovery_mode;
pub mod registry;
pub mod remote_node;
mod report;
pub(crate) mod request_ids;
pub(super) mod running_backends;
mod second_backend;
mod snapshot_chunks;
pub mod stopped_node;
pub(super) mod succession;

#[cfg(test)]
mod generations_test;
#[cfg(test)]
mod observer_test;
#[cfg(test)]
pub(crate) mod testing;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_consensus::ConsensusHandle;
use tokio::sync::mpsc;
use uuid::Uuid;

use self::{
    apply_results::ApplyResults, current_log::CurrentLog, new_log::CopyProgress, record::Position,
    recovery_mode::RecoveryMode, registry::Registry, request_ids::RequestIds,
    running_backends::RunningBackends, second_backend::Target, succession::Succession,
};
use crate::{
    broker::{
        node::NodeContext,
        storage::{Storage, previous_run::RunFile},
    },
    ids::NodeId,
    metadata::{Image, generation::Generation},
    runtime::{Disk, watch},
};

/// The consensus backends of a node, and the results of the entries that this node has applied.
pub struct MetadataLog {
    pub(super) node: Arc<NodeContext>,
    /// `current`, as the other parts use it.
    pub(super) consensus: Arc<dyn ConsensusHandle>,
    current: Arc<CurrentLog>,
    pub(super) request_ids: RequestIds,
    apply_results: ApplyResults,
    run: Arc<RunFile>,
    /// Serializes writes of the durable image: the applier and the shutdown use the same temporary file.
    image_file_lock: tokio::sync::Mutex<()>,
    generation_file_lock: tokio::sync::Mutex<()>,
    /// The reason why the generation file is not written yet.
    record_problem: Mutex<Option<String>>,
    recovery: RecoveryMode,
    succession: Mutex<Succession>,
    /// The ids of the prepared generations that this process has abandoned, and that other nodes may still report.
    abandoned: Mutex<BTreeSet<Uuid>>,
    /// Describes a rival generation that the last round of [`discovery`] has found.
    rival: Mutex<Option<String>>,
    registry: Mutex<Option<KnownRegistry>>,
    /// The first round of [`discovery`] is over.
    has_discovered: watch::Sender<bool>,
    /// A round has read the registry, or has shown that the node need not.
    has_read_registry: watch::Sender<bool>,
    adoption: watch::Sender<CopyProgress>,
    target: Mutex<Option<Arc<Target>>>,
}

/// The registry of a generation's backend, if that has one. It keeps its connections.
#[derive(Clone)]
struct KnownRegistry {
    generation: Option<Uuid>,
    registry: Option<Arc<dyn Registry>>,
}

impl MetadataLog {
    /// The node has loaded its image and the files of its generation. [`generations::start`] starts the backend.
    pub(super) fn new(
        storage: &Storage,
        backends: RunningBackends,
        succession: Succession,
        is_recovery: bool,
    ) -> Arc<Self> {
        let (node, request_ids) = (storage.node.clone(), RequestIds::default());
        request_ids.skip_to(node.image().index);
        let has_discovered = watch::Sender::new(backends.source().is_none());
        let has_read_registry =
            watch::Sender::new(backends.source().is_none() || !node.config.roles.controller);
        let prepared = succession.prepared.as_ref().map(|prepared| prepared.record.clone());
        let recovery = RecoveryMode::new(is_recovery, prepared.is_some());
        let record = prepared.or_else(|| stored_record(&node));
        let current = Arc::new(CurrentLog::new(backends, record));
        Arc::new(Self {
            node,
            consensus: current.clone(),
            current,
            request_ids,
            apply_results: ApplyResults::default(),
            run: storage.run.clone(),
            image_file_lock: tokio::sync::Mutex::default(),
            generation_file_lock: tokio::sync::Mutex::default(),
            record_problem: Mutex::default(),
            recovery,
            succession: Mutex::new(succession),
            abandoned: Mutex::default(),
            rival: Mutex::default(),
            registry: Mutex::default(),
            has_discovered,
            has_read_registry,
            adoption: watch::Sender::default(),
            target: Mutex::default(),
        })
    }

    /// Spawns the task that follows the log, and the thread that writes the images.
    pub(super) fn spawn(self: &Arc<Self>) {
        let tasks = &self.node.runtime.tasks;
        // One image is written at a time; a newer one waits in the applier.
        let (store, images) = mpsc::channel(1);
        tasks.spawn_thread("image", applier::store(self.clone(), images));
        let log = self.clone();
        tasks.spawn(async move {
            tokio::select! { biased;
                () = log.node.runtime.tasks.stopping() => {}
                () = generations::run(&log, store) => {}
                () = second_backend::run(&log) => {}
                () = durable_record::follow_image(&log) => {}
                () = publication::run(&log) => {}
            }
            log.current.end_leader_events();
        });
    }

    /// Returns the controller listeners of the voters that the current backend reports.
    pub(super) fn controller_listeners(&self, voters: BTreeMap<NodeId, String>) -> BTreeMap<NodeId, String> {
        self.node.config.controller_listeners(self.current.record().as_deref(), voters)
    }

    /// Whether the node's image is from the log of its current generation.
    fn has_adopted(&self) -> bool {
        record::contains(self.current.record().as_deref(), &self.node.image())
    }

    fn position(&self) -> Position {
        let (image, storage) = (self.node.image(), &self.run.previous.storage);
        let Succession { prepared, superseded_by, .. } = self.succession.lock().clone();
        let current = if prepared.is_some() { stored_record(&self.node) } else { self.current.record() };
        // After a loss, only the record in the image has the log id.
        let record =
            if record::contains(current.as_deref(), &image) { image.generation.clone() } else { current };
        let (cluster, number) = image.bootstrap.map(|own| (own.cluster, own.generation)).unzip();
        let number = record.as_ref().map(|record| record.number).or(number).unwrap_or(storage.generation);
        let cluster = cluster.or(storage.cluster);
        let is_emptied = record::is_emptied(&self.node.config, storage, &image);
        let prepared = prepared.map(|prepared| prepared.record);
        Position {
            node: self.node.id(),
            cluster,
            number,
            record,
            index: image.index,
            is_emptied,
            prepared,
            superseded_by,
        }
    }

    /// Returns the registry of the current backend. Only controllers have access to it.
    async fn registry(&self) -> Result<Option<Arc<dyn Registry>>, String> {
        if !self.node.config.roles.controller || self.current.backends.source().is_none() {
            return Ok(None);
        }
        let (generation, name) = (self.current.record().map(|record| record.id), self.backend_name());
        if let Some(known) = self.registry.lock().clone().filter(|known| known.generation == generation) {
            return Ok(known.registry);
        }
        let registry = self.current.backends.call(move |backends| backends.registry(Some(&name))).await?;
        *self.registry.lock() = Some(KnownRegistry { generation, registry: registry.clone() });
        Ok(registry)
    }

    /// Accesses the metadata directory on a thread that may block.
    async fn in_directory(
        &self,
        work: impl FnOnce(&dyn Disk, &Path) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let node = self.node.clone();
        let done = self
            .node
            .runtime
            .tasks
            .run_blocking(move || work(&*node.runtime.disk, &node.config.metadata_dir));
        done.await.ok_or(io::ErrorKind::Interrupted)?
    }

    /// Writes the last image of this process, unless the disk has it.
    pub(super) async fn store_if_missing(&self, image: &Arc<Image>) -> io::Result<()> {
        let _lock = self.image_file_lock.lock().await;
        image_file::store_if_missing(&self.node.runtime, &self.node.config.metadata_dir, image).await
    }
}

/// Returns the record of the generation that the node's disk has.
fn stored_record(node: &NodeContext) -> Option<Arc<Generation>> {
    record::latest(node.generation.borrow().as_deref().cloned(), &node.image())
}
