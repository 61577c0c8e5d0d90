//! The state of a stopped node, and the preparation of a generation on it.

use std::{io, sync::Arc, time::Duration};

use thiserror::Error;
use uuid::Uuid;

use crate::{
    broker::{
        config::BrokerConfig,
        metadata_log::{
            backends::Backends,
            record::{self, Position},
            registry::{Registered, Registry},
            remote_node::RemoteNode,
            stopped_node::{self, NextGeneration},
            succession::Succession,
        },
        storage::{
            identity::{generation_file, log_dirs, observer_file},
            previous_run::StorageState,
        },
    },
    ids::{NodeId, base64_id},
    metadata::{
        Image,
        generation::Generation,
        recovery::RecoveryError,
        report::{Description, Holdings, NodeReport, Stage},
    },
    runtime::Runtime,
};

/// Longer than the longest lease, one minute. A node that leads after this time is running.
const LEASE_TIMEOUT: Duration = Duration::from_secs(65);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A command has changed nothing, or nothing that its repetition does not complete. Each message has the remedy.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum CommandError {
    /// The state of the cluster permits no new generation.
    #[error(transparent)]
    Plan(#[from] RecoveryError),
    /// The command does not apply to this node or cluster.
    #[error("{0}")]
    Refused(String),
    /// A node or the backend's store has failed a request.
    #[error("{0}")]
    Unavailable(String),
    /// The node's directories cannot be written.
    #[error("metadata.log.dir or log.dirs cannot be written: {0}; correct that, and repeat this command")]
    Disk(#[from] io::Error),
}

/// A node whose directories the caller has locked.
pub struct StoppedNode {
    pub(super) runtime: Runtime,
    pub(super) config: BrokerConfig,
    pub(super) backends: Arc<dyn Backends>,
    pub(super) image: Arc<Image>,
    pub(super) record: Option<Arc<Generation>>,
    pub(super) is_record_damaged: bool,
    pub(super) succession: Succession,
    storage: StorageState,
    holdings: Holdings,
}

/// The generation that a command would prepare.
#[non_exhaustive]
pub struct Plan {
    /// Its record.
    pub generation: Generation,
    /// The image that it continues.
    pub origin: Arc<Image>,
    /// This node, and the others that have responded.
    pub nodes: Vec<Description>,
    /// The connections to those others.
    pub remotes: Vec<(NodeId, RemoteNode)>,
    pub(super) registry: Option<OpenRegistry>,
}

/// A registry with its content at the time of the plan.
pub(super) struct OpenRegistry {
    pub(super) store: Arc<dyn Registry>,
    pub(super) found: Registered,
}

impl StoppedNode {
    /// Reads the metadata directory. `storage` and `kind`, that of the backend, are what the log directories have recorded.
    ///
    /// # Errors
    /// IO errors.
    pub fn open(
        runtime: Runtime,
        config: BrokerConfig,
        backends: Arc<dyn Backends>,
        storage: StorageState,
        kind: &str,
    ) -> io::Result<Self> {
        let (disk, dir) = (&*runtime.disk, &config.metadata_dir);
        let image = Arc::new(stopped_node::newest_image(&runtime, dir)?);
        let (stored, is_record_damaged) = unless_damaged(generation_file::load(disk, dir))?;
        let record = record::latest(stored, &image);
        let (succession, _) = unless_damaged(Succession::load(disk, dir, record.as_deref()))?;
        let lacks_records = record::is_emptied(&config, &storage, &image);
        // An emptied voter has the files of a backend that waits to join, and reads the log as an observer.
        let has_votes = backends.stores_votes(record.as_ref().map_or(kind, |record| &record.kind))
            && !log_dirs::lacks_votes(&runtime, dir).unwrap_or(true)
            && !disk.exists(&observer_file::path(dir, record.as_deref()))?
            && succession.record().is_none();
        let holdings = Holdings::new(!has_votes, lacks_records);
        Ok(Self {
            runtime,
            config,
            backends,
            image,
            record,
            is_record_damaged,
            succession,
            storage,
            holdings,
        })
    }

    /// The newest image on the disk.
    #[must_use]
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// The record of the node's generation, if that has one.
    #[must_use]
    pub fn generation(&self) -> Option<&Generation> {
        self.record.as_deref()
    }

    /// Prepares the generation of a plan: in the backend's store if that has a registry, and on this node if it is a
    /// controller. `on_wait` is called before a wait for the lease of the old log's leader.
    ///
    /// # Errors
    /// [`CommandError`].
    pub async fn prepare(&self, plan: &Plan, on_wait: impl FnOnce(NodeId)) -> Result<(), CommandError> {
        if let Some(registry) = &plan.registry {
            self.register(registry, plan, on_wait).await?;
        }
        if self.config.roles.controller {
            let next = NextGeneration::Begin(&plan.generation, &plan.origin);
            stopped_node::enter_generation(&self.runtime, &self.config.metadata_dir, &mut [], next).await?;
        }
        Ok(())
    }

    async fn register(
        &self,
        OpenRegistry { store, found }: &OpenRegistry,
        plan: &Plan,
        on_wait: impl FnOnce(NodeId),
    ) -> Result<(), CommandError> {
        let is_planned =
            |record: &Option<Generation>| record.as_ref().map(|one| one.id) == Some(plan.generation.id);
        if is_planned(&found.started) {
            return Ok(());
        }
        let (clock, mut on_wait) = (&self.runtime.clock, Some(on_wait));
        let deadline = clock.now().plus(LEASE_TIMEOUT);
        while let Some(leader) =
            store.leader(found.started.as_ref()).await.map_err(CommandError::Unavailable)?
        {
            if clock.now() >= deadline {
                let message =
                    format!("node {leader} is still running: stop all nodes before running this command");
                return Err(CommandError::Refused(message));
            }
            on_wait.take().into_iter().for_each(|on_wait| on_wait(leader));
            clock.sleep(POLL_INTERVAL).await;
        }
        let next = Registered { prepared: Some(plan.generation.clone()), ..found.clone() };
        let is_written =
            store.write(&next, Some(plan.origin.clone())).await.map_err(CommandError::Unavailable)?;
        // All controllers restore the same generation, and may do so at the same time.
        if is_written || is_planned(&store.read().await.map_err(CommandError::Unavailable)?.prepared) {
            return Ok(());
        }
        Err(CommandError::Refused("the command has run on another node meanwhile: repeat it".to_owned()))
    }

    /// Reads the registry of a backend, if it has one.
    pub(super) async fn open_registry(&self, backend: &str) -> Result<Option<OpenRegistry>, CommandError> {
        let Some(store) = self.backends.registry(Some(backend)).map_err(CommandError::Unavailable)? else {
            return Ok(None);
        };
        let found = store.read().await.map_err(CommandError::Unavailable)?;
        Ok(Some(OpenRegistry { store, found }))
    }

    /// Describes the node in its own generation.
    pub(super) fn settled(&self) -> NodeReport {
        let mut report = NodeReport::of(self.config.node, &self.image);
        let of_dirs = self.storage.cluster.map(|cluster| (cluster, self.storage.generation));
        for (cluster, number) in
            of_dirs.into_iter().chain(self.record.iter().map(|one| (one.cluster, one.number)))
        {
            (report.cluster, report.number) = (cluster.as_bytes().to_vec(), number.max(report.number));
        }
        let (generation, is_controller) = (self.record.as_deref().cloned(), self.config.roles.controller);
        NodeReport { generation, is_controller, stage: Stage::Running, ..report }
    }

    /// Describes the node with `latest`, a generation that it has not entered and that other nodes may have.
    pub(super) fn describe(&self, latest: Option<&Arc<Generation>>) -> Description {
        let mut report = self.settled();
        if let Some(latest) = latest {
            (report.number, report.generation) =
                (report.number.max(latest.number), Some(Generation::clone(latest)));
        }
        Description::new(report, self.holdings)
    }

    pub(super) fn position(&self) -> Position {
        let NodeReport { cluster, number, .. } = self.settled();
        Position {
            node: self.config.node,
            cluster: Uuid::from_slice(&cluster).ok(),
            number,
            record: self.record.clone(),
            index: self.image.index,
            is_emptied: self.holdings.lacks_records,
            prepared: self.succession.prepared.as_ref().map(|prepared| prepared.record.clone()),
            superseded_by: self.succession.superseded_by.clone(),
        }
    }
}

impl OpenRegistry {
    pub(super) fn check_cluster(&self, cluster: Uuid) -> Result<(), CommandError> {
        if !self.found.is_foreign(cluster) {
            return Ok(());
        }
        Err(CommandError::Refused(format!(
            "the configured location of the backend belongs to a cluster other than {}: configure an unused one",
            base64_id(cluster)
        )))
    }
}

/// The commands replace a damaged file. Returns whether it is.
fn unless_damaged<T: Default>(loaded: io::Result<T>) -> io::Result<(T, bool)> {
    match loaded {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok((T::default(), true)),
        loaded => Ok((loaded?, false)),
    }
}
