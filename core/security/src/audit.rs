//! The events of the audit log. They contain text of peers and no secret.

use std::net::IpAddr;

use quorate_protocol::apis::ApiKey;

use crate::Principal;

/// Receives the events of a node. It is called on network threads, and must not block.
pub trait Audit: Send + Sync {
    fn record(&self, peer: IpAddr, event: Event<'_>);
}

#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The first login of a connection. `mechanism` is SASL's, or `SSL` for a client certificate.
    Login { listener: &'a str, mechanism: &'static str, principal: &'a Principal },
    /// The renewal of a SASL session (KIP-368).
    Reauthentication { listener: &'a str, mechanism: &'static str, principal: &'a Principal },
    /// A failed TLS handshake or login. `user` is the claimed name. The peer does not receive `reason`.
    FailedLogin { listener: &'a str, mechanism: &'static str, user: Option<&'a str>, reason: &'a str },
    /// A denied operation that the request names. Omissions from a list are not events.
    Denial(Access<'a>),
    /// A permitted request to create, alter or delete a resource. The request may still fail.
    Grant(Access<'a>),
    /// A committed change of an ACL, a user, a delegation token or a quota.
    Change { principal: &'a Principal, api: ApiKey, description: &'a str },
}

/// An operation on a resource, in the words of `kafka-acls`.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    pub principal: &'a Principal,
    pub api: ApiKey,
    pub operation: &'static str,
    pub resource_type: &'static str,
    pub resource: &'a str,
    /// The deciding rule; `None` if no ACL applies.
    pub rule: Option<&'a str>,
    /// The index of the metadata image whose ACLs have decided.
    pub image_index: u64,
}
