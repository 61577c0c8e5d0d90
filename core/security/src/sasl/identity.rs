//! The two results of an authentication.

use std::sync::Arc;

use quorate_metadata::security::{ScramCredential, ScramMechanism};

use crate::Principal;

/// Limits a claimed name in the audit log.
const USER_CHARS_MAX: usize = 255;

/// An authenticated peer.
#[derive(Clone, Debug)]
pub struct Identity {
    pub principal: Principal,
    /// The expiry of its credential, in milliseconds since 1970.
    pub(super) expiry_ms: Option<i64>,
    /// `None` if the credential is not in the metadata.
    pub(super) stored: Option<StoredCredential>,
}

/// A credential that a change of the metadata can revoke.
#[derive(Clone, Debug)]
pub(super) enum StoredCredential {
    User(ScramMechanism, Arc<ScramCredential>),
    Token { id: String },
}

/// A failed authentication, for the audit log. The peer does not receive it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The claimed name.
    pub user: Option<String>,
    pub reason: String,
}

impl Identity {
    pub(super) fn user(name: &str) -> Self {
        Self { principal: Principal::user(name), expiry_ms: None, stored: None }
    }
}

impl Failure {
    #[must_use]
    pub fn new(reason: impl Into<String>) -> Self {
        Self { user: None, reason: reason.into() }
    }

    #[must_use]
    pub fn of_user(user: &str, reason: impl Into<String>) -> Self {
        Self { user: Some(user.chars().take(USER_CHARS_MAX).collect()), reason: reason.into() }
    }
}

/// Refuses a client that requests to act as another user.
pub(super) fn check_authorization_id(requested: &str, user: &str) -> Result<(), Failure> {
    if requested.is_empty() || requested == user {
        return Ok(());
    }
    Err(Failure::of_user(user, "the authorization id differs from the user name"))
}
