//! GET requests to the servers of a registry, with retries.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::runtime::{Clock, Network as _, RealNetwork};
use quorate_http::{Request, Response, StatusCode, header};
use quorate_security::{Secret, client_keys::SECURITY_PROTOCOL};

use super::{
    config::RegistryConfig,
    failure::{Failure, FailureKind, printable},
    url::ServerUrl,
};

/// Twice the limit of a schema, which JSON escapes.
const BODY_BYTES_MAX: usize = 8 << 20;
const ERROR_BODY_BYTES_MAX: usize = 16 << 10;
/// The pauses before the retries at servers that are overloaded or have dropped a connection.
const BACKOFFS: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(400)];
/// A search waits for the retries.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);
const ACCEPTED_TYPES: &str =
    "application/vnd.schemaregistry.v1+json, application/vnd.schemaregistry+json, application/json";

pub(super) struct RestClient {
    pub(super) config: RegistryConfig,
    /// The index of the server that has responded last.
    preferred: AtomicUsize,
}

/// The result of a request to one server.
type Attempt = Result<Bytes, (Failure, Next)>;

enum Next {
    /// All servers would give this response.
    Stop,
    OtherServer,
    /// The same server, after at least this pause.
    Retry(Duration),
}

impl RestClient {
    pub(super) fn new(config: RegistryConfig) -> Self {
        Self { config, preferred: AtomicUsize::new(0) }
    }

    /// Returns the body of a successful response.
    pub(super) async fn get(&self, path: &str) -> Result<Bytes, Failure> {
        let clock = Clock::system();
        let authorization = self.authorization().await?;
        let mut servers: Vec<_> = self.config.servers.iter().enumerate().collect();
        servers.rotate_left(self.preferred.load(Ordering::Relaxed));
        let mut backoffs = BACKOFFS.into_iter();
        let mut failure = Failure::new(FailureKind::Outage, "the schema registry has no URL");
        loop {
            let mut pause = Duration::ZERO;
            for (index, server) in std::mem::take(&mut servers) {
                let request = self.request(server, path, authorization.as_ref());
                let timeout = self.config.timeout;
                let attempt = clock.timeout(timeout, request).await.unwrap_or_else(|_| {
                    let reason = format!("no response within {} ms", timeout.as_millis());
                    Err((unavailable(server, reason), Next::OtherServer))
                });
                match attempt {
                    Err((last, Next::OtherServer)) => failure = last,
                    Err((last, Next::Retry(least))) => {
                        (failure, pause) = (last, pause.max(least));
                        servers.push((index, server));
                    }
                    attempt => {
                        self.preferred.store(index, Ordering::Relaxed);
                        return attempt.map_err(|(failure, _)| failure);
                    }
                }
            }
            let Some(backoff) = backoffs.next().filter(|_| !servers.is_empty()) else { return Err(failure) };
            clock.sleep(backoff.max(pause)).await;
        }
    }

    async fn authorization(&self) -> Result<Option<Secret>, Failure> {
        let token = Clock::system().timeout(self.config.timeout, self.config.login.authorization()).await;
        token.unwrap_or_else(|elapsed| Err(elapsed.to_string())).map_err(|reason| {
            let reason = format!("no token for the schema registry: {}", printable(&reason));
            Failure::new(FailureKind::Outage, reason)
        })
    }

    async fn request(&self, server: &ServerUrl, path: &str, authorization: Option<&Secret>) -> Attempt {
        let failed = |reason: String| (unavailable(server, reason), Next::OtherServer);
        let mut request = Request::get(format!("{}{path}", server.prefix))
            .header(header::HOST, &server.authority)
            .header(header::USER_AGENT, "quorate")
            .header(header::ACCEPT, ACCEPTED_TYPES);
        for (name, value) in &self.config.login.headers {
            request = request.header(*name, value);
        }
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization.expose());
        }
        let request = request
            .body(Bytes::new())
            .map_err(|error| (rejected(format!("invalid request: {error}")), Next::Stop))?;
        let mut connection =
            RealNetwork.connect(&server.address).await.map_err(|error| failed(error.to_string()))?;
        if let Some(tls) = self.config.tls.as_ref().filter(|_| server.has_tls) {
            // The advice in the error is for brokers.
            let failed = |reason: String| failed(reason.replace(SECURITY_PROTOCOL, "the scheme of the URL"));
            connection =
                tls.connect(connection, &server.address).await.map_err(|error| failed(error.to_string()))?;
        }
        let response = quorate_http::send(connection, request).await;
        let response = response
            .map_err(|error| (unavailable(server, with_cause(&error)), Next::Retry(Duration::ZERO)))?;
        if !response.status().is_success() {
            return Err(self.read_error(server, response).await);
        }
        response.body(BODY_BYTES_MAX).await.map_err(|error| {
            let limit = BODY_BYTES_MAX >> 20;
            let reason =
                format!("the response of the schema registry is incomplete or exceeds {limit} MiB: {error}");
            (rejected(reason), Next::OtherServer)
        })
    }

    async fn read_error(&self, server: &ServerUrl, response: Response) -> (Failure, Next) {
        let status = response.status();
        let seconds =
            response.headers().get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let retry = Next::Retry(Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX));
        let body = response.body(ERROR_BODY_BYTES_MAX).await.unwrap_or_default();
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let message = body.get("message").and_then(|message| message.as_str());
        let message = message.filter(|message| !message.starts_with("HTTP "));
        let reason = message
            .map_or_else(|| format!("HTTP {status}"), |text| format!("HTTP {status}: {}", printable(text)));
        let stop = |kind, reason: String| (Failure::new(kind, reason), Next::Stop);
        match status {
            // The codes of Confluent's API have five digits, and a web server without that API has none.
            StatusCode::NOT_FOUND if body.get("error_code").and_then(|code| code.as_u64()) > Some(40_000) => {
                stop(FailureKind::Unknown, reason)
            }
            StatusCode::NOT_FOUND => {
                stop(FailureKind::Unknown, format!("{reason}: check the path in {server}"))
            }
            StatusCode::UNAUTHORIZED => {
                self.config.login.record_rejection();
                let cause =
                    if self.config.login.is_anonymous() { "needs a login" } else { "has rejected the login" };
                stop(FailureKind::Outage, format!("the schema registry {server} {cause} (HTTP {status})"))
            }
            StatusCode::FORBIDDEN => {
                (rejected(format!("the schema registry has denied the request ({reason})")), Next::Stop)
            }
            StatusCode::INTERNAL_SERVER_ERROR => {
                (rejected(format!("the schema registry has failed ({reason})")), retry)
            }
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => {
                (unavailable(server, reason), retry)
            }
            _ if status.is_server_error() => (unavailable(server, reason), retry),
            // Another server must not get the login.
            _ if status.is_redirection() => (
                unavailable(server, format!("redirects are not followed (HTTP {status})")),
                Next::OtherServer,
            ),
            _ => (rejected(format!("the schema registry has rejected the request ({reason})")), Next::Stop),
        }
    }
}

fn unavailable(server: &ServerUrl, reason: String) -> Failure {
    Failure::new(FailureKind::Outage, format!("the schema registry {server} is unavailable: {reason}"))
}

fn rejected(reason: String) -> Failure {
    Failure::new(FailureKind::Rejected, reason)
}

/// In TLS 1.3 the rejection of a client's certificate is the cause of a failed read.
fn with_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}
