//! An HTTP proxy. It forwards plain requests, and opens a tunnel for those with TLS.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use hyper::{Uri, header::HeaderValue};

use super::origin::Origin;
use crate::config::{S3Config, Source};

#[derive(Clone, Debug)]
pub(super) struct Proxy {
    pub(super) uri: Uri,
    /// The value of `Proxy-Authorization`.
    pub(super) authorization: Option<HeaderValue>,
    /// The agents of a container and of an instance have local addresses, and are not among these.
    servers: Vec<Origin>,
}

impl Proxy {
    pub(super) fn of(config: &S3Config) -> Result<Option<Self>, String> {
        let Some(proxy) = &config.proxy else { return Ok(None) };
        let mut servers = vec![config.origin.clone()];
        if let Source::WebIdentity { sts, .. } = &config.source {
            servers.push(sts.clone());
        }
        let header =
            proxy.login.as_ref().map(|login| format!("Basic {}", BASE64_STANDARD.encode(login.expose())));
        let mut authorization = header.map(HeaderValue::try_from).transpose().map_err(super::text)?;
        authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        Ok(Some(Self { uri: proxy.origin.to_string().parse().map_err(super::text)?, authorization, servers }))
    }

    pub(super) fn serves(&self, origin: &Origin) -> bool {
        self.servers.contains(origin)
    }
}
