//! Sends a GET request to a node's HTTP listener.

use std::io;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::{Request, client::conn::http1};
use hyper_util::rt::TokioIo;
use quorate_core::runtime::{Network as _, RealNetwork};
use thiserror::Error;

/// Only `/metrics` of a very large node is longer, which nothing here reads.
const BODY_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Debug)]
pub(crate) struct HttpResponse {
    pub(crate) code: u16,
    pub(crate) body: Bytes,
}

#[derive(Debug, Error)]
pub(crate) enum HttpError {
    /// Connecting, reading or writing has failed.
    #[error("{0}")]
    Connect(#[from] io::Error),
    /// The response is not valid HTTP.
    #[error("{0}")]
    Http(#[from] hyper::Error),
    /// The request is invalid.
    #[error("{0}")]
    Request(#[from] hyper::http::Error),
    /// The body is incomplete, or longer than [`BODY_BYTES_MAX`].
    #[error("{0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
}

/// Requests `path` from `address` (host:port). Without a timeout: the caller sets one.
///
/// # Errors
/// [`HttpError`]; a status code other than 200 is not an error.
pub(crate) async fn get(address: &str, path: &str) -> Result<HttpResponse, HttpError> {
    let stream = RealNetwork.connect(address).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get(path).header("host", address).body(Empty::<Bytes>::new())?;
    let exchange = async {
        let response = sender.send_request(request).await?;
        let code = response.status().as_u16();
        let body =
            Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await.map_err(HttpError::Body)?;
        Ok(HttpResponse { code, body: body.to_bytes() })
    };
    let mut connection = std::pin::pin!(connection);
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! { biased;
        response = &mut exchange => response,
        ended = &mut connection => {
            // The server has closed the connection, perhaps after a complete response.
            ended?;
            exchange.await
        }
    }
}
