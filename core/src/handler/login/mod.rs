//! Gives a connection its principal, and keeps its SASL session valid.
//!
//! ```text
//!  ApiVersions ─► SaslHandshake ─► SaslAuthenticate … ─► other requests ─► expired or revoked: closed
//!                       ▲                                      │
//!                       └────── re-authentication (KIP-368) ───┘
//! ```
//! Clients do not retry after SASL_AUTHENTICATION_FAILED. So a node that lacks current metadata or signing keys waits for
//! them, and then closes the connection without that error.

mod attempt;
mod channel;
mod credentials;
#[cfg(test)]
mod credentials_test;
#[cfg(test)]
mod login_test;
mod responses;
mod session;
#[cfg(test)]
mod session_test;
#[cfg(test)]
mod testing;

use std::sync::Arc;

use futures_util::future::BoxFuture;

pub(super) use self::session::ActiveSession;
use quorate_protocol::{apis::ListenerPurposes, frame::FrameError};

use self::{attempt::Attempt, channel::Channel};
use super::{handlers::Handlers, request::ConnectionContext};
use crate::{
    broker::{config::ListenerConfig, security::Security},
    runtime::Connection,
    security::{
        Principal,
        audit::Event,
        sasl::{Mechanism, kerberos::GSSAPI},
    },
};

/// Sets the principal of a new connection, and reads no byte beyond the login. After false, the connection must be closed.
///
/// Without SASL, the principal is the one that the caller has set from a certificate, or else ANONYMOUS.
pub fn login<'a>(
    handlers: &'a Arc<Handlers>,
    connection: &'a mut Connection,
    context: &'a Arc<ConnectionContext>,
    listener: &ListenerConfig,
) -> BoxFuture<'a, bool> {
    if !listener.protocol.has_sasl() {
        context.set_principal(Principal::anonymous());
        return Box::pin(async { true });
    }
    Box::pin(async move {
        let Some(mut attempt) = Attempt::new(handlers, context, Channel::New(connection)) else {
            return false;
        };
        let Some(session) = attempt.run(None).await else { return false };
        let principal = context.first_session.get_or_init(|| session).principal();
        context.set_principal(principal.clone());
        context.principal() == Some(principal)
    })
}

impl ConnectionContext {
    /// True if the peer has logged in with a credential of the metadata: as a SCRAM user, or with a delegation token.
    pub(super) fn has_scram_login(&self) -> bool {
        self.first_session.get().is_some_and(|session| matches!(session.mechanism, Mechanism::Scram(_)))
    }

    pub(super) fn has_kerberos_login(&self) -> bool {
        self.first_session.get().is_some_and(|session| session.mechanism_name() == GSSAPI)
    }

    /// True if the listener is for nodes, and the configs show that `principal` is one.
    pub(super) fn is_known_node(&self, security: &Security, principal: &Principal) -> bool {
        // During a rolling change to Kerberos, this node still logs in with another mechanism.
        let is_user_of_keytab = self.has_kerberos_login()
            && !security.names_all_nodes()
            && security.kerberos(&self.listener).and_then(|own| own.acceptor.own_principal())
                == Some(principal);
        self.purposes.intersects(ListenerPurposes::NODES)
            && (is_user_of_keytab || security.is_known_node(&self.listener, principal))
    }
}

/// Records a failed login if the error shows a TLS client on a listener without TLS and SASL.
pub(super) fn audit_tls_client(handlers: &Handlers, context: &ConnectionContext, error: &FrameError) {
    if error.is_tls() {
        let reason = "a TLS client on a listener without TLS: the client needs security.protocol=PLAINTEXT";
        let event = Event::FailedLogin { listener: &context.listener, mechanism: "SSL", user: None, reason };
        handlers.broker.security.audit(context.peer.ip(), event);
    }
}
