//! The responses that are files. One that fails after its beginning ends with the reason, and its connection is closed
//! before the end of the body, so that the browser reports a failure.

use std::{io, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{StatusCode, header::CONTENT_LENGTH},
    response::Response,
};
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
        // Only the end of the connection ends such a body, and under TLS nginx takes even a reset for a normal end.
        if visit.request.is_http_1_0_over_tls() {
            download.require_length();
        }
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
        let clock = visit.clock.clone();
        let (body, length) = match chunks.recv().await.unwrap_or_else(|| Chunk::Failed(Error::internal())) {
            Chunk::Failed(error) => return documents::failure(&visit, &error, false),
            Chunk::Last(whole) => (Body::from(whole), None),
            Chunk::Length(length) => (Body::from_stream(rest(chunks, clock, Some(length))), Some(length)),
            Chunk::Partial(first) => {
                (Body::from_stream(stream::iter([Ok(first)]).chain(rest(chunks, clock, None))), None)
            }
        };
        let is_safe = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
        let name: String = (file.name)(&visit.params).chars().filter(is_safe).collect();
        let disposition = format!("attachment; filename=\"{name}\"");
        let headers = [("content-type", file.content_type), ("content-disposition", &disposition)];
        let mut response = response::new(StatusCode::OK, &headers, body);
        response.headers_mut().extend(length.map(|length| (CONTENT_LENGTH, length.into())));
        response
    }
}

async fn end_of(session: &Session, clock: &Clock) {
    while session.renew() {
        clock.sleep(SESSION_CHECK_INTERVAL).await;
    }
}

enum State {
    /// With the rest of an announced length.
    Receiving(mpsc::Receiver<Chunk>, Clock, Option<usize>),
    Aborting(Clock),
    Ended,
}

/// Only a complete file reaches `length`. It may have changed since it was measured, as by compaction.
fn rest(
    chunks: mpsc::Receiver<Chunk>,
    clock: Clock,
    length: Option<usize>,
) -> impl stream::Stream<Item = io::Result<Vec<u8>>> {
    stream::unfold(State::Receiving(chunks, clock, length), |state| async {
        let (mut chunks, clock, unsent) = match state {
            State::Receiving(chunks, clock, unsent) => (chunks, clock, unsent),
            State::Aborting(clock) => {
                clock.sleep(ABORT_DELAY).await;
                return Some((Err(io::ErrorKind::Interrupted.into()), State::Ended));
            }
            State::Ended => return None,
        };
        let leaves_rest = |bytes: &[u8]| unsent.is_none_or(|unsent| bytes.len() < unsent);
        let error = match chunks.recv().await {
            Some(Chunk::Partial(bytes)) if leaves_rest(&bytes) => {
                let unsent = unsent.map(|unsent| unsent - bytes.len());
                return Some((Ok(bytes), State::Receiving(chunks, clock, unsent)));
            }
            Some(Chunk::Last(bytes)) if unsent.is_none_or(|unsent| bytes.len() == unsent) => {
                return Some((Ok(bytes), State::Ended));
            }
            Some(Chunk::Partial(_) | Chunk::Last(_)) => Error::unavailable("the file has changed: try again"),
            Some(Chunk::Failed(error)) => error,
            Some(Chunk::Length(_)) | None => Error::internal(),
        };
        // A client may keep the received part. No reader of JSON accepts this line.
        let reason = format!("INCOMPLETE: {}\n", error.line()).into_bytes();
        Some((Ok(if leaves_rest(&reason) { reason } else { Vec::new() }), State::Aborting(clock)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes that are sent of a file with the announced `length`, and whether its body has failed.
    async fn send(length: usize, end: Chunk) -> (usize, bool) {
        let (sender, chunks) = mpsc::channel(2);
        for chunk in [Chunk::Partial(vec![0; 100]), end] {
            assert!(sender.try_send(chunk).is_ok());
        }
        let parts: Vec<_> = rest(chunks, Clock::system(), Some(length)).collect().await;
        (parts.iter().flatten().map(Vec::len).sum(), parts.iter().any(Result::is_err))
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_complete_file_reaches_its_announced_length() {
        for length in 1..200 {
            let (sent, has_failed) = send(length, Chunk::Last(vec![0; 2])).await;
            assert_eq!((sent < length, has_failed), (length != 102, length != 102), "{length}");
            let (sent, has_failed) = send(length, Chunk::Failed(Error::invalid("stopped"))).await;
            assert!(sent < length && has_failed, "{length}");
        }
    }
}
