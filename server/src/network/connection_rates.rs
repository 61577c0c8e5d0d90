//! Limits the rate of new connections (KIP-612), before they cost a TLS handshake or a login.
//!
//! Above `max.connection.creation.rate`, accepting pauses. Above the `connection_creation_rate` of its address, a connection
//! is held for the throttle time and then closed, so that other addresses are not delayed.

use std::{
    net::{IpAddr, TcpStream},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_consensus::runtime::TaskScope;
use quorate_core::{
    broker::Broker,
    metadata::configs::{Values, keys},
    security::quota::{Client, QuotaKey, Rate},
};
use tokio::sync::Semaphore;
use tracing::warn;

const LOGGER: &str = "quorate::connection_limits";
const QUOTA: QuotaKey = QuotaKey::ConnectionCreationRate;

/// Limits the open files of held connections, which do not count towards `max.connections`. Further ones are closed at once.
const HELD_MAX: usize = 32;

/// The state that all listeners for clients share.
pub(crate) struct ClientRates {
    total: Mutex<Rate>,
    held: Arc<Semaphore>,
}

/// The rates that apply to one listener.
pub(crate) struct ConnectionRates {
    broker: Arc<Broker>,
    /// `None` on a listener for nodes.
    clients: Option<Arc<ClientRates>>,
    /// `listener.name.NAME.max.connection.creation.rate`.
    own: Option<(Mutex<Rate>, i32)>,
}

impl ClientRates {
    pub(crate) fn new(broker: &Broker) -> Arc<Self> {
        Arc::new(Self {
            total: Rate::new(broker.quotas.window()).into(),
            held: Semaphore::new(HELD_MAX).into(),
        })
    }
}

impl ConnectionRates {
    pub(crate) fn new(
        broker: &Arc<Broker>,
        clients: Option<Arc<ClientRates>>,
        own_limit: Option<i32>,
    ) -> Self {
        let own = own_limit.map(|limit| (Rate::new(broker.quotas.window()).into(), limit));
        Self { broker: broker.clone(), clients, own }
    }

    /// Returns an accepted connection once it may be served; `None` if its address has exceeded its quota, or `tasks` stop.
    pub(crate) async fn admit(
        &self,
        stream: TcpStream,
        peer: IpAddr,
        tasks: &TaskScope,
    ) -> Option<TcpStream> {
        if let Some(clients) = &self.clients
            && let Some(quota) = self.broker.quota(QUOTA, &Client::of_address(peer))
            && let Err(throttle) = quota.try_record(1.0, self.broker.runtime.clock.now())
        {
            warn!(
                target: LOGGER,
                peer = %peer.to_canonical(),
                "connection closed: this address has exceeded its connection_creation_rate; see 'quorate quota list'"
            );
            if let Ok(permit) = clients.held.clone().try_acquire_owned() {
                let held = self.hold(stream, throttle, tasks);
                tasks.spawn(async move { drop((held.await, permit)) });
            }
            return None;
        }
        match self.record() {
            Duration::ZERO => Some(stream),
            pause => {
                warn!(target: LOGGER, "new connections wait: they exceed max.connection.creation.rate");
                self.hold(stream, pause, tasks).await
            }
        }
    }

    /// Counts a connection for the listener and the broker. Returns the pause.
    fn record(&self) -> Duration {
        let (broker, now) = (&self.broker, self.broker.runtime.clock.now());
        let image = broker.image();
        let values = Values::of_broker(&image, broker.node(), &broker.config.file);
        let total = self
            .clients
            .as_ref()
            .map(|clients| (&clients.total, values.get(keys::MAX_CONNECTION_CREATION_RATE)));
        let rates = total.into_iter().chain(self.own.as_ref().map(|(rate, limit)| (rate, *limit)));
        let pauses = rates.map(|(rate, limit)| rate.lock().record(1.0, limit.into(), now));
        pauses.max().unwrap_or_default().min(broker.quotas.window().sample)
    }

    /// Returns the connection after `throttle`; `None` if `tasks` stop.
    fn hold(
        &self,
        stream: TcpStream,
        throttle: Duration,
        tasks: &TaskScope,
    ) -> impl Future<Output = Option<TcpStream>> + use<> {
        self.broker.quotas.count_throttle(QUOTA, throttle);
        let (clock, tasks) = (self.broker.runtime.clock.clone(), tasks.clone());
        async move { clock.timeout(throttle, tasks.stopping()).await.is_err().then_some(stream) }
    }
}
