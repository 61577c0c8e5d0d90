//! An HTTP/1.1 client for one request on a stream. The caller connects, with its own TLS settings, and limits the time.
#![forbid(unsafe_code)]

use std::pin::{Pin, pin};

use bytes::Bytes;
pub use http;
use http_body_util::{BodyExt as _, Full, Limited};
pub use hyper::{HeaderMap, Method, Request, StatusCode, Uri, header};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};

/// A request has no complete response. An error status is a response.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum HttpError {
    /// The path or a header is invalid.
    #[error(transparent)]
    Request(#[from] http::Error),
    /// The stream has failed, or the response is not HTTP.
    #[error(transparent)]
    Exchange(#[from] hyper::Error),
    /// The body is incomplete or too long.
    #[error("{0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
}

/// The head of a response. Dropping it closes the stream.
pub struct Response {
    response: hyper::Response<Incoming>,
    driver: Driver,
}

impl Response {
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.response.status()
    }

    #[must_use]
    pub fn headers(&self) -> &HeaderMap {
        self.response.headers()
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// [`HttpError::Body`], as soon as it exceeds `bytes_max`.
    pub async fn body(mut self, bytes_max: usize) -> Result<Bytes, HttpError> {
        let body = Limited::new(self.response.into_body(), bytes_max).collect();
        Ok(self.driver.run(body).await.map_err(HttpError::Body)?.to_bytes())
    }
}

/// Sends a request, which must have the header `Host`.
///
/// # Errors
/// [`HttpError::Exchange`].
pub async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Bytes>,
) -> Result<Response, HttpError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let mut driver = Driver(Some(Box::pin(connection)));
    let response = driver.run(sender.send_request(request.map(Full::new))).await?;
    Ok(Response { response, driver })
}

/// Sends a GET request without further headers.
///
/// # Errors
/// [`HttpError::Request`], [`HttpError::Exchange`].
pub async fn get(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    host: &str,
    path: &str,
) -> Result<Response, HttpError> {
    send(stream, Request::get(path).header(header::HOST, host).body(Bytes::new())?).await
}

/// Reads and writes the stream without a task of its own; `None` after its end.
struct Driver(Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>>);

impl Driver {
    async fn run<T>(&mut self, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        if let Some(connection) = &mut self.0 {
            tokio::select! { biased;
                output = &mut step => return output,
                // An error of the connection also fails a step that is incomplete.
                _ = connection => {}
            }
        }
        self.0 = None;
        step.await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    /// Returns status and body, of at most 5 bytes, from a server that sends `response` and closes the stream.
    async fn exchange(response: &str) -> Result<(u16, Bytes), String> {
        let (near, mut far) = duplex(1024);
        let server = async move {
            let mut request = Vec::with_capacity(1024);
            far.read_buf(&mut request).await.unwrap();
            assert_eq!(request, b"GET /page HTTP/1.1\r\nhost: node:1\r\n\r\n");
            far.write_all(response.as_bytes()).await.unwrap();
        };
        let client = async {
            let response = get(near, "node:1", "/page").await?;
            Ok((response.status().as_u16(), response.body(5).await?))
        };
        tokio::join!(client, server).0.map_err(|error: HttpError| error.to_string())
    }

    #[tokio::test]
    async fn a_body_ends_at_its_length_its_last_chunk_or_the_end_of_the_stream() {
        for rest in [
            "Content-Length: 5\r\n\r\nready",
            "Transfer-Encoding: chunked\r\n\r\n2\r\nre\r\n3\r\nady\r\n0\r\n\r\n",
            "\r\nready",
        ] {
            assert_eq!(exchange(&format!("HTTP/1.1 503 \r\n{rest}")).await, Ok((503, "ready".into())));
        }
    }

    #[tokio::test]
    async fn an_incomplete_or_long_response_is_an_error() {
        for (response, expected) in [
            ("", "connection closed"),
            ("SSH-2.0\r\n\r\n", "HTTP"),
            ("HTTP/1.1 200 \r\nContent-Length: 5\r\n\r\nrea", "reading a body"),
            ("HTTP/1.1 200 \r\n\r\nready!", "length limit"),
        ] {
            let error = exchange(response).await.unwrap_err();
            assert!(error.contains(expected), "{response}: {error}");
        }
    }
}
