//! Reads the parts of an HTTP request, within limits.

use std::time::Duration;

use axum::http::{Method, StatusCode, Version, uri::Scheme};
use futures_util::StreamExt as _;
use quorate_consensus::runtime::Clock;

use crate::{error::Error, params::Params, ui};

/// A slow sender holds its memory for at most this time.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Request(axum::extract::Request);

impl Request {
    pub(super) fn new(request: axum::extract::Request) -> Self {
        Self(request)
    }

    /// HEAD counts as GET: the listener omits the body.
    pub(super) fn method(&self) -> Method {
        if self.0.method() == Method::HEAD { Method::GET } else { self.0.method().clone() }
    }

    pub(super) fn is_http_1_0_over_tls(&self) -> bool {
        self.0.version() == Version::HTTP_10 && self.0.extensions().get() == Some(&Scheme::HTTPS)
    }

    pub(super) fn path(&self) -> &str {
        self.0.uri().path()
    }

    /// The path and the query.
    pub(super) fn url(&self) -> &str {
        self.0.uri().path_and_query().map_or("/", |url| url.as_str())
    }

    /// A value that is not UTF-8 counts as empty.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.0.headers().get(name).map(|value| str::from_utf8(value.as_bytes()).unwrap_or_default())
    }

    /// The name and the port in the browser's address bar.
    pub(super) fn host(&self) -> (&str, Option<u16>) {
        let host = self.header("host").unwrap_or_default();
        let parts = host.rsplit_once(':').and_then(|(name, port)| Some((name, Some(port.parse().ok()?))));
        parts.unwrap_or((host, None))
    }

    pub(super) fn query(&self) -> Result<Params, Error> {
        Params::parse(self.0.uri().query().unwrap_or_default().as_bytes())
    }

    /// Receives the body of a form. `admit` gets its length after each chunk, and may refuse it.
    pub(super) async fn body(
        &mut self,
        bytes_max: usize,
        clock: &Clock,
        mut admit: impl FnMut(usize) -> Result<(), Error>,
    ) -> Result<Vec<u8>, Error> {
        let mut chunks = std::mem::take(self.0.body_mut()).into_data_stream();

        let read = async {
            let (mut body, mut length) = (Ok(Vec::new()), 0);
            // The excess is read too. Otherwise a browser shows a reset connection instead of the response.
            while let Some(chunk) = chunks.next().await {
                let chunk = chunk.map_err(|_| Error::invalid("the form is incomplete"))?;
                length += chunk.len();
                body = body.and_then(|mut body: Vec<u8>| {
                    if length > bytes_max {
                        let message = format!("the form is larger than {}", ui::size(bytes_max));
                        return Err(Error::new(StatusCode::PAYLOAD_TOO_LARGE, message));
                    }
                    admit(length)?;
                    body.extend_from_slice(&chunk);
                    Ok(body)
                });
                // A fast sender always has a next chunk.
                tokio::task::yield_now().await;
            }
            body
        };
        let late = |_| Error::new(StatusCode::REQUEST_TIMEOUT, "the form has not arrived in time");
        clock.timeout(BODY_TIMEOUT, read).await.map_err(late)?
    }
}
