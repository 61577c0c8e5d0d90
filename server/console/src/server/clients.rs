//! The clients of a session. Reusing one saves a TLS handshake and a login at every broker.

use std::{cell::RefCell, rc::Rc, time::Duration};

use quorate_client::{ClusterClient, config::ClientConfig};
use quorate_consensus::runtime::{Moment, Runtime, TaskScope};
use tokio::task::spawn_local;

/// Longer than the pause of a live view. Then the last connection and the last timer of a closed page end.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Each has a connection to every broker.
const IDLE_MAX: usize = 8;
/// Limits the names of topics and brokers that a client accumulates.
const AGE_MAX: Duration = Duration::from_secs(300);

pub(super) struct Clients {
    pub(super) config: ClientConfig,
    endpoint: String,
    runtime: Runtime,
    idle: Rc<RefCell<Vec<Idle>>>,
}

struct Idle {
    client: ClusterClient,
    created: Moment,
    until: Moment,
}

impl Clients {
    pub(super) fn new(config: ClientConfig, endpoint: &str, runtime: &Runtime) -> Self {
        Self { config, endpoint: endpoint.to_owned(), runtime: runtime.clone(), idle: Rc::default() }
    }

    /// Returns a client that retries for `timeout`, and the time of its creation.
    pub(super) fn take(&self, timeout: Duration) -> (ClusterClient, Moment) {
        match self.idle.borrow_mut().pop() {
            Some(Idle { client, created, .. }) => (client.with_timeout(timeout), created),
            None => {
                let client = ClusterClient::new(&self.endpoint, timeout, self.runtime.clone());
                (client.with_config(self.config.clone()), self.runtime.clock.now())
            }
        }
    }

    /// Returns a function that creates a client on the event loop of another thread.
    pub(super) fn for_other_thread(
        &self,
        timeout: Duration,
    ) -> impl FnOnce() -> ClusterClient + Send + use<> {
        let (config, endpoint, runtime) = (self.config.clone(), self.endpoint.clone(), self.runtime.clone());
        move || {
            let runtime = Runtime { tasks: TaskScope::threaded(), ..runtime };
            ClusterClient::new(&endpoint, timeout, runtime).with_config(config)
        }
    }

    /// Keeps a client that has no request in flight.
    pub(super) fn put(&self, client: ClusterClient, created: Moment) {
        let (clock, idle) = (self.runtime.clock.clone(), self.idle.clone());
        if idle.borrow().len() >= IDLE_MAX || clock.now().since(created) > AGE_MAX {
            return;
        }
        let until = clock.now().plus(IDLE_TIMEOUT);
        idle.borrow_mut().push(Idle { client, created, until });
        spawn_local(async move {
            clock.sleep_until(until).await;
            idle.borrow_mut().retain(|other| other.until > until);
        });
    }
}
