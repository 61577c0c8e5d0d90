//! A URL of an identity provider. It may contain a secret, so errors do not repeat it.

use std::{
    error::Error,
    fmt,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::runtime::{Clock, Network as _, RealNetwork, TaskScope};
use quorate_http::{Method, Request, StatusCode, header, http};
use quorate_metadata::configs::{Key, keys};
use quorate_security::{
    InvalidProperty, Properties, Secret, client_keys,
    jaas::Module,
    sasl::{config, login_module},
};
use quorate_tls::Connector;

use crate::url::{self, Url};

/// A key set with certificate chains has some tens of kilobytes.
const CONTENT_BYTES_MAX: usize = 1 << 20;
/// As in Kafka's requests for keys. The two timeouts declare no default, because DescribeConfigs returns none for them.
const TIMEOUT_MS_DEFAULT: u64 = 20_000;
/// As in Java.
const REDIRECTS_MAX: usize = 20;

type Fetched<T = Bytes> = Result<T, Box<dyn Error + Send + Sync>>;

pub(crate) enum Endpoint {
    File(PathBuf),
    Http(Box<HttpEndpoint>),
}

pub(crate) struct HttpEndpoint {
    url: Url,
    tls: Option<Connector>,
    connect_timeout: Duration,
    read_timeout: Duration,
}

enum Response {
    Content(Bytes),
    Redirect { location: Url, keeps_method: bool },
}

/// The content of a POST request.
#[derive(Debug)]
pub(crate) struct Form {
    /// The client id in `authorization`.
    pub(crate) client: String,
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
        if let Some(path) = url::file_path(url) {
            return Ok(Self::File(path.into()));
        }
        let url = Url::parse(url).ok_or_else(invalid)?;
        let tls = url.has_tls.then(|| connector(properties, module)).transpose()?;
        let timeout = |key: &Key| config::milliseconds(properties, key.name, TIMEOUT_MS_DEFAULT);
        Ok(Self::Http(Box::new(HttpEndpoint {
            url,
            tls,
            connect_timeout: timeout(keys::SASL_LOGIN_CONNECT_TIMEOUT_MS)?,
            read_timeout: timeout(keys::SASL_LOGIN_READ_TIMEOUT_MS)?,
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
            Self::Http(endpoint) => formatter.write_str(&endpoint.url.address),
        }
    }
}

impl HttpEndpoint {
    /// Follows redirects as Java does: within the scheme, and with the client's secret only to the configured server.
    async fn fetch(&self, mut form: Option<&Form>) -> Fetched {
        let mut url = self.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            match self.exchange(&url, form).await? {
                Response::Content(content) => return Ok(content),
                Response::Redirect { location, .. } if location.has_tls != url.has_tls => {
                    return Err("a redirect between http and https: configure the final URL".into());
                }
                Response::Redirect { location, keeps_method } => {
                    (url, form) = (location, form.filter(|_| keeps_method));
                }
            }
        }
        Err("too many redirects".into())
    }

    async fn exchange(&self, url: &Url, form: Option<&Form>) -> Fetched<Response> {
        let clock = Clock::system();
        let connecting = clock.timeout(self.connect_timeout, RealNetwork.connect(&url.address));
        let mut connection =
            connecting.await.map_err(|_| "no connection within sasl.login.connect.timeout.ms")??;
        let exchange = async {
            if let Some(tls) = &self.tls {
                connection = tls.connect(connection, &url.address).await?;
            }
            read_response(url, quorate_http::send(connection, self.request(url, form)?).await?).await
        };
        clock
            .timeout(self.read_timeout, exchange)
            .await
            .map_err(|_| "no response within sasl.login.read.timeout.ms")?
    }

    fn request(&self, url: &Url, form: Option<&Form>) -> http::Result<Request<Bytes>> {
        let mut request = Request::builder()
            .uri(url.target())
            .header(header::HOST, url.authority())
            .header(header::USER_AGENT, "quorate")
            .header(header::CACHE_CONTROL, "no-cache");
        let Some(form) = form else {
            return request.header(header::ACCEPT, "application/json, */*").body(Bytes::new());
        };
        if url.address.eq_ignore_ascii_case(&self.url.address) {
            request = request.header(header::AUTHORIZATION, form.authorization.expose());
        }
        request
            .method(Method::POST)
            // Some providers respond with a form if the request accepts anything else.
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.body.clone().into())
    }
}

async fn read_response(url: &Url, response: quorate_http::Response) -> Fetched<Response> {
    let status = response.status();
    if matches!(status, StatusCode::OK | StatusCode::CREATED) {
        return Ok(Response::Content(response.body(CONTENT_BYTES_MAX).await?));
    }
    let location = response.headers().get(header::LOCATION).filter(|_| status.is_redirection());
    let location = location.and_then(|location| url.join(location.to_str().ok()?));
    Ok(Response::Redirect {
        location: location.ok_or_else(|| format!("HTTP status {status}"))?,
        keeps_method: matches!(status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT),
    })
}

fn connector(properties: &Properties, module: &Module) -> Result<Connector, InvalidProperty> {
    let authority =
        properties.get(client_keys::HTTPS_CA_LOCATION).map(|path| (client_keys::SSL_CA_LOCATION, path));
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
