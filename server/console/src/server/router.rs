//! Dispatches a request. Only the assets and the login need no session.

use std::{net::IpAddr, rc::Rc, sync::Arc, time::Duration};

use axum::{
    http::{Method, StatusCode},
    response::Response,
};
use quorate_consensus::runtime::{Clock, Runtime};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::spawn_local,
};

use super::{
    documents,
    downloads::Downloads,
    forms::Forms,
    guard,
    login::Logins,
    request::Request,
    response,
    settings::{Options, Settings},
    streams::{LIVE, RETRY, Source, Streams},
    submissions::Submissions,
    visit::Visit,
};
use crate::{
    error::Error,
    route::{self, Handler, Route},
};

/// The prefix of the path at which a form gets its command line.
const COMMAND: &str = "/command";

const READ_ONLY: &str = "nothing was changed: this console is read-only (quorate.console.read.only=true)";

/// Limits the pages and actions in progress. Each has a client. Large forms have limits of their own.
const REQUESTS_MAX: usize = 16;
const PERMIT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Router {
    routes: &'static [&'static [Route]],
    settings: Rc<Settings>,
    options: Rc<Options>,
    clock: Clock,
    logins: Logins,
    streams: Streams,
    downloads: Downloads,
    forms: Forms,
    submissions: Rc<Submissions>,
    permits: Arc<Semaphore>,
}

impl Router {
    pub(super) fn new(
        routes: &'static [&'static [Route]],
        settings: Settings,
        options: Options,
        runtime: Runtime,
    ) -> Self {
        let settings = Rc::new(settings);
        Self {
            routes,
            options: Rc::new(options),
            clock: runtime.clock.clone(),
            logins: Logins::new(settings.clone(), runtime),
            streams: Streams::new(settings.connections_max),
            downloads: Downloads::default(),
            forms: Forms::default(),
            submissions: Rc::default(),
            permits: Arc::new(Semaphore::new(REQUESTS_MAX)),
            settings,
        }
    }

    pub(super) async fn respond(&self, request: axum::extract::Request, peer: IpAddr) -> Response {
        self.dispatch(Request::new(request), peer).await.unwrap_or_else(|error| response::plain_error(&error))
    }

    async fn dispatch(&self, request: Request, peer: IpAddr) -> Result<Response, Error> {
        guard::check(&request, &self.settings.hosts)?;
        if let Some(asset) = response::asset(&request) {
            return Ok(asset);
        }
        match (request.method(), request.path()) {
            (Method::GET, "/login") => Ok(self.logins.form(&request.query()?, None)),
            (Method::POST, "/login") => self.logins.log_in(request, peer).await,
            (Method::POST, "/logout") => Ok(self.logins.log_out(&request)),
            _ => self.dispatch_in_session(request).await,
        }
    }

    async fn dispatch_in_session(&self, request: Request) -> Result<Response, Error> {
        let route = self.find(request.path());
        let Some(session) = self.logins.session(&request) else {
            return match route {
                None | Some(("", Handler::View(_) | Handler::Action(_) | Handler::File(_))) => {
                    Ok(documents::redirect_to_login(&request))
                }
                Some(_) => Err(Error::new(StatusCode::UNAUTHORIZED, "log in at /login")),
            };
        };
        let mut visit = Visit {
            params: request.query()?,
            request,
            session,
            settings: self.settings.clone(),
            options: self.options.clone(),
            routes: self.routes,
            clock: self.clock.clone(),
            memory: None,
            worker: None,
        };
        let Some((prefix, handler)) = route else {
            return Ok(documents::failure(&visit, &Error::not_found("the console has no such page"), false));
        };
        if self.options.is_read_only && matches!(handler, Handler::Action(_)) {
            return Ok(documents::failure(&visit, &Error::new(StatusCode::FORBIDDEN, READ_ONLY), false));
        }
        // Before the permit, which a slow sender would hold.
        let is_submitted = visit.request.method() == Method::POST && matches!(handler, Handler::Action(_));
        let received = if is_submitted { self.forms.receive(&mut visit).await } else { Ok(()) };
        let permit = if visit.worker.is_none() { Some(self.permit().await?) } else { None };
        match (visit.request.method(), prefix, handler) {
            (Method::GET, "", Handler::View(view)) => Ok(documents::view(visit, *view).await),
            (Method::GET, LIVE, Handler::View(view)) => self.streams.open(visit, Source::Live(*view)),
            (Method::GET, RETRY, Handler::View(view)) => self.streams.open(visit, Source::Retry(*view)),
            (Method::GET, "", Handler::Stream(stream)) => self.streams.open(visit, Source::Custom(*stream)),
            (Method::GET, "", Handler::File(file)) => {
                drop(permit);
                Ok(self.downloads.respond(visit, file).await)
            }
            (Method::GET, "", Handler::Action(action)) => Ok(documents::form(visit, action, None).await),
            (Method::POST, COMMAND, Handler::Action(action)) => {
                received?;
                documents::command(visit, action).await
            }
            (Method::POST, "", Handler::Action(action)) => {
                let submissions = self.submissions.clone();
                // A task, so that a closed tab does not stop a change between two of its steps.
                let submission = spawn_local(async move {
                    let _permit = permit;
                    match received {
                        Ok(()) => documents::submit(visit, action, &submissions).await,
                        Err(error) => documents::form(visit, action, Some(error)).await,
                    }
                });
                Ok(submission.await?)
            }
            _ => Err(Error::new(StatusCode::METHOD_NOT_ALLOWED, "this path does not accept the method")),
        }
    }

    /// Splits a path into a prefix, which may be empty, and a route.
    fn find(&self, path: &str) -> Option<(&'static str, &'static Handler)> {
        ["", LIVE, RETRY, COMMAND]
            .into_iter()
            .find_map(|prefix| Some((prefix, route::find(self.routes, path.strip_prefix(prefix)?)?)))
    }

    async fn permit(&self) -> Result<OwnedSemaphorePermit, Error> {
        match self.clock.timeout(PERMIT_TIMEOUT, self.permits.clone().acquire_owned()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(Error::unavailable(format!("{REQUESTS_MAX} other requests are in progress: try again"))),
        }
    }
}

#[cfg(test)]
#[path = "router_test.rs"]
mod tests;
