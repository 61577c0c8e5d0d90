//! The result of an authorization.

use std::fmt;

use quorate_metadata::{configs::keys, security::Acl};

/// The rule that allows or denies an operation, in the order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    /// The principal is in `super.users`.
    SuperUser,
    Deny(&'a Acl),
    Allow(&'a Acl),
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is set.
    AllowEveryone,
    /// No ACL allows the operation.
    NoAcl,
}

impl Decision<'_> {
    #[must_use]
    pub fn is_allowed(self) -> bool {
        matches!(self, Self::SuperUser | Self::Allow(_) | Self::AllowEveryone)
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => formatter.write_str(keys::SUPER_USERS.name),
            Self::Deny(acl) | Self::Allow(acl) => acl.fmt(formatter),
            Self::AllowEveryone => formatter.write_str(keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name),
            Self::NoAcl => formatter.write_str("no ACL"),
        }
    }
}
