//! The stages of a connection on a listener of Kafka's protocol: TLS handshake, login, routing, requests.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_consensus::runtime::{Connection, TaskScope};
use quorate_core::{
    broker::config::ListenerConfig,
    handler::{self, ConnectionContext, Handlers},
    security::{Principal, audit::Event},
};
use tokio::sync::Semaphore;

use crate::{
    metrics::ConnectionCounter,
    network::{
        blocked_time::BlockedTime, connection_limits::Peer, connection_rates::ConnectionRates,
        listener::Serve, peer_ids::PeerIds, peers, pending_logins::PendingLogins, tls::Handshakes,
    },
};

pub(super) struct KafkaListener {
    pub(super) config: ListenerConfig,
    pub(super) handlers: Arc<Handlers>,
    pub(super) tasks: TaskScope,
    pub(super) counter: Arc<ConnectionCounter>,
    pub(super) rates: ConnectionRates,
    pub(super) permits: Option<Arc<Semaphore>>,
    /// `None` for PLAINTEXT.
    pub(super) pending_logins: Option<Arc<PendingLogins>>,
    pub(super) handshakes: Option<Handshakes>,
    /// On the controller listener: receives the connections of the consensus backend's peers.
    pub(super) backend: Option<(peers::Routes, Arc<PeerIds>)>,
}

impl Serve for Arc<KafkaListener> {
    fn serve(&self, connection: Connection, peer: Arc<Peer>) -> BoxFuture<'static, ()> {
        let listener = self.clone();
        Box::pin(async move {
            let KafkaListener { config, handlers, tasks, counter, .. } = &*listener;
            // Closing a file may wait for a hanging disk, which the threads of a controller listener must not.
            let _descriptor = listener.backend.is_none().then(|| handlers.broker().reserve_descriptor());
            let context = peer.context.get_or_init(|| Arc::new(ConnectionContext::new(config, peer.address)));
            let connection = tokio::select! { biased;
                () = tasks.stopping() => None,
                connection = listener.establish(connection, &peer, context) => connection,
            };
            if let Some(connection) = connection {
                let _open = counter.clone().open(context.clone());
                handler::serve_with_context(
                    handlers.clone(),
                    tasks.clone(),
                    connection,
                    context.clone(),
                    config,
                )
                .await;
            }
        })
    }

    fn permits(&self) -> Option<&Arc<Semaphore>> {
        self.permits.as_ref()
    }

    fn rates(&self) -> Option<&ConnectionRates> {
        Some(&self.rates)
    }

    fn blocked_time(&self) -> Option<&BlockedTime> {
        Some(&self.counter.blocked)
    }

    fn pending_logins(&self) -> Option<&Arc<PendingLogins>> {
        self.pending_logins.as_ref()
    }
}

impl KafkaListener {
    /// Returns the connection if its peer has logged in and uses Kafka's protocol.
    async fn establish(
        &self,
        mut connection: Connection,
        peer: &Peer,
        context: &Arc<ConnectionContext>,
    ) -> Option<Connection> {
        if let Some(handshakes) = &self.handshakes {
            let principal;
            (connection, principal) = handshakes.accept(connection, peer).await?;
            if let Some(principal) = principal {
                context.set_principal(principal);
            }
        } else if self.config.protocol.has_sasl() {
            peer.first_byte(&mut connection).await?;
        }
        if !handler::login(&self.handlers, &mut connection, context, &self.config).await {
            return None;
        }
        peer.complete_login();
        let Some((routes, ids)) = &self.backend else { return Some(connection) };
        let principal = context.principal()?;
        let admit = || self.admit_to_backend(context, principal, ids);
        peers::route_connection(connection, peer.address, routes, &self.tasks, admit).await
    }

    fn admit_to_backend(&self, context: &ConnectionContext, principal: &Principal, ids: &PeerIds) -> bool {
        let (security, peer) = (&self.handlers.broker().security, context.peer);
        let reason = if !security.may_join_quorum(principal) {
            "the consensus transport requires a principal of super.users"
        } else if !ids.insert(peer, principal) {
            "the consensus transport requires a principal that matches quorate.node.principal"
        } else if !handler::may_read_log(&self.handlers, context) {
            "the consensus transport has the password hashes, and admits a SCRAM user only from super.users"
        } else {
            return true;
        };
        // A denial would suggest an ACL, which cannot permit this.
        let (listener, user) = (self.config.name.as_str(), Some(principal.name()));
        security.audit(peer.ip(), Event::FailedLogin { listener, mechanism: "CONSENSUS", user, reason });
        false
    }
}
