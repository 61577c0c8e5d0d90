//! Sends a GET request to a node's HTTP listener.

use std::error::Error;

use bytes::Bytes;
use quorate_core::runtime::{Network as _, RealNetwork};

/// Only `/metrics` of a very large node is longer, which nothing here reads.
const BODY_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Debug)]
pub(crate) struct HttpResponse {
    pub(crate) code: u16,
    pub(crate) body: Bytes,
}

/// Requests `path` from `address` (host:port). Without a timeout: the caller sets one. A status code other than 200 is not an error.
pub(crate) async fn get(address: &str, path: &str) -> Result<HttpResponse, Box<dyn Error + Send + Sync>> {
    let response = quorate_http::get(RealNetwork.connect(address).await?, address, path).await?;
    Ok(HttpResponse { code: response.status().as_u16(), body: response.body(BODY_BYTES_MAX).await? })
}
