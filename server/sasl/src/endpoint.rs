//! A URL of an identity provider. It may contain a secret, so errors do not repeat it. Redirects are not followed.

use std::{
    error::Error,
    fmt,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Method, Request, StatusCode, Uri, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use quorate_consensus::runtime::{Clock, Network as _, RealNetwork, TaskScope};
use quorate_security::{
    InvalidProperty, Properties, Secret,
    jaas::Module,
    sasl::{config, login_module},
};
use quorate_tls::Connector;

/// A key set with certificate chains has some tens of kilobytes.
const CONTENT_BYTES_MAX: usize = 1 << 20;
const TIMEOUT_MS_DEFAULT: u64 = 5000;

type Fetched = Result<Bytes, Box<dyn Error + Send + Sync>>;

pub(crate) enum Endpoint {
    File(PathBuf),
    Http(Box<HttpEndpoint>),
}

pub(crate) struct HttpEndpoint {
    uri: Uri,
    /// `host:port`.
    address: String,
    tls: Option<Connector>,
    connect_timeout: Duration,
    read_timeout: Duration,
}

/// The content of a POST request.
#[derive(Debug)]
pub(crate) struct Form {
    pub(crate) authorization: Secret,
    pub(crate) body: String,
}

impl Endpoint {
    /// Reads the URL at `key`. As in Kafka, the `ssl.*` configs for it are options of the login module.
    pub(crate) fn read(properties: &Properties, key: &str, module: &Module) -> Result<Self, InvalidProperty> {
        let invalid = || {
            properties.invalid(key, "expected a URL with https://, http:// or file:, and without a user name")
        };
        let url = properties.get(key).ok_or_else(invalid)?;
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).into()));
        }
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let authority =
            uri.authority().filter(|authority| !authority.as_str().contains('@')).ok_or_else(invalid)?;
        let (tls, default_port) = match uri.scheme_str() {
            Some("http") => (None, 80),
            Some("https") => (Some(connector(properties, module)?), 443),
            _ => return Err(invalid()),
        };
        let has_port = authority.as_str() != authority.host();
        let port = if has_port { authority.port_u16().ok_or_else(invalid)? } else { default_port };
        Ok(Self::Http(Box::new(HttpEndpoint {
            address: format!("{}:{port}", authority.host()),
            uri,
            tls,
            connect_timeout: config::milliseconds(
                properties,
                "sasl.login.connect.timeout.ms",
                TIMEOUT_MS_DEFAULT,
            )?,
            read_timeout: config::milliseconds(properties, "sasl.login.read.timeout.ms", TIMEOUT_MS_DEFAULT)?,
        })))
    }

    /// Returns the content, or the response to `form`.
    pub(crate) async fn fetch(&self, form: Option<&Form>) -> Result<Bytes, String> {
        let fetched = match self {
            Self::Http(endpoint) => endpoint.fetch(form).await,
            Self::File(path) => {
                let path = path.clone();
                TaskScope::threaded()
                    .run_blocking(move || read_file(&path))
                    .await
                    .ok_or("the process stops")?
            }
        };
        fetched.map_err(|error| format!("{self:?}: {error}"))
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.fmt(formatter),
            Self::Http(endpoint) => formatter.write_str(&endpoint.address),
        }
    }
}

impl HttpEndpoint {
    async fn fetch(&self, form: Option<&Form>) -> Fetched {
        let clock = Clock::system();
        let connecting = clock.timeout(self.connect_timeout, RealNetwork.connect(&self.address));
        let mut connection =
            connecting.await.map_err(|_| "no connection within sasl.login.connect.timeout.ms")??;
        let exchange = async {
            if let Some(tls) = &self.tls {
                connection = tls.connect(connection, &self.address).await?;
            }
            let (mut sender, driver) = http1::handshake(TokioIo::new(connection)).await?;
            let content = async {
                let response = sender.send_request(self.request(form)?).await?;
                if response.status() != StatusCode::OK {
                    return Err(format!("HTTP status {}", response.status()).into());
                }
                Ok(Limited::new(response.into_body(), CONTENT_BYTES_MAX).collect().await?.to_bytes())
            };
            let mut content = std::pin::pin!(content);
            tokio::select! { biased;
                content = &mut content => content,
                // An error of the connection also fails a response that is incomplete.
                _ = driver => content.await,
            }
        };
        clock
            .timeout(self.read_timeout, exchange)
            .await
            .map_err(|_| "no response within sasl.login.read.timeout.ms")?
    }

    fn request(&self, form: Option<&Form>) -> hyper::http::Result<Request<Full<Bytes>>> {
        let request = Request::builder()
            .uri(self.uri.path_and_query().map_or("/", |path| path.as_str()))
            .header(header::HOST, self.uri.authority().map_or("", |authority| authority.as_str()))
            .header(header::USER_AGENT, "quorate")
            .header(header::ACCEPT, "application/json, */*");
        let Some(form) = form else { return request.body(Full::default()) };
        request
            .method(Method::POST)
            .header(header::AUTHORIZATION, form.authorization.expose())
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.body.clone().into())
    }
}

fn connector(properties: &Properties, module: &Module) -> Result<Connector, InvalidProperty> {
    // librdkafka's key for the authority of the identity provider.
    let authority = properties.get("https.ca.location").map(|path| ("ssl.ca.location", path));
    let options = module.options_after("").chain(authority).collect();
    Connector::read(&options).map_err(|error| properties.invalid(login_module::KEY, error))
}

fn read_file(path: &Path) -> Fetched {
    let mut content = Vec::new();
    File::open(path)?.take(CONTENT_BYTES_MAX as u64 + 1).read_to_end(&mut content)?;
    if content.len() > CONTENT_BYTES_MAX {
        return Err("length limit exceeded".into());
    }
    Ok(content.into())
}
