//! A request with its session. It runs the functions of a page, each with a client of that session.

use std::{mem, rc::Rc, time::Duration};

use futures_util::future::LocalBoxFuture;
use quorate_consensus::runtime::{Clock, Moment};

use super::{request::Request, session::Session, settings::Settings};
use crate::{
    context::{Context, Memory},
    error::Error,
    params::Params,
};

/// The retries of a view bridge an election. After a longer outage the page shows the error, and runs the view again.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The retries of an action last as long as those of the command line.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// Limits a whole run, which may wait for several hanging brokers. Proxies usually wait for 60 s.
const RUN_TIMEOUT: Duration = Duration::from_secs(50);

pub(super) struct Visit {
    pub(super) request: Request,
    pub(super) params: Params,
    pub(super) session: Rc<Session>,
    pub(super) settings: Rc<Settings>,
    pub(super) clock: Clock,
    /// `None` unless the request is that of a live view.
    pub(super) memory: Option<Memory>,
}

impl Visit {
    /// Runs a function of a page. If the future is dropped, the connections of its client are closed.
    pub(super) async fn run<T>(
        &mut self,
        retry_timeout: Duration,
        function: impl FnOnce(&mut Context) -> LocalBoxFuture<'_, Result<T, Error>>,
    ) -> Result<T, Error> {
        let (mut context, created) = self.context(retry_timeout);
        let late = |_| format!("the cluster has not responded within {} s", RUN_TIMEOUT.as_secs());
        let result = self.clock.timeout(RUN_TIMEOUT, function(&mut context)).await.map_err(late)?;
        self.memory = context.is_live.then_some(context.memory);
        self.session.clients.put(context.cluster, created);
        result
    }

    /// Returns a context, and the time at which its client was created.
    pub(super) fn context(&mut self, retry_timeout: Duration) -> (Context, Moment) {
        let (cluster, created) = self.session.clients.take(retry_timeout);
        let context = Context {
            cluster,
            params: self.params.clone(),
            is_live: self.memory.is_some(),
            memory: self.memory.as_mut().map(mem::take).unwrap_or_default(),
            clock: self.clock.clone(),
            user: self.session.user.clone(),
            bootstrap_server: self.settings.bootstrap_server.clone(),
        };
        (context, created)
    }
}
