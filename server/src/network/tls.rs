//! The TLS handshakes of a listener. They run on threads of their own, so that they delay neither established connections
//! nor the handshakes of another listener.

use std::{io, sync::Arc};

use quorate_consensus::runtime::{Clock, Connection};
use quorate_core::{
    broker::{Broker, config::ListenerPurpose},
    metadata::configs::keys,
    security::{Principal, Properties, audit::Event},
};
use quorate_tls::{Acceptor, HandshakeError};
use tokio::sync::oneshot;

use super::{connection_limits::Peer, listener::NetworkThreads, pending_logins::HANDSHAKE_TIMEOUT};

/// The first byte of a TLS handshake. It would begin a Kafka request of more than 350 MiB.
const HANDSHAKE_RECORD: u8 = 0x16;
/// The mechanism of a client certificate in the audit log.
const MECHANISM: &str = "SSL";

/// `quorate.tls.mode`. Nodes in adjacent modes can connect to each other, and so can `Allow` and a node without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TlsMode {
    /// Accepts both, and connects without TLS.
    Allow,
    /// Accepts both, and connects with TLS.
    Prefer,
    Require,
}

impl TlsMode {
    pub(crate) fn of(listener: &Properties) -> Self {
        match listener.get(keys::QUORATE_TLS_MODE.name) {
            Some("allow") => Self::Allow,
            Some("prefer") => Self::Prefer,
            _ => Self::Require,
        }
    }
}

/// The TLS of one listener.
#[derive(Clone, Debug)]
pub(crate) struct ListenerTls {
    pub(crate) acceptor: Acceptor,
    pub(crate) mode: TlsMode,
}

pub(crate) struct Handshakes {
    listener: String,
    tls: ListenerTls,
    threads: NetworkThreads,
    broker: Arc<Broker>,
}

impl Handshakes {
    /// Starts `threads` threads, which end when the value is dropped.
    pub(crate) fn start(
        listener: &str,
        tls: ListenerTls,
        threads: usize,
        broker: &Arc<Broker>,
    ) -> io::Result<Self> {
        let threads = NetworkThreads::start("handshake", threads)?;
        Ok(Self { listener: listener.to_owned(), tls, threads, broker: broker.clone() })
    }

    /// Returns the connection after its handshake, and the principal of its certificate. A failure is audited, unless the
    /// peer has sent nothing: probes do that.
    pub(crate) async fn accept(
        &self,
        mut connection: Connection,
        peer: &Peer,
    ) -> Option<(Connection, Option<Principal>)> {
        if peer.first_byte(&mut connection).await? != HANDSHAKE_RECORD && self.tls.mode != TlsMode::Require {
            return Some((connection, None));
        }
        let (listener, security, ip) = (self.listener.as_str(), &self.broker.security, peer.address.ip());
        let reason = match Clock::system().timeout(HANDSHAKE_TIMEOUT, self.handshake(connection)).await {
            Ok(Ok((connection, principal))) => {
                if let Some(principal) = &principal {
                    security.audit(ip, Event::Login { listener, mechanism: MECHANISM, principal });
                }
                return Some((connection, principal));
            }
            Ok(Err(error)) => self.explain(&error),
            Err(_) => format!("the TLS handshake was not complete after {} s", HANDSHAKE_TIMEOUT.as_secs()),
        };
        security
            .audit(ip, Event::FailedLogin { listener, mechanism: MECHANISM, user: None, reason: &reason });
        None
    }

    /// A plaintext peer of a listener for nodes may be a node that has missed a step of the change to TLS.
    fn explain(&self, error: &io::Error) -> String {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<HandshakeError>());
        let listener = self.broker.config.listener(&self.listener);
        let is_for_nodes = listener.is_some_and(|listener| listener.purpose != ListenerPurpose::Client);
        if is_for_nodes && matches!(cause, Some(HandshakeError::NotTls)) {
            format!(
                "{error}. If it is a node, set quorate.tls.mode=prefer on this node until all nodes connect with TLS; \
                 see docs/securing-a-cluster.md"
            )
        } else {
            error.to_string()
        }
    }

    /// Dropping the future closes the socket.
    async fn handshake(&self, connection: Connection) -> io::Result<(Connection, Option<Principal>)> {
        let Connection::Tcp(stream) = connection else { return Err(io::ErrorKind::Unsupported.into()) };
        let (socket, acceptor) = (stream.into_std()?, self.tls.acceptor.clone());
        let (mut sender, result) = oneshot::channel();
        self.threads.next().spawn(async move {
            tokio::select! { biased;
                () = sender.closed() => {}
                accepted = acceptor.accept(socket) => drop(sender.send(accepted)),
            }
        });
        let mut accepted = result.await.unwrap_or(Err(HandshakeError::Closed))?;
        let principal = accepted.principal.take();
        Ok((accepted.into_connection()?, principal))
    }
}
