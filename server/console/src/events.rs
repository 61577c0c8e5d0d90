//! Server-sent events. `assets/stream.js` receives them.

use std::convert::Infallible;

use axum::body::Body;
use futures_util::stream;
use serde_json::{Value, json};
use tokio::sync::mpsc;

/// The sending end of a stream. Sending waits for a slow browser, and does nothing after the tab has closed.
#[derive(Clone)]
pub(crate) struct Events(mpsc::Sender<String>);

impl Events {
    /// Returns the body of the response too, which ends when the last clone is dropped.
    pub(crate) fn open() -> (Self, Body) {
        /// The events of one update leave in one write.
        const QUEUE_MAX: usize = 8;
        let (sender, mut receiver) = mpsc::channel::<String>(QUEUE_MAX);
        let events =
            stream::poll_fn(move |task| receiver.poll_recv(task).map(|event| event.map(Ok::<_, Infallible>)));
        (Self(sender), Body::from_stream(events))
    }

    /// Line ends in `data` become spaces, so that it cannot begin another event. JSON has none.
    pub(crate) async fn send(&self, name: &str, data: &str) {
        self.send_line(name, &data.replace(['\r', '\n'], " ")).await;
    }

    pub(crate) async fn send_json(&self, name: &str, data: &Value) {
        self.send_line(name, &data.to_string()).await;
    }

    /// Sends an event without content. The format requires some.
    pub(crate) async fn signal(&self, name: &str) {
        self.send_line(name, "-").await;
    }

    /// Replaces the content of a region of the page.
    pub(crate) async fn region(&self, id: &str, html: &str) {
        self.send_json("region", &json!({ "id": id, "html": html })).await;
    }

    pub(crate) async fn closed(&self) {
        self.0.closed().await;
    }

    async fn send_line(&self, name: &str, line: &str) {
        let _ = self.0.send(format!("event: {name}\ndata: {line}\n\n")).await;
    }
}
