//! The responses that are files. One that fails after its beginning ends with the reason, and its connection is closed
//! before the end of the body, so that the browser reports a failure.

use std::{io, sync::Arc, time::Duration};

use axum::{body::Body, http::StatusCode, response::Response};
use futures_util::{StreamExt as _, stream};
use quorate_consensus::runtime::Clock;
use tokio::{
    sync::{Semaphore, mpsc},
    task::spawn_local,
};

use super::{
    documents, response,
    session::Session,
    visit::{Mode, Visit},
};
use crate::{
    download::{Chunk, Download},
    error::Error,
    route::File,
    ui,
};

/// Each holds a batch of records and some chunks while it waits for its browser.
const DOWNLOADS_MAX: usize = 4;
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The listener discards unsent bytes when a body fails.
const ABORT_DELAY: Duration = Duration::from_millis(500);

pub(super) struct Downloads(Arc<Semaphore>);

impl Default for Downloads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(DOWNLOADS_MAX)))
    }
}

impl Downloads {
    pub(super) async fn respond(&self, mut visit: Visit, file: &'static File) -> Response {
        let Ok(permit) = self.0.clone().try_acquire_owned() else {
            let busy =
                Error::unavailable(format!("{DOWNLOADS_MAX} other downloads are in progress: try again"));
            return documents::failure(&visit, &busy, false);
        };
        let (mut download, mut chunks) = Download::open(visit.clock.clone());
        let (mut context, session) = (visit.context(Mode::Complete).0, visit.session.clone());
        spawn_local(async move {
            let (_permit, clock, closed) = (permit, context.clock.clone(), download.closed());
            let result = tokio::select! { biased;
                () = closed => return,
                () = end_of(&session, &clock) => Err(Error::invalid("the session has ended")),
                () = clock.sleep(file.timeout) => {
                    Err(Error::invalid(format!("the download has exceeded its limit of {}", ui::duration(file.timeout))))
                }
                result = (file.write)(&mut context, &mut download) => result,
            };
            // A browser that still does not read gets a closed connection.
            let _ = clock.timeout(file.timeout, download.finish(result)).await;
        });
        let body = match chunks.recv().await.unwrap_or_else(|| Chunk::Failed(Error::internal())) {
            Chunk::Failed(error) => return documents::failure(&visit, &error, false),
            Chunk::Last(whole) => Body::from(whole),
            Chunk::Partial(first) => {
                Body::from_stream(stream::iter([Ok(first)]).chain(rest(chunks, visit.clock.clone())))
            }
        };
        let is_safe = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
        let name: String = (file.name)(&visit.params).chars().filter(is_safe).collect();
        let disposition = format!("attachment; filename=\"{name}\"");
        let headers = [("content-type", file.content_type), ("content-disposition", &disposition)];
        response::new(StatusCode::OK, &headers, body)
    }
}

async fn end_of(session: &Session, clock: &Clock) {
    while session.renew() {
        clock.sleep(SESSION_CHECK_INTERVAL).await;
    }
}

enum State {
    Receiving(mpsc::Receiver<Chunk>, Clock),
    Aborting(Clock),
    Ended,
}

fn rest(chunks: mpsc::Receiver<Chunk>, clock: Clock) -> impl stream::Stream<Item = io::Result<Vec<u8>>> {
    stream::unfold(State::Receiving(chunks, clock), |state| async {
        let (mut chunks, clock) = match state {
            State::Receiving(chunks, clock) => (chunks, clock),
            State::Aborting(clock) => {
                clock.sleep(ABORT_DELAY).await;
                return Some((Err(io::ErrorKind::Interrupted.into()), State::Ended));
            }
            State::Ended => return None,
        };
        Some(match chunks.recv().await.unwrap_or_else(|| Chunk::Failed(Error::internal())) {
            Chunk::Partial(bytes) => (Ok(bytes), State::Receiving(chunks, clock)),
            Chunk::Last(bytes) => (Ok(bytes), State::Ended),
            // A client may keep the received part. No reader of JSON accepts this line.
            Chunk::Failed(error) => {
                (Ok(format!("INCOMPLETE: {}\n", error.line()).into()), State::Aborting(clock))
            }
        })
    })
}
