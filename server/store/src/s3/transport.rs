//! Sends the requests of `object_store`, to the permitted servers only. It follows no redirect, and uses only the configured proxy.
//!
//! Every failure leaves as a [`StoreError`] inside an [`HttpError`], because the library would drop S3's error code.

use std::{
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::{
    Method,
    body::{Body as _, Incoming},
    header::{CONTENT_LENGTH, HeaderValue, IF_MATCH, IF_NONE_MATCH, PROXY_AUTHORIZATION, USER_AGENT},
};
use hyper_util::{
    client::legacy::Client,
    rt::{TokioExecutor, TokioTimer},
};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
        HttpService,
    },
};
use quorate_tiered::store::{StoreError, StoreErrorKind};

use super::{
    connections::Connections,
    errors::{self, Purpose},
    origin::Origin,
    proxy::Proxy,
};
use crate::config::S3Config;

/// A page of a listing with the longest keys has 1.5 MB.
const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// S3 closes an idle connection after about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

/// The extension of a request that reads an object, with the limit of its body.
#[derive(Clone, Copy)]
pub(super) struct ObjectBytesMax(pub(super) u64);

#[derive(Clone, Debug)]
pub(super) struct Transport {
    client: Client<Connections, HttpRequestBody>,
    store: Origin,
    issuer: Option<Origin>,
    proxy: Option<Proxy>,
    /// The store has refused a write without a checksum, as S3 does in a bucket with Object Lock.
    pub(super) needs_checksums: Arc<AtomicBool>,
}

impl Transport {
    /// `issuer` is the server of the credentials, if they have one.
    pub(super) fn new(config: &S3Config, issuer: Option<Origin>) -> Result<Self, String> {
        let (store, proxy) = (config.origin.clone(), Proxy::of(config)?);
        let has_tls = store.has_tls || issuer.as_ref().is_some_and(|issuer| issuer.has_tls);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(Connections::new(has_tls, config.ca_file.as_deref(), proxy.clone())?);
        Ok(Self { client, store, issuer, proxy, needs_checksums: Arc::default() })
    }

    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, StoreError> {
        let purpose = purpose(&request);
        let permitted =
            if purpose == Purpose::Credentials { self.issuer.as_ref() } else { Some(&self.store) };
        let Some(origin) = permitted.filter(|origin| Origin::of(request.uri()).as_ref() == Some(*origin))
        else {
            let host = request.uri().host().unwrap_or_default();
            let message = format!("{host} is neither the endpoint nor the server of the named credentials");
            return Err(StoreError::new(StoreErrorKind::Rejected, message));
        };
        // The library would parse any other document as an empty listing.
        let is_listing = request.uri().query().is_some_and(|query| query.contains("list-type=2"));
        // CompleteMultipartUpload sends its status before it has a result.
        let is_post = request.method() == Method::POST;
        let lacks_checksum = request.method() == Method::PUT
            && purpose != Purpose::Credentials
            && !request.headers().contains_key("x-amz-checksum-sha256");
        if (is_post || request.method() == Method::PUT) && request.body().content_length() == 0 {
            request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(AGENT));
        // In a tunnel the header would reach the store.
        let forwarder = self.proxy.as_ref().filter(|proxy| proxy.serves(origin) && !origin.has_tls);
        if let Some(authorization) = forwarder.and_then(|proxy| proxy.authorization.clone()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
        }
        let bytes_max = request.extensions().get::<ObjectBytesMax>().map_or(DOCUMENT_BYTES_MAX, |max| max.0);
        let (head, body) =
            self.client.request(request).await.map_err(|error| broken(origin, &error))?.into_parts();
        let failure = |body: &[u8]| errors::of_response(purpose, head.status, &head.headers, body);
        if !head.status.is_success() {
            // Without its code, a 404 or a 400 could be taken for a lasting refusal.
            let body = collect(origin, body, DOCUMENT_BYTES_MAX).await?.unwrap_or_default();
            if lacks_checksum && errors::contains(&body, "<Code>InvalidRequest</Code>") {
                self.needs_checksums.store(true, Relaxed);
                // It has had no effect, so a conditional write is repeated too.
                return Err(StoreError::new(StoreErrorKind::Throttled, failure(&body).message));
            }
            return Err(failure(&body));
        }
        let too_long =
            || StoreError::new(StoreErrorKind::Invalid, format!("the response exceeds {bytes_max} bytes"));
        let body = collect(origin, body, bytes_max).await?.ok_or_else(too_long)?;
        if (is_post && errors::contains(&body, "<Error>"))
            || (is_listing && !errors::contains(&body, "ListBucketResult"))
        {
            return Err(failure(&body));
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn purpose(request: &HttpRequest) -> Purpose {
    let headers = request.headers();
    if !headers.contains_key("x-amz-content-sha256") {
        Purpose::Credentials
    } else if headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH) {
        Purpose::ConditionalWrite
    } else {
        Purpose::Other
    }
}

/// Returns `None` as soon as the announced or the received length exceeds `bytes_max`.
async fn collect(origin: &Origin, mut body: Incoming, bytes_max: u64) -> Result<Option<Bytes>, StoreError> {
    let (announced, mut bytes) = (body.size_hint().lower(), Vec::new());
    if announced > bytes_max || bytes.try_reserve_exact(announced as usize).is_err() {
        return Ok(None);
    }
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(|error| broken(origin, &error))?.into_data().unwrap_or_default();
        if (bytes.len() + data.len()) as u64 > bytes_max {
            return Ok(None);
        }
        bytes.extend_from_slice(&data);
    }
    Ok(Some(bytes.into()))
}

/// The outer errors of hyper only name its layers.
fn broken(origin: &Origin, error: &(dyn Error + 'static)) -> StoreError {
    let cause = errors::causes(error).last().unwrap_or(error);
    StoreError::new(StoreErrorKind::Unavailable, format!("no response from {origin}: {cause}"))
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
