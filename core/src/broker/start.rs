//! Start-up and shutdown of a node. Each step is a type, so that no step runs before the ones that it depends on.
//!
//! ```text
//!   Constructed ──bound()──► Bound ──start().await──► Started ──stop().await
//!   no disk, no network,     listeners respond        applier, roles and heartbeats run;
//!   no task                  without metadata         no leader was waited for
//! ```
//! `start` is the first await of a node, and needs no other node. The cluster is bootstrapped by the active controller alone,
//! which requires a token that only a leader event provides.

use std::{
    cmp::Ordering,
    io,
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use quorate_consensus::Consensus;
use thiserror::Error;

use crate::{
    broker::{
        bucket::Bucket,
        config::BrokerConfig,
        controller::{ControllerServer, roles},
        controller_client::{
            ControllerClient, auto_join, deferred_shutdown, heartbeat, lifecycle::BrokerState,
            producer_id_blocks,
        },
        coordinator::Coordinators,
        dead_letters::DeadLetterProducer,
        disk_policy,
        facade::{Broker, Parts},
        lost_topics,
        metadata_log::{
            MetadataLog, backends::Backends, generations, image_file, private_files, record,
            running_backends::RunningBackends, succession::Succession,
        },
        mirror::Mirrors,
        mirror_source::MirrorSources,
        node::{BoundListeners, ControllerLocation, NodeContext},
        offset_backups,
        remote_reads::RemoteReads,
        replication::Replication,
        security::Security,
        share::SharePartitions,
        storage::{
            Storage, failed_directories,
            identity::{generation_file, log_dirs::FailedDirectory, offline_epochs},
            layout::partition_dirs,
            previous_run::{RunFile, StorageState},
            start::{LogDirectoryError, OpenedDirectories},
        },
        tiering::Tiering,
        topic_backups,
    },
    controller::MissingDirectories,
    ids::base64_id,
    metadata::{Image, configs::keys, generation::Generation},
    runtime::{Runtime, create_dir_durably},
    tiered::store::ObjectStore,
};

/// Time without contact to a quorum after which a controlled shutdown is given up.
const NO_QUORUM_TIMEOUT: Duration = Duration::from_millis(600);

/// A node of which nothing runs yet.
pub struct Constructed {
    broker: Arc<Broker>,
    backends: RunningBackends,
    is_recovery: bool,
}

/// A node whose listeners are bound.
pub struct Bound {
    listeners: BoundListeners,
    broker: Arc<Broker>,
    backends: RunningBackends,
    is_recovery: bool,
}

/// A running node.
pub struct Started {
    broker: Arc<Broker>,
    storage: Arc<Storage>,
    metadata_log: Arc<MetadataLog>,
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
    /// `consensus` is constructed and not started. The node cannot switch to another backend.
    #[must_use]
    pub fn new(config: BrokerConfig, runtime: Runtime, consensus: Box<dyn Consensus>) -> Self {
        Self::with_security(config, Security::default(), runtime, consensus)
    }

    /// Like [`Constructed::new`], for a node that authenticates or authorizes its peers.
    #[must_use]
    pub fn with_security(
        config: BrokerConfig,
        security: Security,
        runtime: Runtime,
        consensus: Box<dyn Consensus>,
    ) -> Self {
        let backends = RunningBackends::fixed(runtime.clone(), consensus);
        Self { broker: Broker::with_security(config, security, runtime), backends, is_recovery: false }
    }

    /// Like [`Constructed::with_security`], for a node that follows its cluster to other backends.
    #[must_use]
    pub fn with_backends(
        config: BrokerConfig,
        security: Security,
        runtime: Runtime,
        backends: Arc<dyn Backends>,
    ) -> Self {
        let backends = RunningBackends::configured(runtime.clone(), backends);
        Self { broker: Broker::with_security(config, security, runtime), backends, is_recovery: false }
    }

    /// Makes the node wait for a later generation if it has no metadata, or if its backend fails. Meanwhile it serves its image to
    /// other nodes.
    #[must_use]
    pub fn for_recovery(self) -> Self {
        Self { is_recovery: true, ..self }
    }

    /// Defines the sources of mirrors. Without them, the node connects to no other cluster.
    #[must_use]
    pub fn with_mirror_sources(self, sources: Arc<dyn MirrorSources>) -> Self {
        self.broker.mirror_sources.set(sources);
        self
    }

    /// Turns tiered storage on. The node sends no request to the store before its start, and does not wait for one.
    #[must_use]
    pub fn with_object_store(self, store: Arc<dyn ObjectStore>) -> Self {
        self.broker.bucket.get_or_init(|| Arc::new(Bucket::new(store, &self.broker.runtime)));
        self
    }

    /// Starts the node without some of its log directories, whose ids its [`StorageState`] still has.
    #[must_use]
    pub fn without_directories(self, failed: &[FailedDirectory]) -> Self {
        for FailedDirectory { dir, failure, .. } in failed {
            if let Some(health) = self.broker.disk.health_of(dir) {
                health.record_failure(failure.clone(), false);
                failed_directories::set_offline(dir, health);
            }
        }
        self
    }

    /// The broker, for accept loops.
    #[must_use]
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Sets the bound listeners. Clients that connect from now on get a response, or wait in a backlog.
    #[must_use]
    pub fn bound(self, listeners: BoundListeners) -> Bound {
        self.broker.bound.get_or_init(|| listeners.clone());
        Bound { broker: self.broker, backends: self.backends, is_recovery: self.is_recovery, listeners }
    }
}

impl Bound {
    /// The broker, for accept loops.
    #[must_use]
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Loads the durable image, replays the WALs, starts the backend, and spawns the node's tasks. Waits for no leader.
    /// A node with [`Backends`] that is empty, or whose backend fails, gives the controllers a second to report a later generation.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(self, storage_state: StorageState) -> Result<Started, StartError> {
        let Self { broker, backends, is_recovery, listeners } = self;
        let (image, succession, run, opened) = recover(&broker, storage_state)?;
        let run = broker.run.get_or_init(|| Arc::new(run)).clone();
        broker.publish(Arc::new(image));

        let storage = Storage::new(broker.node.clone(), run, &opened, broker.partitions.clone());
        if storage.dirs.has_unopened {
            storage.handle_failures();
        }
        let metadata_log = MetadataLog::new(&storage, backends, succession, is_recovery);
        generations::start(&metadata_log).await?;
        let controller_server =
            ControllerServer::new(&metadata_log, listeners.controller.unwrap_or_default());
        let controller_client =
            ControllerClient::new(&storage, &controller_server, listeners.endpoints, &broker.lifecycle);
        let replication = Replication::new(&storage, &controller_client, &broker.partitions);
        let tiering = Tiering::new(&replication);
        let remote_reads = RemoteReads::new(&replication, &tiering);
        let coordinators = Coordinators::new(&replication, &broker.groups, &broker.transaction_shards);
        let (share_state, dead_letters) =
            (coordinators.share_state.clone(), DeadLetterProducer::new(&replication, &remote_reads));
        let share_partitions = SharePartitions::new(&replication, &remote_reads, share_state, dead_letters);
        let mirrors = Mirrors::new(&replication, &broker.groups, &coordinators.share_state);

        let parts = Parts {
            storage,
            metadata_log,
            controller_server,
            controller_client,
            replication,
            tiering,
            remote_reads,
            coordinators,
            share_partitions,
            mirrors,
        };
        let parts = broker.parts.get_or_init(|| parts);
        spawn(&broker, parts, opened);
        Ok(Started { storage: parts.storage.clone(), metadata_log: parts.metadata_log.clone(), broker })
    }
}

/// Loads the durable image and the files of the generation, replays the WALs, and completes the report of the previous run.
fn recover(
    node: &NodeContext,
    given: StorageState,
) -> Result<(Image, Succession, RunFile, OpenedDirectories), StartError> {
    let (disk, dir) = (&*node.runtime.disk, &node.config.metadata_dir);
    let metadata = |error| StartError::Metadata { dir: dir.display().to_string(), error };
    let image = create_dir_durably(disk, dir).and_then(|()| image_file::load(disk, dir)).map_err(metadata)?;
    private_files::restrict(disk, dir);
    let is_used = given.cluster.is_some() || image.bootstrap.is_some();
    let record = generation_file::load(disk, dir).map_err(metadata)?;
    let image = check_image(image, record.as_ref(), &given, || dir.display().to_string())?;
    let latest = record::latest(record.clone(), &image);
    let succession = Succession::load(disk, dir, latest.as_deref()).map_err(metadata)?;
    node.generation.send_replace(record.map(Arc::new));
    let mut run = RunFile::open(disk, dir, is_used, given).map_err(metadata)?;
    let mut opened = OpenedDirectories::default();
    if node.config.roles.broker {
        opened = OpenedDirectories::open(node, &run.previous)?;
        run.mark_wal_opened(disk, opened.report_wal_damage(&run.previous)).map_err(metadata)?;
        offline_epochs::readmit(node, &mut run).map_err(metadata)?;
    }
    if run.has_lost_directories() {
        let intact =
            partition_dirs::find_all(disk, &node.config.log_dirs).map_err(StartError::LogDirectory)?;
        run.previous.storage.missing_directories = MissingDirectories::Lost { intact };
    }
    Ok((image, succession, run, opened))
}

fn spawn(broker: &Broker, parts: &Parts, opened: OpenedDirectories) {
    let tasks = &broker.runtime.tasks;
    broker.spawn_disk_thread("disk-policy", disk_policy::run(parts.storage.clone()));
    parts.metadata_log.spawn();
    if let Some(bucket) = broker.bucket().cloned() {
        let node = broker.node.clone();
        tasks.spawn(async move { bucket.verify(node.id(), &node.runtime, &*node).await });
    }
    tasks.spawn(roles::follow(parts.controller_server.clone()));
    if broker.config.roles.controller && broker.value(keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE) {
        tasks.spawn(auto_join::run(parts.controller_client.clone(), parts.metadata_log.clone()));
    }
    if broker.config.roles.broker {
        tasks.spawn_thread("heartbeat", heartbeat::run(parts.controller_client.clone()));
        let stored = parts.storage.spawn(opened);
        parts.replication.spawn(stored);
        parts.tiering.spawn();
        parts.remote_reads.spawn();
        topic_backups::spawn(&parts.replication);
        tasks.spawn(lost_topics::adopt_internal_topics(parts.replication.clone()));
        tasks.spawn(producer_id_blocks::run(parts.controller_client.clone(), broker.producer_ids.clone()));
        parts.coordinators.spawn(broker.producer_ids.clone());
        parts.share_partitions.spawn();
        parts.mirrors.spawn();
        offset_backups::spawn(&parts.replication, &broker.groups, &parts.coordinators.share_state);
    }
}

/// Compares the durable metadata with the log directories. Without a record they decide the generation, and an image of an
/// earlier one is dropped: an operator has accepted the loss of that log, and the next generation replaces it.
fn check_image(
    image: Image,
    record: Option<&Generation>,
    storage_state: &StorageState,
    dir: impl Fn() -> String,
) -> Result<Image, StartError> {
    let Some(cluster) = storage_state.cluster else { return Ok(image) };
    let clusters = [image.bootstrap.map(|bootstrap| bootstrap.cluster), record.map(|record| record.cluster)];
    if let Some(other) = clusters.into_iter().flatten().find(|other| *other != cluster) {
        let (metadata, records) = (base64_id(other), base64_id(cluster));
        return Err(StartError::Foreign { dir: dir(), metadata, records });
    }
    let has_record = record.is_some() || image.generation.is_some();
    let Some(bootstrap) = image.bootstrap.filter(|_| !has_record) else { return Ok(image) };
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

    /// Keeps serving for at most `quorate.shutdown.wait.ms`, while a stop would take a partition below its minimum ISR. The
    /// controller begins the shutdown as soon as it is safe, so [`Started::stop`] must follow, also if this future is dropped.
    pub async fn wait_until_safe_to_stop(&self) {
        deferred_shutdown::wait(&self.broker, &self.broker.lifecycle).await;
    }

    /// Shuts down cleanly: the controller moves this broker's leaderships away while it still serves, then the backend
    /// transfers its leadership and stops, then the tasks end. The caller closes the listeners afterwards. Returns whether
    /// the shutdown was recorded as clean.
    pub async fn stop(self) -> bool {
        if self.broker.config.roles.broker {
            self.controlled_shutdown().await;
        }
        self.metadata_log.consensus.shutdown().await;
        self.broker.runtime.tasks.stop().await;
        if self.has_failed() {
            return false;
        }
        self.write_image().await;
        // The logs of an offline directory are recovered when it returns.
        if self.has_failed() || self.storage.dirs.has_offline() || self.broker.partitions.moves.is_switching()
        {
            return false;
        }
        // After a crash, a log that was not loaded is neither recovered nor synced.
        let is_recovered = !self.broker.config.roles.broker || self.broker.partitions.are_logs_loaded();
        if !self.storage.run.previous.was_clean && !is_recovered {
            return false;
        }
        let written = self.storage.run.mark_clean(self.broker.runtime.disk.as_ref());
        if let Err(error) = &written {
            tracing::error!(%error, "the clean shutdown was not recorded: the next start recovers all logs");
        }
        written.is_ok()
    }

    /// Includes a failure of a disk to which the disk policy has not reacted before it stopped.
    fn has_failed(&self) -> bool {
        self.storage.handle_failures();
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
            let age = self.metadata_log.consensus.status().quorum_contact_age;
            if waited >= NO_QUORUM_TIMEOUT && age.is_none_or(|age| age >= waited) {
                return;
            }
        }
    }

    /// Writes the current image to the disk. The next start resumes from it, and it survives a loss of the metadata log.
    async fn write_image(&self) {
        if self.metadata_log.consensus.status().has_volatile_entries {
            return;
        }
        if let Err(error) = self.metadata_log.store_if_missing(&self.broker.image_arc()).await {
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
        broker.lifecycle.is_shutdown_deferrable.store(false, SeqCst);
        broker.lifecycle.wants_shutdown.send_replace(true);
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

#[cfg(test)]
#[path = "start_test.rs"]
mod tests;
