//! The responses that last while a page is open.
//!
//! | event | meaning |
//! |---|---|
//! | `region` | new content for a part of the page |
//! | `tick` | the page is up to date |
//! | `problem` | the reason why it is not |
//! | `denied` | the user lacks a permission; the stream ends, as each attempt would be a line of the audit log |
//! | `ping` | the node is alive |
//! | `reload` | the session has ended, or a failed page is available |

use std::{pin::pin, sync::Arc, time::Duration};

use axum::{http::StatusCode, response::Response};
use quorate_consensus::runtime::Clock;
use tokio::{sync::Semaphore, task::spawn_local};

use super::{
    response,
    session::Session,
    visit::{Mode, Visit},
};
use crate::{
    context::{Context, Memory},
    error::Error,
    events::Events,
    route::{Stream, View},
    ui::Page,
};

/// The prefix of the path of a [`Source::Live`].
pub(super) const LIVE: &str = "/live";
/// The prefix of the path of a [`Source::Retry`].
pub(super) const RETRY: &str = "/retry";

/// They share one thread.
const STREAMS_MAX: usize = 64;
/// The pause between two runs of a view, and between two checks of the session.
const INTERVAL: Duration = Duration::from_secs(2);
/// A page is marked as outdated while a run takes longer.
const SLOW_RUN: Duration = Duration::from_secs(6);

pub(super) enum Source {
    /// Keeps the page of a view up to date.
    Live(View),
    /// Reloads an error page when its view succeeds.
    Retry(View),
    Custom(Stream),
}

pub(super) struct Streams {
    permits: Arc<Semaphore>,
    limit: usize,
}

impl Streams {
    /// Leaves half of the listener's connections to probes, scrapes and pages.
    pub(super) fn new(connections_max: usize) -> Self {
        let limit = STREAMS_MAX.min(connections_max / 2);
        Self { permits: Arc::new(Semaphore::new(limit)), limit }
    }

    pub(super) fn open(&self, visit: Visit, source: Source) -> Result<Response, Error> {
        let permit = self.permits.clone().try_acquire_owned().map_err(|_| {
            Error::unavailable(format!(
                "this node serves {} live views: close one, or use another node",
                self.limit
            ))
        })?;
        let (events, body) = Events::open();
        spawn_local(async move {
            let (_permit, session, clock) = (permit, visit.session.clone(), visit.clock.clone());
            tokio::select! { biased;
                () = events.closed() => {}
                () = ping_during(&session, &clock, &events) => {}
                () = source.send(visit, &events) => {}
            }
            if !session.renew() {
                events.signal("reload").await;
            }
        });
        Ok(response::event_stream(body))
    }
}

impl Source {
    async fn send(self, mut visit: Visit, events: &Events) {
        match self {
            Self::Live(view) => send_changes(visit, view, events).await,
            Self::Retry(view) => reload_on_change(visit, view, events).await,
            // Its client is not reused, as it may have a long poll in flight.
            Self::Custom(stream) => {
                let mut context = visit.context(Mode::Stream).0;
                if let Err(error) = stream(&mut context, events).await {
                    send_error(&error, events).await;
                }
            }
        }
    }
}

async fn ping_during(session: &Session, clock: &Clock, events: &Events) {
    while session.renew() {
        events.signal("ping").await;
        clock.sleep(INTERVAL).await;
    }
}

/// An outage may also end with another error, whose words and remedy differ.
async fn reload_on_change(mut visit: Visit, view: View, events: &Events) {
    let mut first = None;
    loop {
        events.signal("tick").await;
        visit.clock.sleep(INTERVAL).await;
        match visit.run(Mode::Stream, view).await.map_err(|error| error.status) {
            Err(status) if status != StatusCode::FORBIDDEN && status == *first.get_or_insert(status) => {}
            _ => return events.signal("reload").await,
        }
    }
}

async fn send_error(error: &Error, events: &Events) {
    let name = if error.status == StatusCode::FORBIDDEN { "denied" } else { "problem" };
    events.send(name, &error.explanation()).await;
}

async fn send_changes(mut visit: Visit, view: View, events: &Events) {
    let (session, clock, mut sent) = (visit.session.clone(), visit.clock.clone(), Vec::new());
    visit.memory = Some(Memory::default());
    loop {
        let result = {
            let mut run =
                pin!(visit.run_view(Mode::Stream, move |context| Box::pin(live_page(context, view))));
            match clock.timeout(SLOW_RUN, &mut run).await {
                Ok(result) => result,
                Err(_) => {
                    events.send("problem", "waiting for a response from the cluster").await;
                    run.await
                }
            }
        };
        match result {
            _ if !session.renew() => return,
            Ok(page) => {
                let regions = visit.restricted(page).regions();
                for (id, html) in regions.iter().filter(|region| !sent.contains(*region)) {
                    events.region(id, html).await;
                }
                sent = regions;
                events.signal("tick").await;
            }
            Err(error) if error.status == StatusCode::FORBIDDEN => return send_error(&error, events).await,
            Err(error) => send_error(&error, events).await,
        }
        clock.sleep(INTERVAL).await;
    }
}

/// A broker without an active controller responds from its last metadata, without an error.
async fn live_page(context: &mut Context, view: View) -> Result<Page, Error> {
    let is_missing = context.cluster.is_controller_missing().await;
    view(context).await.map(|page| if is_missing { page.without_controller() } else { page })
}
