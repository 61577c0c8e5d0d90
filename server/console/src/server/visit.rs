//! A request with its session. It runs the functions of a page, each with a client of that session.

use std::{collections::BTreeSet, mem, rc::Rc, sync::Arc, time::Duration};

use futures_util::future::LocalBoxFuture;
use quorate_client::{ClusterClient, FailureCause};
use quorate_consensus::runtime::{Clock, Moment};
use tokio::{
    sync::OwnedSemaphorePermit,
    task::{LocalSet, spawn_blocking},
};

use super::{
    request::Request,
    session::Session,
    settings::{Options, Settings},
};
use crate::{
    command::Command,
    context::{Context, Memory},
    error::Error,
    params::Params,
    route::{self, Handler, Route},
    ui::Page,
};

/// Limits a whole run, which may wait for several hanging brokers. Proxies usually wait for 60 s.
const RUN_TIMEOUT: Duration = Duration::from_secs(50);

/// Selects how long a run waits for the cluster.
#[derive(Clone, Copy)]
pub(super) enum Mode {
    /// The browser shows nothing meanwhile, and the live view adds the data of a broker that was only slow.
    Document,
    Stream,
    /// An action or a download, which must not omit the data of any broker.
    Complete,
}

impl Mode {
    /// The retries of a view bridge an election. After a longer outage the page shows the error, and runs the view again. Those
    /// of an action last as long as those of the command line.
    fn retry_timeout(self) -> Duration {
        Duration::from_secs(if matches!(self, Self::Complete) { 15 } else { 3 })
    }

    /// That of a stream is the default `broker.session.timeout.ms`.
    fn probe_timeout(self) -> Option<Duration> {
        match self {
            Self::Document => Some(Duration::from_millis(500)),
            Self::Stream => Some(Duration::from_millis(1500)),
            Self::Complete => None,
        }
    }
}

pub(super) struct Visit {
    pub(super) request: Request,
    pub(super) params: Params,
    pub(super) session: Rc<Session>,
    pub(super) settings: Rc<Settings>,
    pub(super) options: Rc<Options>,
    pub(super) routes: &'static [&'static [Route]],
    pub(super) clock: Clock,
    /// `None` unless the request is that of a live view.
    pub(super) memory: Option<Memory>,
    /// `None` unless the request has a large form.
    pub(super) worker: Option<Worker>,
}

impl Visit {
    /// Runs a function of a page. If the future is dropped, the connections of its client are closed.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        mode: Mode,
        function: impl FnOnce(&mut Context) -> LocalBoxFuture<'_, Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        if let Some(worker) = &self.worker {
            let (client, context) =
                (self.session.clients.for_other_thread(mode.retry_timeout()), self.context_for(mode));
            return worker
                .run(move || block_on(async { run_in(&mut context(client()), function).await? }))
                .await?;
        }
        let (mut context, created) = self.context(mode);
        let result = run_in(&mut context, function).await?;
        self.memory = context.is_live.then_some(context.memory);
        self.session.clients.put(context.cluster, created);
        result
    }

    /// As [`Visit::run`]. The page names the brokers whose data it lacks.
    pub(super) async fn run_view(
        &mut self,
        mode: Mode,
        view: impl FnOnce(&mut Context) -> LocalBoxFuture<'_, Result<Page, Error>> + Send + 'static,
    ) -> Result<Page, Error> {
        self.run(mode, move |context| {
            Box::pin(async move {
                let page = view(context).await?;
                let unresponsive = &context.cluster.unresponsive_brokers() | &context.missing_brokers;
                Ok(page.with_unresponsive(&Vec::from_iter(unresponsive)))
            })
        })
        .await
    }

    /// Runs work that grows with the size of the form.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        match &self.worker {
            Some(worker) => worker.run(work).await,
            None => Ok(work()),
        }
    }

    /// In the read-only mode, marks the page and removes its buttons that lead to an action.
    pub(super) fn restricted(&self, page: Page) -> Page {
        let is_action = |path: &str| matches!(route::find(self.routes, path), Some(Handler::Action(_)));
        if self.options.is_read_only { page.read_only(&is_action) } else { page }
    }

    /// Begins a command line for this cluster.
    pub(super) fn command(&self) -> Command {
        Command::new(&self.settings.bootstrap_server).with_registry(self.options.schemas.registry_urls())
    }

    /// Returns a context, and the time at which its client was created.
    pub(super) fn context(&mut self, mode: Mode) -> (Context, Moment) {
        let (cluster, created) = self.session.clients.take(mode.retry_timeout());
        let (is_live, memory) =
            (self.memory.is_some(), self.memory.as_mut().map(mem::take).unwrap_or_default());
        (Context { is_live, memory, ..self.context_for(mode)(cluster) }, created)
    }

    /// Returns a function that any thread can complete to a context.
    fn context_for(&self, mode: Mode) -> impl FnOnce(ClusterClient) -> Context + Send + use<> {
        let (params, clock, user) = (self.params.clone(), self.clock.clone(), self.session.user.clone());
        let (quorate, options) = (self.command(), Options::clone(&self.options));
        move |mut cluster| {
            cluster.set_probe_timeout(mode.probe_timeout());
            cluster.forget_failures();
            Context {
                cluster,
                params,
                is_live: false,
                memory: Memory::default(),
                clock,
                user,
                quorate,
                is_read_only: options.is_read_only,
                schemas: options.schemas,
                missing_brokers: BTreeSet::new(),
            }
        }
    }
}

/// The other thread on which a large form is processed, with the permits for its bytes and for that thread.
pub(super) struct Worker(Arc<[OwnedSemaphorePermit; 2]>);

impl Worker {
    pub(super) fn new(bytes: OwnedSemaphorePermit, thread: OwnedSemaphorePermit) -> Self {
        Self(Arc::new([bytes, thread]))
    }

    /// Runs `work` on another thread. It keeps the permits until it ends, also if its request is dropped.
    async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
        let permits = self.0.clone();
        let work = spawn_blocking(move || {
            let _permits = permits;
            work()
        });
        Ok(work.await?)
    }
}

/// The outer error is the timeout, after which the client may have requests in flight.
async fn run_in<T>(
    context: &mut Context,
    function: impl FnOnce(&mut Context) -> LocalBoxFuture<'_, Result<T, Error>>,
) -> Result<Result<T, Error>, Error> {
    let Ok(result) = context.clock.clone().timeout(RUN_TIMEOUT, function(context)).await else {
        let message = format!("no response within {} s", RUN_TIMEOUT.as_secs());
        return Err(Error {
            is_outcome_unknown: true,
            ..Error::of_cluster(FailureCause::Unavailable, message)
        });
    };
    Ok(result.map_err(|error| {
        let is_outcome_unknown = error.cause.is_some() && context.cluster.is_outcome_unknown();
        Error { is_outcome_unknown, ..error }
    }))
}

/// Runs a future on an event loop of its own.
fn block_on<T>(future: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let event_loop = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let event_loop =
        event_loop.map_err(|error| Error::unavailable(format!("the form cannot be processed: {error}")))?;
    let result = LocalSet::new().block_on(&event_loop, future);
    // The lookup of a host name cannot be cancelled.
    event_loop.shutdown_background();
    result
}
