//! Builds large responses on pooled threads, so that the other connections of a network thread do not wait for them.

use std::sync::Arc;

use super::{
    Handlers,
    request::{CloseReason, Response},
};

impl Handlers {
    /// Runs `respond` on another thread, when one of the permits for such responses is free.
    pub(super) async fn on_other_thread(
        self: Arc<Self>,
        respond: impl FnOnce(&Arc<Self>) -> Response + Send + 'static,
    ) -> Response {
        // The semaphore is never closed.
        let permit = self.large_responses.clone().acquire_owned().await;
        let tasks = self.broker.runtime.tasks.clone();
        let work = move || {
            let _permit = permit;
            respond(&self)
        };
        tasks
            .run_blocking(work)
            .await
            .unwrap_or_else(|| Response::Close(CloseReason("the node stops".into())))
    }
}
