//! The identity of a connection's peer.

use std::{fmt, sync::Arc};

const USER_PREFIX: &str = "User:";
const ANONYMOUS: &str = "ANONYMOUS";

/// A user as ACLs name it: `User:NAME`. The name is the peer's text, which a log line must escape.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    text: Arc<str>,
    /// The peer has logged in with a delegation token of this user.
    pub by_token: bool,
}

impl Principal {
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { text: format!("{USER_PREFIX}{name}").into(), by_token: false }
    }

    /// The principal of a connection without SASL and without a client certificate.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        self.name() == ANONYMOUS
    }

    /// The name without its type.
    #[must_use]
    pub fn name(&self) -> &str {
        self.text.get(USER_PREFIX.len()..).unwrap_or_default()
    }

    /// The name with its type.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}
