//! Detects brokers that hang, so that a view gets the data of the others in time.
//!
//! A late response proves nothing: it may be large, throttled, or wait for a bucket. So the broker also gets ApiVersions on a new
//! connection, and only one that does not respond to this probe is *unresponsive*.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{StreamExt as _, future::BoxFuture, future::join_all, stream::FuturesUnordered};
use quorate_consensus::runtime::Runtime;
use tokio::sync::oneshot;

use super::{
    client::{ClusterClient, REQUEST_TIMEOUT},
    connection::{BrokerConnection, CLIENT_ID},
    error::AttemptError,
    metadata::topics_request,
    pool::CONNECT_TIMEOUT,
};
use crate::dial::Dialer;

/// Most requests end earlier, and cause no probe.
const PROBE_DELAY: Duration = Duration::from_millis(100);

/// The brokers that a client no longer waits for.
#[derive(Default)]
pub(super) struct Silent {
    /// `None` for a client that waits for every broker.
    pub(super) probe_timeout: Option<Duration>,
    /// They have missed the deadline of an optional request.
    pub(super) late: BTreeSet<i32>,
    unresponsive: Arc<Unresponsive>,
}

/// Ids with their endpoints.
#[derive(Default)]
struct Unresponsive(Mutex<BTreeMap<i32, String>>);

impl Unresponsive {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<i32, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends the requests to some brokers if one of those is unresponsive. It does not borrow the client.
pub(crate) struct Watchdog(Option<Box<Probes>>);

struct Probes {
    runtime: Runtime,
    /// Without a login, which ApiVersions does not need.
    dialer: Arc<Dialer>,
    timeout: Duration,
    brokers: Vec<(i32, String)>,
    unresponsive: Arc<Unresponsive>,
}

impl ClusterClient {
    /// With a timeout, a broker that does not respond to a probe within it is unresponsive. Requests that need it fail at once,
    /// and **functions that collect from all brokers omit its data**, so a client for changes must have none. The bootstrap
    /// servers are not probed. Also forgets the unresponsive brokers.
    pub fn set_probe_timeout(&mut self, timeout: Option<Duration>) {
        self.forget_unresponsive();
        self.silent.probe_timeout = timeout;
        // Requests to the selected broker have no watchdog.
        let bootstrap = &self.bootstrap_servers;
        self.selected.take_if(|selected| {
            timeout.is_some() && !bootstrap.iter().any(|own| own == selected.connection.client.endpoint())
        });
    }

    /// The brokers whose data may be missing in the results since [`ClusterClient::set_probe_timeout`].
    pub fn unresponsive_brokers(&self) -> BTreeSet<i32> {
        self.silent.unresponsive.lock().keys().copied().collect()
    }

    /// Returns those of some brokers that are unresponsive now. Without a probe timeout there are none.
    pub async fn find_unresponsive(&mut self, nodes: &BTreeSet<i32>) -> BTreeSet<i32> {
        self.forget_unresponsive();
        let (pool, request) = (&self.pool, topics_request(Some(Vec::new())));
        let ping = async |endpoint: &String| {
            let connection = pool.open(endpoint).await.map_err(AttemptError::retriable)?;
            connection.client.call(&request, REQUEST_TIMEOUT).await.map_err(AttemptError::retriable)?;
            Ok((endpoint.clone(), connection))
        };
        let watched = self.endpoints.iter().filter(|(node, _)| self.is_partial() && nodes.contains(node));
        let pings = watched.map(|(node, endpoint)| self.watchdog(*node).run(ping(endpoint)));
        let connections = join_all(pings).await;
        self.pool.connections.extend(connections.into_iter().flatten());
        self.unresponsive_brokers()
    }

    /// Returns whether results may omit the data of brokers that are not available.
    pub(crate) fn is_partial(&self) -> bool {
        self.silent.probe_timeout.is_some()
    }

    pub(crate) fn is_unresponsive(&self, node: i32) -> bool {
        self.silent.unresponsive.lock().contains_key(&node)
    }

    /// Turns the failure of requests to an unresponsive broker into `None`.
    pub(crate) fn unless_unresponsive<T>(
        &self,
        node: i32,
        result: Result<T, AttemptError>,
    ) -> Result<Option<T>, AttemptError> {
        match result {
            Err(AttemptError::Retriable(_)) if self.is_unresponsive(node) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Watches a broker of the last response to Metadata.
    pub(crate) fn watchdog(&self, node: i32) -> Watchdog {
        self.watchdog_at(self.endpoints.get_key_value(&node))
    }

    /// Watches all brokers, for a request that one of them passes on to the others.
    pub(crate) fn watchdog_of_all(&self) -> Watchdog {
        self.watchdog_at(&self.endpoints)
    }

    pub(super) fn watchdog_at<'a>(
        &self,
        brokers: impl IntoIterator<Item = (&'a i32, &'a String)>,
    ) -> Watchdog {
        Watchdog(self.silent.probe_timeout.map(|timeout| {
            let others =
                brokers.into_iter().filter(|(_, endpoint)| !self.bootstrap_servers.contains(endpoint));
            Box::new(Probes {
                runtime: self.runtime.clone(),
                dialer: Arc::new(Dialer { tls: self.pool.config.dialer.tls.clone(), sasl: None }),
                timeout,
                brokers: others.map(|(node, endpoint)| (*node, endpoint.clone())).collect(),
                unresponsive: self.silent.unresponsive.clone(),
            })
        }))
    }

    fn forget_unresponsive(&mut self) {
        self.silent.late.clear();
        // A request without a response would block the later ones on its connection.
        for endpoint in std::mem::take(&mut *self.silent.unresponsive.lock()).into_values() {
            self.pool.connections.remove(&endpoint);
        }
    }
}

impl Watchdog {
    /// Returns the result of `requests`, or a retriable error as soon as a watched broker is unresponsive.
    pub(crate) async fn run<T>(
        self,
        requests: impl Future<Output = Result<T, AttemptError>>,
    ) -> Result<T, AttemptError> {
        // The request and the probes are boxed, so that neither is a part of every caller's future.
        let requests = Box::pin(requests);
        let Some(probes) = self.0 else { return requests.await };
        probes.check()?;
        tokio::select! { biased;
            result = requests => {
                // A broker that refuses connections stays registered while no controller is active.
                if matches!(result, Err(AttemptError::Retriable(_))) {
                    probes.probe_all().await?;
                }
                result
            }
            error = probes.until_unresponsive() => Err(error),
        }
    }
}

impl Probes {
    fn until_unresponsive(&self) -> BoxFuture<'_, AttemptError> {
        Box::pin(async {
            self.runtime.clock.sleep(PROBE_DELAY).await;
            loop {
                if let Err(error) = self.probe_all().await {
                    return error;
                }
                self.runtime.clock.sleep(self.timeout).await;
            }
        })
    }

    fn probe_all(&self) -> BoxFuture<'_, Result<(), AttemptError>> {
        let mut probes = FuturesUnordered::new();
        for (node, endpoint) in &self.brokers {
            probes.push(self.probe(*node, endpoint));
        }
        Box::pin(async move {
            while probes.next().await.is_some() {
                self.check()?;
            }
            Ok(())
        })
    }

    async fn probe(&self, node: i32, endpoint: &str) {
        let (runtime, dialer, timeout) = (self.runtime.clone(), self.dialer.clone(), self.timeout);
        let (address, (sender, responded)) = (endpoint.to_owned(), oneshot::channel());
        // A task that outlasts the requests, because a broker audits an abandoned TLS handshake as a failed authentication.
        self.runtime.tasks.spawn(async move {
            let opened =
                BrokerConnection::open(&runtime, &dialer, &address, CLIENT_ID, CONNECT_TIMEOUT).await;
            if let Ok(connection) = opened
                && connection.client.negotiate(timeout).await.is_ok()
            {
                let _ = sender.send(());
            }
        });
        if !matches!(self.runtime.clock.timeout(timeout, responded).await, Ok(Ok(()))) {
            self.unresponsive.lock().insert(node, endpoint.to_owned());
        }
    }

    fn check(&self) -> Result<(), AttemptError> {
        let unresponsive = self.unresponsive.lock();
        let found = self.brokers.iter().find(|(node, _)| unresponsive.contains_key(node));
        let Some((node, endpoint)) = found else { return Ok(()) };
        Err(AttemptError::Retriable(format!("broker {node} at {endpoint} does not respond")))
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    fn client(listener: &TcpListener, timeout: Duration) -> ClusterClient {
        let mut cluster = ClusterClient::new("", REQUEST_TIMEOUT, Runtime::real());
        cluster.endpoints.insert(2, listener.local_addr().unwrap().to_string());
        cluster.set_probe_timeout(Some(timeout));
        cluster
    }

    #[tokio::test]
    async fn a_silent_broker_is_omitted_until_the_next_view() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut cluster = client(&silent, Duration::from_millis(10));
        let response = cluster.send_to(2, &topics_request(None)).await;
        assert!(cluster.unless_unresponsive(2, response).unwrap().is_none());
        assert!(cluster.watchdog(2).run(async { Ok(()) }).await.is_err());
        assert_eq!(cluster.unresponsive_brokers(), [2].into());
        cluster.set_probe_timeout(None);
        assert!(cluster.unless_unresponsive::<()>(2, Err(AttemptError::retriable("late"))).is_err());
    }

    #[tokio::test]
    async fn a_late_response_is_awaited_while_the_broker_responds_to_probes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let cluster = client(&listener, REQUEST_TIMEOUT);
        let until_probed = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; stream.read_u32().await.unwrap() as usize];
            stream.read_exact(&mut request).await.unwrap();
            let response = [&[0, 0, 0, 12], &request[4..8], &[0, 0, 1, 0, 0, 0, 0, 0]].concat();
            stream.write_all(&response).await.unwrap();
            drop(stream.read_u8().await);
            Ok(7)
        };
        assert_eq!(cluster.watchdog(2).run(until_probed).await.unwrap(), 7);
        assert!(cluster.unresponsive_brokers().is_empty());
    }
}
