//! The threads of a store. Hashing, TLS and file access never run on the thread of the caller.

use std::{io, sync::Arc};

use quorate_tiered::store::{StoreError, StoreErrorKind};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::Semaphore,
    task::{JoinError, JoinHandle},
};
use tokio_util::task::AbortOnDropHandle;

const NAME: &str = "object-store";
/// Limits the threads that a hanging volume blocks. They start on demand, and end when they are idle.
const BLOCKING_THREADS_MAX: usize = 64;

pub(crate) struct Threads {
    /// `None` only in `drop`.
    runtime: Option<Runtime>,
    handle: Handle,
    blocking: Arc<Semaphore>,
}

impl Threads {
    /// Each thread signs and encrypts some hundred megabytes a second.
    pub(crate) fn for_network() -> io::Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self::new(Builder::new_multi_thread().worker_threads((cores / 2).clamp(2, 4)).enable_all())
    }

    /// Only for [`Self::run_blocking`].
    pub(crate) fn for_files() -> io::Result<Self> {
        Self::new(&mut Builder::new_current_thread())
    }

    fn new(builder: &mut Builder) -> io::Result<Self> {
        let runtime = builder.thread_name(NAME).max_blocking_threads(BLOCKING_THREADS_MAX).build()?;
        let blocking = Arc::new(Semaphore::new(BLOCKING_THREADS_MAX));
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime), blocking })
    }

    /// The request ends if the returned future is dropped.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        join(self.handle.spawn(request)).await
    }

    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        // The queue of tokio would keep the bytes of every request that has timed out.
        let permit = self.blocking.clone().acquire_owned().await;
        join(self.handle.spawn_blocking(move || {
            let _permit = permit;
            work()
        }))
        .await
    }
}

async fn join<T>(task: JoinHandle<Result<T, StoreError>>) -> Result<T, StoreError> {
    let ended = |error: JoinError| StoreError::new(StoreErrorKind::Unavailable, error.to_string());
    AbortOnDropHandle::new(task).await.map_err(ended)?
}

impl Drop for Threads {
    /// The default would wait for a hanging volume, and panic on a thread of another runtime.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
