//! Runs openraft's tasks in the backend's scope.
//!
//! openraft spawns tasks by a static function, which receives no scope. The scope is therefore a task-local variable, which each
//! spawned task inherits.

use std::{
    any::Any,
    fmt,
    future::Future,
    panic::AssertUnwindSafe,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::FutureExt as _;
use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime, TokioWatch};
use quorate_consensus::runtime::TaskScope;
use tokio::sync::oneshot;

tokio::task_local! {
    static SCOPE: TaskScope;
}

/// Awaits `work`. The tasks that openraft spawns in it end with the scope.
pub(crate) async fn run_in<T>(scope: &TaskScope, work: impl Future<Output = T>) -> T {
    SCOPE.scope(scope.clone(), work).await
}

/// Tokio's runtime, with tasks that end with a [`TaskScope`].
#[derive(Debug)]
pub(crate) struct ScopedRuntime(TokioRuntime);

/// The reason why a task has no result.
#[derive(Debug)]
pub(crate) enum TaskError {
    Panicked,
    /// The scope was killed.
    Cancelled,
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Panicked => "the task panicked",
            Self::Cancelled => "the task was cancelled",
        })
    }
}

/// Returns the result of a task. Dropping it does not cancel the task.
pub(crate) struct JoinHandle<T>(oneshot::Receiver<Result<T, Box<dyn Any + Send>>>);

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map(|result| match result {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(_panic)) => Err(TaskError::Panicked),
            Err(_) => Err(TaskError::Cancelled),
        })
    }
}

impl AsyncRuntime for ScopedRuntime {
    type JoinError = TaskError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = TokioMpsc;
    type Watch = TokioWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (done, result) = oneshot::channel();
        let scope = SCOPE.try_with(TaskScope::clone);
        let scope = scope.unwrap_or_else(|_| panic!("openraft has spawned a task outside of `run_in`"));
        let inner = scope.clone();
        scope.spawn(async move {
            let result = run_in(&inner, AssertUnwindSafe(future).catch_unwind()).await;
            // The handle may have been dropped.
            let _gone = done.send(result);
        });
        JoinHandle(result)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        matches!(error, TaskError::Panicked)
    }

    /// openraft draws only its own election timeout from this generator, which is not used here.
    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    /// openraft does not call this: the backend runs on the runtime of its caller.
    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_and_those_that_it_has_spawned_end_with_the_scope() {
        let scope = TaskScope::single_threaded();
        let (alive, mut ended) = tokio::sync::mpsc::channel::<()>(1);
        run_in(&scope, async {
            let _outer = ScopedRuntime::spawn(async {
                let inner = ScopedRuntime::spawn(async move {
                    let _alive = alive;
                    std::future::pending::<()>().await;
                });
                inner.await
            });
        })
        .await;
        tokio::task::yield_now().await;
        assert!(ended.try_recv() == Err(tokio::sync::mpsc::error::TryRecvError::Empty));
        scope.kill();
        assert_eq!(ended.recv().await, None, "both tasks were dropped");
    }

    #[tokio::test]
    async fn a_panic_is_distinguished_from_a_cancelled_task() {
        let scope = TaskScope::single_threaded();
        let (panicked, ended) = run_in(&scope, async {
            (
                ScopedRuntime::spawn(async { panic!("expected by the test") }),
                ScopedRuntime::spawn(std::future::pending::<()>()),
            )
        })
        .await;
        let panicked: Result<(), _> = panicked.await;
        assert!(ScopedRuntime::is_panic(&panicked.unwrap_err()));
        scope.kill();
        assert!(!ScopedRuntime::is_panic(&ended.await.unwrap_err()));
    }
}
