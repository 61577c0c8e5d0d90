//! The other thread on which a large form is processed.

use std::sync::Arc;

use tokio::{sync::OwnedSemaphorePermit, task::spawn_blocking};

use crate::error::Error;

/// The permits of a large form for its bytes and for a thread.
pub(super) struct Worker(Arc<[OwnedSemaphorePermit; 2]>);

impl Worker {
    pub(super) fn new(bytes: OwnedSemaphorePermit, thread: OwnedSemaphorePermit) -> Self {
        Self(Arc::new([bytes, thread]))
    }

    /// Runs `work` on another thread. It keeps the permits until it ends, also if its request is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permits = self.0.clone();
        let work = spawn_blocking(move || {
            let _permits = permits;
            work()
        });
        Ok(work.await?)
    }
}
