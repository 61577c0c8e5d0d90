//! The URL of one server of a registry.

use std::fmt;

use quorate_http::Uri;
use quorate_security::Secret;

use crate::escape::percent_decoded;

/// It is displayed without its login.
#[derive(Clone, Debug)]
pub(super) struct ServerUrl {
    pub(super) has_tls: bool,
    /// The host, and the port if the URL has one.
    pub(super) authority: String,
    /// `host:port`.
    pub(super) address: String,
    /// The path before those of the API, without a slash at its end.
    pub(super) prefix: String,
    /// `USER:PASSWORD`.
    pub(super) user_info: Option<Secret>,
}

impl ServerUrl {
    /// Returns `None` unless it is a URL of HTTP or HTTPS without a query.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let has_tls = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            _ => return None,
        };
        // The secrets of Confluent Cloud contain slashes, which users rarely escape.
        let (user_info, rest) = rest.rsplit_once('@').map_or((None, rest), |(user, rest)| (Some(user), rest));
        let uri: Uri = format!("http://{rest}").parse().ok().filter(|_| !rest.contains(['?', '#']))?;
        let authority = uri.authority().filter(|authority| !authority.host().is_empty())?;
        let default_port = if has_tls { 443 } else { 80 };
        let port =
            if authority.as_str() == authority.host() { default_port } else { authority.port_u16()? };
        Some(Self {
            has_tls,
            authority: authority.to_string(),
            address: format!("{}:{port}", authority.host()),
            prefix: uri.path().trim_end_matches('/').to_owned(),
            user_info: user_info.map(|user_info| Secret::new(percent_decoded(user_info))),
        })
    }
}

impl fmt::Display for ServerUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(formatter, "{scheme}://{}{}", self.authority, self.prefix)
    }
}
