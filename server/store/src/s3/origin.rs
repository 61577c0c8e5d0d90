//! The scheme, host and port of a server.

use std::{fmt, net::IpAddr};

use hyper::Uri;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) has_tls: bool,
    /// In lower case. An IPv6 address has its brackets.
    host: String,
    port: u16,
}

impl Origin {
    /// Parses a URL that has no path.
    pub(crate) fn parse(url: &str) -> Option<Self> {
        let uri: Uri = url.parse().ok()?;
        Self::of(&uri).filter(|_| uri.path() == "/" && uri.query().is_none())
    }

    /// `None` for a URL with a user name, with an invalid port, or of another protocol.
    pub(crate) fn of(uri: &Uri) -> Option<Self> {
        let has_tls = match uri.scheme_str()? {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        let host = uri.host().filter(|host| !host.is_empty())?;
        let port = match uri.authority()?.as_str().strip_prefix(host)? {
            "" => default_port(has_tls),
            rest => rest.strip_prefix(':')?.parse().ok()?,
        };
        Some(Self { has_tls, host: host.to_ascii_lowercase(), port })
    }

    /// Returns the server whose host has a further label; `None` for an IP address.
    pub(crate) fn below(&self, label: &str) -> Option<Self> {
        let is_name = self.host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
        is_name.then(|| Self { host: format!("{}.{}", label.to_ascii_lowercase(), self.host), ..*self })
    }

    /// `host:port`.
    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

fn default_port(has_tls: bool) -> u16 {
    if has_tls { 443 } else { 80 }
}

/// A signature covers the host without its default port.
impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        let authority =
            if self.port == default_port(self.has_tls) { self.host.clone() } else { self.address() };
        write!(formatter, "{scheme}://{authority}")
    }
}
