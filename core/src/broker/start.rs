//! Start-up and shutdown of a node. Each step is a type, so that no step runs before the ones that it depends on.
//!
//! ```text
//!   Constructed ──bound()──► Bound ──start().await──► Started ──stop().await
//!   no disk, no network,     listeners respond        applier, roles and heartbeats run;
//!   no task                  without metadata         no other node was waited for
//! ```
//! `start` is the first await of a node, and waits for no other node. The cluster is bootstrapped by the active controller alone,
//! which requires a token that only a leader event provides.

use std::{cmp::Ordering, io, sync::Arc, time::Duration};

use quorate_consensus::{
    Consensus, ConsensusHandle, LogId, Resume,
    activation::{LeaderKnown, Role, RoleChanges},
};
use thiserror::Error;
use tokio::sync::mpsc;

use crate::{
    broker::{
        BoundListeners, Broker, BrokerConfig, BrokerState, ControllerLocation, StorageState,
        controller::driver,
        controller_client::{heartbeat, producer_id_blocks},
        coordinator, disk_policy,
        metadata_log::{applier, image_file},
        replication::{alter_partition, durability_changes, fetcher, reconciler},
        shutdown_state::ShutdownState,
        storage::{
            log_cleaner,
            log_directory::PreviousRun,
            partition_dirs,
            start::{LogDirectoryError, Storage},
        },
    },
    controller::MissingDirectories,
    ids::base64_id,
    log::PageCache,
    metadata::Image,
    runtime::{Runtime, create_dir_durably},
};

/// Time without contact to a quorum after which a controlled shutdown is given up.
const NO_QUORUM_TIMEOUT: Duration = Duration::from_millis(600);

/// A node of which nothing runs yet.
pub struct Constructed {
    broker: Arc<Broker>,
    consensus: Box<dyn Consensus>,
}

/// A node whose listeners are bound.
pub struct Bound {
    broker: Arc<Broker>,
    consensus: Box<dyn Consensus>,
}

/// A running node.
pub struct Started {
    broker: Arc<Broker>,
    consensus: Arc<dyn ConsensusHandle>,
}

/// A node did not start. All causes are local, and another attempt fails in the same way.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages describe variants and fields")]
pub enum StartError {
    #[error("the metadata directory {dir} cannot be used: {error}")]
    Metadata { dir: String, error: io::Error },
    /// After the loss of a log directory, the remaining replicas are not known.
    #[error("cannot read the log directories: {0}")]
    LogDirectory(io::Error),
    #[error(transparent)]
    Storage(#[from] LogDirectoryError),
    /// The metadata and the log directories belong to different clusters.
    #[error(
        "the metadata in {dir} belongs to cluster {metadata}, the log directories belong to cluster {records}: configure \
         the node's own directories, or an empty metadata directory"
    )]
    Foreign { dir: String, metadata: String, records: String },
    /// The metadata has a later generation than the log directories.
    #[error(
        "the metadata in {dir} has generation {metadata}, the log directories have generation {records}: configure the \
         node's own directories, or complete 'quorate consensus accept-restore FILE' (FILE is this node's configuration)"
    )]
    Generation { dir: String, metadata: u64, records: u64 },
    #[error(transparent)]
    Consensus(#[from] quorate_consensus::StartError),
}

impl Constructed {
    /// `consensus` is constructed and not started.
    #[must_use]
    pub fn new(config: BrokerConfig, runtime: Runtime, consensus: Box<dyn Consensus>) -> Self {
        Self { broker: Broker::new(config, runtime), consensus }
    }

    /// The broker, for accept loops.
    #[must_use]
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Sets the bound listeners. Clients that connect from now on get a response, or wait in a backlog.
    #[must_use]
    pub fn bound(self, listeners: BoundListeners) -> Bound {
        self.broker.bound.get_or_init(|| listeners);
        Bound { broker: self.broker, consensus: self.consensus }
    }
}

impl Bound {
    /// The broker, for accept loops.
    #[must_use]
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Loads the durable image, replays the WALs, starts the backend, and spawns the node's tasks. Waits for no other node
    /// and no leader.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(self, mut storage_state: StorageState) -> Result<Started, StartError> {
        let Self { broker, consensus } = self;
        let dir = &broker.config.metadata_dir;
        let metadata = |error| StartError::Metadata { dir: dir.display().to_string(), error };
        let disk = broker.runtime.disk.as_ref();
        let loaded = create_dir_durably(disk, dir).and_then(|()| image_file::load(disk, dir));
        let image = loaded.map_err(metadata)?;
        let is_used = storage_state.cluster.is_some() || image.bootstrap.is_some();
        let image = check_image(image, &storage_state, || dir.display().to_string())?;
        let mut shutdown = ShutdownState::open(disk, dir, is_used).map_err(metadata)?;
        storage_state.page_cache_lost |= shutdown.page_cache_lost;
        let open =
            || Storage::open(&broker, &storage_state.directories, previous_run(&shutdown, &storage_state));
        let storage = broker.config.roles.broker.then(open).transpose()?;
        if let Some(storage) = &storage {
            shutdown.mark_wal_opened(disk, storage.report_wal_damage()).map_err(metadata)?;
        }
        storage_state.synced_durability_change = shutdown.synced_durability_change;
        storage_state.sync_failed |= shutdown.sync_failed;
        if shutdown.directories_lost {
            let intact =
                partition_dirs::find_all(disk, &broker.config.log_dirs).map_err(StartError::LogDirectory)?;
            storage_state.missing_directories = MissingDirectories::Lost { intact };
        }
        *broker.shutdown_state.lock() = Some(shutdown);
        let log_id = (image.log_id != LogId::default()).then_some(image.log_id);
        let log_id =
            log_id.or(storage_state.cluster.map(|cluster| LogId::of(cluster, storage_state.generation)));
        let resume = Resume { log_id, applied: image.index, chain: image.chain };
        broker.storage_state.get_or_init(|| storage_state);
        broker.publish(Arc::new(image));
        let consensus = consensus.start(resume).await?;
        broker.consensus.get_or_init(|| consensus.clone());
        spawn(&broker, &consensus, storage);
        Ok(Started { broker, consensus })
    }
}

fn previous_run(shutdown: &ShutdownState, storage_state: &StorageState) -> PreviousRun {
    let is_lost = shutdown.has_torn_logs || storage_state.page_cache_lost;
    let page_cache = if is_lost { PageCache::Lost } else { PageCache::Kept };
    PreviousRun {
        page_cache,
        rewrite: shutdown.is_page_cache_suspect,
        was_clean: shutdown.was_clean,
        had_wal: shutdown.has_wal,
    }
}

/// Compares the durable image with the log directories. An image of an earlier generation is dropped: an operator has
/// accepted the loss of that log, and the next generation replaces it.
fn check_image(
    image: Image,
    storage_state: &StorageState,
    dir: impl Fn() -> String,
) -> Result<Image, StartError> {
    let (Some(bootstrap), Some(cluster)) = (image.bootstrap, storage_state.cluster) else { return Ok(image) };
    if bootstrap.cluster != cluster {
        let (metadata, records) = (base64_id(bootstrap.cluster), base64_id(cluster));
        return Err(StartError::Foreign { dir: dir(), metadata, records });
    }
    match bootstrap.generation.cmp(&storage_state.generation) {
        Ordering::Less => Ok(Image::default()),
        Ordering::Equal => Ok(image),
        Ordering::Greater => Err(StartError::Generation {
            dir: dir(),
            metadata: bootstrap.generation,
            records: storage_state.generation,
        }),
    }
}

impl Started {
    /// The broker, for accept loops and metrics.
    #[must_use]
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Shuts down cleanly: the controller moves this broker's leaderships away while it still serves, then the backend
    /// transfers its leadership and stops, then the tasks end. The caller closes the listeners afterwards. Returns whether
    /// the shutdown was recorded as clean.
    pub async fn stop(self) -> bool {
        if self.broker.config.roles.broker {
            self.controlled_shutdown().await;
        }
        self.consensus.shutdown().await;
        self.broker.runtime.tasks.stop().await;
        if self.has_failed() {
            return false;
        }
        self.write_image().await;
        if self.has_failed() || self.broker.moves.is_switching() {
            return false;
        }
        // After a crash, a log that was not loaded is neither recovered nor synced.
        let is_recovered = !self.broker.config.roles.broker || self.broker.partitions.are_logs_loaded();
        let mut state = self.broker.shutdown_state.lock();
        let Some(state) = state.as_mut().filter(|state| state.was_clean || is_recovered) else {
            return false;
        };
        let written = state.mark_clean(self.broker.runtime.disk.as_ref());
        if let Err(error) = &written {
            tracing::error!(%error, "the clean shutdown was not recorded: the next start recovers all logs");
        }
        written.is_ok()
    }

    /// Includes a failure of a disk to which the disk policy has not reacted before it stopped.
    fn has_failed(&self) -> bool {
        disk_policy::fail_if_disk_failed(&self.broker);
        self.broker.fatal.borrow().is_some()
    }

    /// Returns once the backend has had no contact with a quorum for [`NO_QUORUM_TIMEOUT`]: the controlled shutdown
    /// requires an entry in the metadata log, which cannot be committed then.
    async fn quorum_lost(&self) {
        let clock = &self.broker.runtime.clock;
        let begun = clock.now();
        loop {
            clock.sleep(NO_QUORUM_TIMEOUT / 6).await;
            let waited = clock.now().since(begun);
            let age = self.consensus.status().quorum_contact_age;
            if waited >= NO_QUORUM_TIMEOUT && age.is_none_or(|age| age >= waited) {
                return;
            }
        }
    }

    /// Writes the current image to the disk. The next start resumes from it, and it survives a loss of the metadata log.
    async fn write_image(&self) {
        let broker = &self.broker;
        let (dir, image) = (&broker.config.metadata_dir, broker.image_arc());
        if self.consensus.status().has_volatile_entries {
            return;
        }
        let _lock = broker.image_file_lock.lock().await;
        if let Err(error) = image_file::store_if_missing(&broker.runtime, dir, &image).await {
            tracing::warn!(%error, "the metadata image was not written: the next start reads the log instead");
        }
    }

    /// Waits until the controller has moved this broker's leaderships. Gives up after `controlled_shutdown`, or if no
    /// controller is active.
    async fn controlled_shutdown(&self) {
        let broker = &self.broker;
        let mut state = broker.state();
        let is_registered =
            |state: &BrokerState| !matches!(state, BrokerState::Starting | BrokerState::Stopped);
        if !is_registered(&state.borrow()) || broker.fatal.borrow().is_some() {
            return;
        }
        tracing::info!("controlled shutdown requested");
        broker.wants_shutdown.send_replace(true);
        let timings = &broker.config.timings;
        let clock = &broker.runtime.clock;
        let stopped = state.wait_for(|state| *state == BrokerState::Stopped);
        let no_controller = async {
            let mut location = broker.controller_location();
            loop {
                let lost =
                    location.wait_for(|location| *location == ControllerLocation::Unknown).await.is_err();
                let found = location.wait_for(|location| *location != ControllerLocation::Unknown);
                // Shorter than an election: the next controller detects the closed listener and fences this broker at once.
                if lost || clock.timeout(timings.session / 3, found).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! { biased;
            _ = stopped => tracing::info!("controlled shutdown complete"),
            // These are expected for the last nodes of a cluster that is stopped.
            () = self.quorum_lost() => tracing::info!("controlled shutdown skipped: no contact with a quorum"),
            () = no_controller => tracing::info!("controlled shutdown skipped: no active controller"),
            () = clock.sleep(timings.controlled_shutdown) => {
                tracing::warn!("controlled shutdown timed out after {:?}", timings.controlled_shutdown);
            }
        }
    }
}

fn spawn(broker: &Arc<Broker>, consensus: &Arc<dyn ConsensusHandle>, storage: Option<Storage>) {
    let tasks = &broker.runtime.tasks;
    broker.spawn_disk_thread("disk-policy", disk_policy::run(broker.clone()));
    // One image is written at a time; a newer one waits in the applier.
    let (store, images) = mpsc::channel(1);
    tasks.spawn_thread("image", applier::store(broker.clone(), consensus.clone(), images));
    tasks.spawn(applier::run(broker.clone(), consensus.clone(), store));
    tasks.spawn(follow_roles(broker.clone(), consensus.clone()));
    if let Some(storage) = storage {
        tasks.spawn_thread("heartbeat", heartbeat::run(broker.clone()));
        spawn_replication(broker, storage);
    }
}

/// Spawns the tasks of the log directories and replicas.
fn spawn_replication(broker: &Arc<Broker>, storage: Storage) {
    let tasks = &broker.runtime.tasks;
    let (dirs, stored) = storage.start(broker);
    log_cleaner::start(broker);
    tasks.spawn_thread("reconciler", reconciler::run(broker.clone(), dirs, stored));
    tasks.spawn_thread("replica-fetcher", fetcher::run(broker.clone()));
    tasks.spawn_thread("alter-partition", alter_partition::run(broker.clone()));
    broker.spawn_disk_thread("durability", durability_changes::run(broker.clone()));
    tasks.spawn(producer_id_blocks::run(broker.clone()));
    tasks.spawn_thread("group-coordinator", coordinator::run(broker.clone()));
}

/// Performs each role of this node until the next one begins.
async fn follow_roles(broker: Arc<Broker>, consensus: Arc<dyn ConsensusHandle>) {
    let mut roles = RoleChanges::new(consensus.leader_events(), broker.applied());
    let mut next = roles.next().await;
    while let Some(role) = next {
        let stopping = broker.runtime.tasks.clone();
        let work = perform(&broker, &consensus, role);
        next = tokio::select! { biased;
            () = stopping.stopping() => None,
            role = roles.next() => role,
            () = work => None,
        };
    }
    broker.controller_location.send_replace(ControllerLocation::Unknown);
}

/// Never returns: the next role ends this one.
async fn perform(broker: &Arc<Broker>, consensus: &Arc<dyn ConsensusHandle>, role: Role) {
    match role {
        Role::Leading(leading) => {
            let epoch = leading.epoch();
            driver::lead(broker, consensus, leading).await;
            // Without an active controller in this epoch, another epoch must begin.
            consensus.resign(epoch).await;
        }
        Role::Following(known) => {
            broker.controller_location.send_replace(remote_controller(broker, &known));
        }
        Role::Leaderless => {
            broker.controller_location.send_replace(ControllerLocation::Unknown);
        }
    }
    std::future::pending::<()>().await;
}

fn remote_controller(broker: &Broker, known: &LeaderKnown) -> ControllerLocation {
    let image = broker.image();
    let registered = image.controller.as_ref().filter(|controller| controller.epoch == known.epoch());
    match registered {
        Some(controller) => ControllerLocation::Remote {
            epoch: controller.epoch,
            node: controller.node,
            endpoint: format!("{}:{}", controller.host, controller.port),
        },
        // The image has reached a later epoch, whose leader event follows.
        None => ControllerLocation::Unknown,
    }
}
