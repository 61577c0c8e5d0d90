//! Starts and stops the backends of a node. At most two run: the current one, and the source or the target of a switch.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_consensus::{Consensus, ConsensusHandle, Resume, StartError};
use uuid::Uuid;

use super::{backends::Backends, snapshot_chunks::SnapshotChunks};
use crate::{
    metadata::{adoption::Reader, generation::Generation},
    runtime::{Runtime, TaskScope},
};

/// Time for the tasks of a stopped backend to end. One that waits for a hanging disk must not block the next generation.
const TASKS_STOP_TIMEOUT: Duration = Duration::from_secs(1);
const FIXED_BACKEND: &str =
    "this node is embedded with one fixed consensus backend: use Constructed::with_backends";

/// The started backend of one generation. Its indexes and epochs are its own, without the generation's base.
pub(super) struct Backend {
    /// The record with which the backend was started, if its generation has one.
    pub(super) record: Option<Arc<Generation>>,
    pub(super) handle: Arc<dyn ConsensusHandle>,
    /// The snapshot that observers are fetching.
    pub(super) observer_snapshot: Mutex<Option<Arc<SnapshotChunks>>>,
    /// Outlives the preparation of a switch, so that the rehearsal is not read again within its pause.
    pub(super) reader: tokio::sync::Mutex<Option<Reader>>,
    tasks: TaskScope,
}

impl Backend {
    fn generation(&self) -> Option<Uuid> {
        self.record.as_ref().map(|record| record.id)
    }
}

pub(crate) struct RunningBackends {
    runtime: Runtime,
    source: Source,
    running: Mutex<Vec<Arc<Backend>>>,
    /// Serializes starts and stops: two backends may need the same files or port.
    change: tokio::sync::Mutex<()>,
}

enum Source {
    /// The backend of the generation in which the node starts, until it is started.
    Fixed(Mutex<Option<Box<dyn Consensus>>>),
    Configured(Arc<dyn Backends>),
}

impl RunningBackends {
    pub(crate) fn fixed(runtime: Runtime, consensus: Box<dyn Consensus>) -> Self {
        Self::new(runtime, Source::Fixed(Mutex::new(Some(consensus))))
    }

    pub(crate) fn configured(runtime: Runtime, backends: Arc<dyn Backends>) -> Self {
        Self::new(runtime, Source::Configured(backends))
    }

    fn new(runtime: Runtime, source: Source) -> Self {
        Self { runtime, source, running: Mutex::default(), change: tokio::sync::Mutex::default() }
    }

    /// `None` on a node that cannot enter another generation.
    pub(super) fn source(&self) -> Option<&Arc<dyn Backends>> {
        match &self.source {
            Source::Fixed(_) => None,
            Source::Configured(backends) => Some(backends),
        }
    }

    /// Calls the source on a thread that may block.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn Backends) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let backends = self.source().ok_or(FIXED_BACKEND)?.clone();
        self.runtime.tasks.run_blocking(move || call(&*backends)).await.ok_or("the node is stopping")?
    }

    pub(super) fn find(&self, generation: Option<Uuid>) -> Option<Arc<Backend>> {
        self.running.lock().iter().find(|backend| backend.generation() == generation).cloned()
    }

    /// Returns the backend of a generation, and starts it unless it runs. Not cancel safe.
    pub(super) async fn start(
        &self,
        record: Option<Arc<Generation>>,
        resume: Resume,
    ) -> Result<Arc<Backend>, StartError> {
        let (generation, _change) = (record.as_ref().map(|record| record.id), self.change.lock().await);
        if let Some(running) = self.find(generation) {
            return Ok(running);
        }
        let tasks = self.runtime.tasks.child();
        let started = match self.construct(record.clone(), tasks.clone()).await {
            Ok(consensus) => consensus.start(resume).await,
            Err(message) => Err(StartError::Config(message)),
        };
        let handle = started.inspect_err(|_| tasks.kill())?;
        let backend = Arc::new(Backend {
            record,
            handle,
            observer_snapshot: Mutex::default(),
            reader: None.into(),
            tasks,
        });
        self.running.lock().push(backend.clone());
        Ok(backend)
    }

    async fn construct(
        &self,
        record: Option<Arc<Generation>>,
        tasks: TaskScope,
    ) -> Result<Box<dyn Consensus>, String> {
        if let Source::Fixed(consensus) = &self.source {
            return Ok(consensus.lock().take().ok_or(FIXED_BACKEND)?);
        }
        let runtime = Runtime { tasks, ..self.runtime.clone() };
        self.call(move |backends| backends.construct(record.as_deref(), runtime)).await
    }

    /// Stops the backends of all generations but those for which `keep` is true. Not cancel safe.
    pub(super) async fn retain(&self, keep: impl Fn(Option<Uuid>) -> bool) {
        let _change = self.change.lock().await;
        let stopped: Vec<_> =
            self.running.lock().extract_if(.., |backend| !keep(backend.generation())).collect();
        self.stop(&stopped).await;
    }

    /// Stops all backends at the shutdown of the node, which also ends a start that is in progress.
    pub(super) async fn shutdown(&self) {
        let running = self.running.lock().clone();
        self.stop(&running).await;
    }

    async fn stop(&self, backends: &[Arc<Backend>]) {
        join_all(backends.iter().map(|backend| async {
            backend.handle.shutdown().await;
            let _ = self.runtime.clock.timeout(TASKS_STOP_TIMEOUT, backend.tasks.stop()).await;
            backend.tasks.kill();
        }))
        .await;
    }
}
