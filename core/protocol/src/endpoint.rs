//! Addresses as configs and command lines write them: `host:port`.

use std::{fmt, net::Ipv6Addr};

/// A host and a port. An empty host stands for all interfaces; an IPv6 address has no brackets here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    /// Parses `host:port`, with brackets around an IPv6 address.
    ///
    /// # Errors
    /// The reason why `text` is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.contains(',') {
            return Err(format!("'{text}' is a list, and must be one host:port"));
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(|| format!("'{text}' is not host:port"))?;
        let port = port.parse().map_err(|_| format!("'{port}' in '{text}' is not a port (0 to 65535)"))?;
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        if bracketed.is_none() && host.contains(':') {
            return Err(format!("an IPv6 address needs brackets: '[{host}]:{port}'"));
        }
        let host = bracketed.unwrap_or(host).to_owned();
        if host.contains(['/', ' ', '@']) {
            return Err(format!("'{host}' in '{text}' is not a host"));
        }
        Ok(Self { host, port })
    }

    /// Like [`Endpoint::parse`], for Kafka's keys, in which the brackets are optional.
    pub fn parse_kafka(text: &str) -> Result<Self, String> {
        match text.rsplit_once(':') {
            Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => {
                Self::parse(&format!("[{host}]:{port}"))
            }
            _ => Self::parse(text),
        }
    }

    /// Returns true if it binds all interfaces.
    pub fn is_wildcard(&self) -> bool {
        matches!(self.host.as_str(), "" | "0.0.0.0" | "::")
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}
