//! Connections to the inter-broker listeners of other brokers.
//!
//! After a Hello with [`ConnectionPurpose::Transactions`], a broker begins requests in order and responds in any order. So one
//! connection is enough, and a request that waits delays no other.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_protocol::{
    client::{Client, ClientError},
    internal::ConnectionPurpose,
};

use crate::{
    broker::replication::Replication,
    ids::{BrokerEpoch, NodeId},
    runtime::{NodeListener, Runtime},
};

/// At most one connection to each broker, opened by the first request.
pub(crate) struct Connections {
    replication: Arc<Replication>,
    client_id: &'static str,
    by_broker: Mutex<BTreeMap<NodeId, Arc<Slot>>>,
}

/// The connection to one process of a broker.
struct Slot {
    broker_epoch: BrokerEpoch,
    client: tokio::sync::OnceCell<Client>,
}

impl Connections {
    pub(crate) fn new(replication: &Arc<Replication>, client_id: &'static str) -> Self {
        Self { replication: replication.clone(), client_id, by_broker: Mutex::default() }
    }

    /// Runs `exchange` on the connection to a broker. `timeout` includes connecting. After an error, the next request gets a new
    /// connection.
    pub(crate) async fn request<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        broker: NodeId,
        timeout: Duration,
        exchange: impl FnOnce(Client) -> F,
    ) -> Result<T, ClientError> {
        let slot = self.slot(broker);
        let response = self.replication.node.runtime.clock.timeout(timeout, async {
            let client =
                slot.client.get_or_try_init(|| connect(&self.replication, self.client_id, broker)).await?;
            exchange(client.clone()).await
        });
        let response = response.await.unwrap_or_else(|_| Err(ClientError::Timeout(format!("node {broker}"))));
        if response.is_err() {
            self.by_broker.lock().retain(|_, other| !Arc::ptr_eq(other, &slot));
        }
        response
    }

    fn slot(&self, broker: NodeId) -> Arc<Slot> {
        let image = self.replication.node.image();
        let mut by_broker = self.by_broker.lock();
        // After a power cut of a broker's machine, its connection would last until a timeout.
        by_broker.retain(|broker, slot| {
            slot.broker_epoch == image.broker_epoch(*broker)
                && !slot.client.get().is_some_and(Client::is_closed)
        });
        let unconnected = || {
            Arc::new(Slot { broker_epoch: image.broker_epoch(broker), client: tokio::sync::OnceCell::new() })
        };
        by_broker.entry(broker).or_insert_with(unconnected).clone()
    }
}

/// Opens a connection whose tasks run on the calling thread.
async fn connect(replication: &Replication, client_id: &str, broker: NodeId) -> Result<Client, ClientError> {
    let node = &replication.node;
    let unreachable = |reason: String| ClientError::Connect {
        endpoint: format!("node {broker}"),
        reason: io::Error::other(reason),
    };
    let (listener, timeout) = (&node.config.inter_broker_listener, node.config.timings.connect);
    let endpoint = node.inter_broker_endpoint(broker);
    let endpoint =
        endpoint.ok_or_else(|| unreachable(format!("it is not registered with a listener '{listener}'")))?;
    // Each poll of the connection's tasks locks the stop token of their scope.
    let runtime = Runtime { tasks: node.runtime.tasks.child().here(), ..node.runtime.clone() };
    let client =
        Client::connect_node(&runtime, NodeListener::InterBroker, &endpoint, client_id, timeout).await?;
    let hello = client.hello(&replication.controller.hello(ConnectionPurpose::Transactions), timeout).await?;
    if hello.node != broker {
        return Err(unreachable(format!("{endpoint} is node {}", hello.node)));
    }
    Ok(client)
}
