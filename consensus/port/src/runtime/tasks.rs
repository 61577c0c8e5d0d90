//! Task scopes: every task has a scope that stops it and waits for its end.

use std::{any::Any, future::Future, io, pin::Pin, time::Duration};

use quorate_os::set_time_slice;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinHandle,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::is_out_of_descriptors;

/// Between attempts to create a thread's event loop at the descriptor limit.
const DESCRIPTOR_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The time slice of threads that wait for disks: the shortest that the kernel accepts.
const DISK_TIME_SLICE: Duration = Duration::from_micros(100);

/// Tasks are boxed, so that tokio's task and the start of a thread are compiled once and not for each future.
type Task = Pin<Box<dyn Future<Output = ()> + Send>>;
type BlockingWork = Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>;

/// A group of tasks that end together.
///
/// [`TaskScope::stop`] cancels the tasks' [`TaskScope::stopping`] and waits for their end. [`TaskScope::kill`] drops
/// them at their next poll, as a crash does.
#[derive(Clone, Debug)]
pub struct TaskScope {
    stopping: CancellationToken,
    killed: CancellationToken,
    tracker: TaskTracker,
    runtime: Handle,
    threads: bool,
}

impl TaskScope {
    /// A scope on the current tokio runtime whose [`TaskScope::spawn_thread`] creates threads.
    #[must_use]
    pub fn threaded() -> Self {
        Self::new(true)
    }

    /// A scope that runs everything on the current tokio runtime, for simulation in one thread.
    #[must_use]
    pub fn single_threaded() -> Self {
        Self::new(false)
    }

    fn new(threads: bool) -> Self {
        Self {
            stopping: CancellationToken::new(),
            killed: CancellationToken::new(),
            tracker: TaskTracker::new(),
            runtime: Handle::current(),
            threads,
        }
    }

    /// A scope that ends with this one, or earlier.
    #[must_use]
    pub fn child(&self) -> Self {
        Self {
            stopping: self.stopping.child_token(),
            killed: self.killed.child_token(),
            tracker: TaskTracker::new(),
            runtime: self.runtime.clone(),
            threads: self.threads,
        }
    }

    /// This scope with another tokio runtime, on which it spawns.
    #[must_use]
    pub fn on(&self, runtime: Handle) -> Self {
        Self { runtime, ..self.clone() }
    }

    /// This scope with the current tokio runtime: for tasks that a [`TaskScope::spawn_thread`] spawns.
    #[must_use]
    pub fn here(&self) -> Self {
        self.on(Handle::current())
    }

    /// The number of threads that can run at once: the cores that this process may use, and 1 in a single-threaded scope.
    #[must_use]
    pub fn cores(&self) -> usize {
        if self.threads { std::thread::available_parallelism().map_or(1, usize::from) } else { 1 }
    }

    /// Runs `task` until it returns or the scope is killed. The task itself waits for [`TaskScope::stopping`], so that
    /// it can complete its current step.
    pub fn spawn<F>(&self, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: Task) {
        // Each poll locks the token, so the tasks of a scope must not share one.
        let killed = self.killed.child_token();
        self.tracker.spawn_on(
            async move {
                tokio::select! { biased;
                    () = killed.cancelled() => {}
                    () = task => {}
                }
            },
            &self.runtime,
        );
    }

    /// Runs `task` on a thread of its own, on which it may block. In a single-threaded scope it is an ordinary task.
    ///
    /// # Panics
    /// If the system cannot create a thread.
    pub fn spawn_thread<F>(&self, name: &str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let started = self.start_thread(name, Builder::enable_all, || {}, Box::pin(task));
        started.unwrap_or_else(|error| panic!("cannot start the thread '{name}': {error}"));
    }

    /// Runs `task` on a thread of its own that only waits for disks and timers. The thread needs no descriptor, and its
    /// short time slice lets it run soon after a disk operation, even on busy processors. In a single-threaded scope it
    /// is an ordinary task.
    ///
    /// # Errors
    /// The system's error if it cannot create a thread.
    pub fn spawn_disk_thread<F>(&self, name: &str, task: F) -> io::Result<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.start_thread(name, Builder::enable_time, shorten_time_slice, Box::pin(task))
    }

    /// Runs `work`, which may block, on a pooled thread and waits for it. The caller limits the number of concurrent
    /// calls. In a single-threaded scope it runs at once. Returns `None` if the runtime has shut down.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if !self.threads {
            return Some(work());
        }
        match self.spawn_blocking(Box::new(|| Box::new(work()))).await {
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            result => Some(*result.ok()?.downcast().expect("the work returns a T")),
        }
    }

    /// The scope waits for the work even if the caller does not.
    fn spawn_blocking(&self, work: BlockingWork) -> JoinHandle<Box<dyn Any + Send>> {
        self.tracker.spawn_blocking_on(work, &self.runtime)
    }

    fn start_thread(
        &self,
        name: &str,
        drivers: fn(&mut Builder) -> &mut Builder,
        prepare: fn(),
        task: Task,
    ) -> io::Result<()> {
        if !self.threads {
            self.spawn_boxed(task);
            return Ok(());
        }
        let killed = self.killed.child_token();
        let token = self.tracker.token();
        let body = move || {
            let _token = token;
            prepare();
            let Some(runtime) = thread_runtime(drivers, &killed) else { return };
            runtime.block_on(async {
                tokio::select! { biased;
                    () = killed.cancelled() => {}
                    () = task => {}
                }
            });
            // The lookup of a host name cannot be cancelled, and takes seconds if the name server does not respond.
            runtime.shutdown_background();
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(body).map(drop)
    }

    /// Resolves when the scope is stopped or killed.
    pub async fn stopping(&self) {
        self.stopping.cancelled().await;
    }

    /// Returns true if the scope was stopped or killed.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled()
    }

    /// Stops the tasks and waits until the last one has returned. Idempotent.
    pub async fn stop(&self) {
        self.stopping.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }

    /// Drops every task at its next poll, as a crash of the process does. Does not wait.
    pub fn kill(&self) {
        self.killed.cancel();
        self.stopping.cancel();
        self.tracker.close();
    }
}

fn shorten_time_slice() {
    if let Err(error) = set_time_slice(DISK_TIME_SLICE) {
        tracing::debug!(%error, "cannot set the time slice of a disk thread");
    }
}

/// Creates the event loop of a thread. At the descriptor limit it waits until descriptors are closed. `None` if the
/// scope is killed meanwhile.
fn thread_runtime(drivers: fn(&mut Builder) -> &mut Builder, killed: &CancellationToken) -> Option<Runtime> {
    loop {
        match drivers(&mut Builder::new_current_thread()).build() {
            Ok(runtime) => return Some(runtime),
            Err(_) if killed.is_cancelled() => return None,
            Err(error) if is_out_of_descriptors(&error) => std::thread::sleep(DESCRIPTOR_RETRY_INTERVAL),
            Err(error) => panic!("cannot create a thread's event loop: {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use tokio::sync::oneshot;

    use super::TaskScope;
    use crate::runtime::Clock;

    #[tokio::test]
    async fn a_thread_ends_during_the_lookup_of_a_host_name() {
        let scope = TaskScope::threaded();
        let (name_server, hangs) = mpsc::channel::<()>();
        scope.spawn_thread("looks-up", async {
            let (begins, begun) = oneshot::channel();
            // tokio resolves the host name of an endpoint in the same way.
            let _lookup = tokio::task::spawn_blocking(move || {
                let _ = begins.send(());
                hangs.recv()
            });
            begun.await.unwrap();
        });
        let stopped = Clock::system().timeout(Duration::from_secs(10), scope.stop()).await;
        drop(name_server);
        assert!(stopped.is_ok());
    }
}
