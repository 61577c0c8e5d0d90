//! A node of the cluster: its long-lived tasks, and the state that they share with the request handlers.
//!
//! [`Broker::new`] touches no disk and no network, so that the listeners respond before anything else runs. [`start`]
//! runs the start-up steps in the only order that compiles.

pub mod config;
pub mod controller;
mod controller_client;
mod coordinator;
mod disk_policy;
pub mod metadata_log;
pub(crate) mod monitored_disk;
mod node;
mod replication;
pub(crate) mod settings;
mod shutdown_state;
pub mod start;
pub mod storage;

#[cfg(test)]
pub(crate) mod cluster_test;

use std::{
    ops::Deref,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use quorate_consensus::ConsensusHandle;
use uuid::Uuid;

pub use config::BrokerConfig;
pub use controller::describe_quorum::{TAG_CHANGE, TAG_PROBLEM, TAG_WARNING, describe_quorum, store_warning};
pub use controller_client::{channel::ForwardError, forwarding::ClientIdentity};
pub use coordinator::GroupMetrics;
pub use metadata_log::observer_server::observe;
pub use node::{ControllerLocation, NodeContext};
pub use replication::partitions::{Partitions, ReplicaMetrics};
pub(crate) use storage::cold_reads::ColdRead;
pub use storage::log_cleaner::CleanerStatus;

use self::{
    controller::active_controller::ActiveController,
    controller_client::{channel::ControllerChannel, producer_ids::ProducerIds},
    coordinator::GroupCoordinators,
    metadata_log::{apply_results::ApplyResults, request_ids::RequestIds, snapshot_chunks::SnapshotChunks},
    replication::{moves::Moves, quota::ReplicationQuota},
    shutdown_state::ShutdownState,
    storage::{log_cleaner::LogCleaner, log_directory::LogDirectory},
};
use crate::{
    controller::MissingDirectories,
    ids::{DirectoryId, LogIndex, NodeId},
    metadata::image::Endpoint,
    metrics::HistogramSnapshot,
    partition::replica::Replica,
    runtime::{ErrorClass, Moment, Runtime, watch},
};

/// The shared state of one node.
pub struct Broker {
    node: Arc<NodeContext>,
    /// The replicas on this node.
    pub partitions: Partitions,
    pub(crate) moves: Moves,
    pub(crate) leader_quota: ReplicationQuota,
    follower_quota: ReplicationQuota,
    log_cleaner: LogCleaner,
    consensus: OnceLock<Arc<dyn ConsensusHandle>>,
    bound: OnceLock<BoundListeners>,
    storage_state: OnceLock<StorageState>,
    log_directories: OnceLock<Vec<Arc<LogDirectory>>>,
    apply_results: ApplyResults,
    request_ids: RequestIds,
    producer_ids: ProducerIds,
    groups: GroupCoordinators,
    /// Serializes writes of the durable image: the applier and the shutdown use the same temporary file.
    image_file_lock: tokio::sync::Mutex<()>,
    /// Set while this node is the active controller.
    active_controller: ArcSwapOption<ActiveController>,
    controller_channel: ControllerChannel,
    /// The time at which the last heartbeat was sent that the controller has accepted from an unfenced broker.
    last_heartbeat: AtomicU64,
    wants_shutdown: watch::Sender<bool>,
    /// The time until which this broker counts as a coordinator of members, by their last heartbeat.
    has_members_until: AtomicU64,
    state: watch::Sender<BrokerState>,
    /// The snapshot that observers are fetching.
    observer_snapshot: Mutex<Option<Arc<SnapshotChunks>>>,
    shutdown_state: Mutex<Option<ShutdownState>>,
}

/// The state of a broker's registration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrokerState {
    /// Not registered yet.
    #[default]
    Starting,
    /// Registered, and fenced until its image has caught up.
    Fenced,
    /// Unfenced: leads and follows partitions.
    Running,
    /// Controlled shutdown requested: its leaderships move to other brokers.
    Stopping,
    /// The controlled shutdown is complete.
    Stopped,
}

/// The state of a node's directories, read before the backend starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageState {
    /// The cluster id in `meta.properties`; `None` for new directories.
    pub cluster: Option<Uuid>,
    /// The generation of the metadata log, from 1.
    pub generation: u64,
    /// The ids of the log directories, in the order of `log.dirs`.
    pub directories: Vec<DirectoryId>,
    /// Set if unsynced records were lost. [`start`] also detects a reboot of the machine by itself.
    pub page_cache_lost: bool,
    /// The last change of a topic to `synced` after which the earlier records were synced; 0 if none. [`start`] sets it.
    pub synced_durability_change: LogIndex,
    /// Set if an fsync failed in an earlier process of this node. [`start`] also detects that by itself.
    pub sync_failed: bool,
    /// The state of log directories that this node had before and misses now. [`start`] detects by itself that an
    /// operator has accepted their loss ([`storage::log_dirs::accept_loss`]).
    pub missing_directories: MissingDirectories,
}

impl Default for StorageState {
    /// The state of new directories.
    fn default() -> Self {
        Self {
            cluster: None,
            generation: 1,
            directories: Vec::new(),
            page_cache_lost: false,
            synced_durability_change: LogIndex(0),
            sync_failed: false,
            missing_directories: MissingDirectories::MayReturn,
        }
    }
}

/// The advertised endpoints of a node's listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BoundListeners {
    /// The listeners of clients and brokers.
    pub endpoints: Vec<Endpoint>,
    /// Host and port of the controller listener; `None` on a node without the controller role.
    pub controller: Option<(String, u16)>,
}

impl Deref for Broker {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.node
    }
}

impl Broker {
    /// Creates the state of a node with an empty image, without access to disk or network.
    #[must_use]
    pub fn new(config: BrokerConfig, runtime: Runtime) -> Arc<Self> {
        let node = NodeContext::new(config, runtime);
        let log_cleaner = LogCleaner::new(&node.runtime);
        Arc::new(Self {
            node,
            partitions: Partitions::default(),
            moves: Moves::default(),
            leader_quota: ReplicationQuota::of_leaders(),
            follower_quota: ReplicationQuota::of_followers(),
            log_cleaner,
            consensus: OnceLock::new(),
            bound: OnceLock::new(),
            storage_state: OnceLock::new(),
            log_directories: OnceLock::new(),
            apply_results: ApplyResults::default(),
            request_ids: RequestIds::default(),
            producer_ids: ProducerIds::default(),
            groups: GroupCoordinators::groups(),
            image_file_lock: tokio::sync::Mutex::default(),
            active_controller: ArcSwapOption::empty(),
            controller_channel: ControllerChannel::default(),
            last_heartbeat: AtomicU64::default(),
            wants_shutdown: watch::Sender::new(false),
            has_members_until: AtomicU64::default(),
            state: watch::Sender::default(),
            observer_snapshot: Mutex::default(),
            shutdown_state: Mutex::default(),
        })
    }

    /// The id of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.config.node
    }

    /// The consensus backend, once it is started.
    #[must_use]
    pub fn consensus(&self) -> Option<&Arc<dyn ConsensusHandle>> {
        self.consensus.get()
    }

    /// The listeners, once they are bound.
    #[must_use]
    pub fn bound(&self) -> Option<&BoundListeners> {
        self.bound.get()
    }

    /// The state of the node's directories, once they are read.
    #[must_use]
    pub fn storage_state(&self) -> Option<&StorageState> {
        self.storage_state.get()
    }

    /// The log directories, in the order of `log.dirs`; empty until they are open.
    #[must_use]
    pub fn log_dirs(&self) -> Vec<PathBuf> {
        let directories = self.log_directories.get().into_iter().flatten();
        directories.map(|directory| directory.path.clone()).collect()
    }

    fn log_directory_of(&self, replica: &Replica) -> Option<&Arc<LogDirectory>> {
        self.log_directories.get()?.iter().find(|directory| replica.is_synced_by(&directory.sync_queue))
    }

    /// The log directories and `metadata.log.dir`, with the free and total bytes of their file systems; `None` if they cannot
    /// be read.
    #[must_use]
    pub fn disk_space(&self) -> Vec<(PathBuf, Option<(u64, u64)>)> {
        let disk = &self.runtime.disk;
        let space = |path: &PathBuf| disk.free_bytes(path).ok().zip(disk.total_bytes(path).ok());
        let mut paths = self.log_dirs();
        if !paths.contains(&self.config.metadata_dir) {
            paths.push(self.config.metadata_dir.clone());
        }
        paths.into_iter().map(|path| (path.clone(), space(&path))).collect()
    }

    /// The log directories that reject producers' records because their disks are full.
    #[must_use]
    pub fn full_directories(&self) -> Vec<PathBuf> {
        let directories = self.log_directories.get().into_iter().flatten();
        directories
            .filter(|directory| directory.shared.health.is_full())
            .map(|directory| directory.path.clone())
            .collect()
    }

    /// The durations of the syncs of new records in each log directory, since the start.
    #[must_use]
    pub fn sync_latencies(&self) -> Vec<(PathBuf, HistogramSnapshot)> {
        let directories = self.log_directories.get().into_iter().flatten();
        directories.map(|directory| (directory.path.clone(), directory.sync_latency.snapshot())).collect()
    }

    /// The metrics of the log cleaner.
    #[must_use]
    pub fn log_cleaner_status(&self) -> CleanerStatus {
        self.log_cleaner.status(self.runtime.clock.now())
    }

    /// Subscribes to the state of this broker's registration.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<BrokerState> {
        self.state.subscribe()
    }

    /// Fails this node after a failed fsync, which leaves the state of the disk unknown. The next start reports it to the
    /// controller. Blocks: call it on the thread of the fsync.
    pub fn fail_sync(&self, reason: &str) {
        let disk = self.disk.unmonitored();
        let written = self.shutdown_state.lock().as_mut().map_or(Ok(()), |state| state.sync_failed(disk));
        if let Err(error) = written {
            tracing::error!(%error, "the failed fsync was not recorded: reboot the machine before the node starts again");
        }
        self.fail(reason);
    }

    /// Calls [`Broker::fail_sync`] for an operation that syncs files.
    fn fail_disk(&self, operation: &str, error: &dyn std::fmt::Display) {
        self.fail_sync(&format!(
            "{operation} failed: {error}. The state of the disk is unknown: the process exits and must be restarted; other \
             replicas take over"
        ));
    }

    /// Returns true if the node continues after an error of `operation`. Otherwise calls [`Broker::fail_disk`], so that no
    /// later step relies on lost writes.
    fn survives(&self, operation: &str, error: &std::io::Error) -> bool {
        let has_failed = ErrorClass::of(error) == ErrorClass::Failed;
        if has_failed {
            self.fail_disk(operation, error);
        }
        !has_failed
    }

    /// The time at which the last heartbeat was sent that the controller has accepted from an unfenced broker.
    fn last_heartbeat(&self) -> Moment {
        Moment(self.last_heartbeat.load(Ordering::Relaxed))
    }

    fn set_state(&self, state: BrokerState) {
        self.state.send_if_modified(|current| std::mem::replace(current, state) != state);
    }
}
