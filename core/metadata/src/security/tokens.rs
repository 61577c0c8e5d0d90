//! Delegation tokens (KIP-48, KIP-373).

use std::fmt;

use prost::Message;

/// A token without its HMAC, which nodes derive from the id and `delegation.token.secret.key`. Principals are `User:NAME`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DelegationToken {
    #[prost(string, tag = "1")]
    pub id: String,
    /// The principal of a login with the token.
    #[prost(string, tag = "2")]
    pub owner: String,
    /// The principal that has created the token.
    #[prost(string, tag = "3")]
    pub requester: String,
    #[prost(string, repeated, tag = "4")]
    pub renewers: Vec<String>,
    #[prost(int64, tag = "5")]
    pub issue_ms: i64,
    #[prost(int64, tag = "6")]
    pub expiry_ms: i64,
    /// The limit of `expiry_ms`.
    #[prost(int64, tag = "7")]
    pub max_ms: i64,
}

/// Escapes the owner, for logs and terminals.
impl fmt::Display for DelegationToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "delegation token {} of {:?}", self.id, self.owner)
    }
}

impl DelegationToken {
    /// Returns the principals that may describe the token without an ACL.
    pub fn principals(&self) -> impl Iterator<Item = &str> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers).map(String::as_str)
    }

    #[must_use]
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expiry_ms.min(self.max_ms) < now_ms
    }
}
