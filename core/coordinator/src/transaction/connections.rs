//! Detects the late requests of producers before transaction version 2.
//!
//! Their transactions share an epoch, so a delayed EndTxn would end the next transaction, and a delayed AddPartitionsToTxn would
//! begin one. A request is only overtaken if the producer has abandoned its connection and retried on a newer one. So a request
//! is late if its connection is older than that of the last EndTxn. A client with a pool of connections may use an older one on
//! purpose. Therefore the error is retriable, and a connection gets it once: an abandoned connection has no retry.
//!
//! If another node was the coordinator in between, the last EndTxn may have reached it, so a connection of this node's earlier
//! leadership may be abandoned too. It may also be the only one of kafkajs, which retries no EndTxn. Only the socket shows the
//! difference, so the node gets [`UNCONFIRMED_CONNECTION`].

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use quorate_protocol::errors::ErrorCode;

use super::metadata::TransactionalId;

/// The error for the first request on a connection of an earlier leadership. The node repeats the request if the client has not
/// closed the connection.
pub const UNCONFIRMED_CONNECTION: ErrorCode = ErrorCode::NETWORK_EXCEPTION;

/// The number of rejections that are remembered.
const REJECTED_MAX: usize = 8;

/// The last time that a node has resigned as the coordinator of a partition. It outlives the partition's shards.
pub struct Resignation {
    next_connection: Box<dyn Fn() -> u64 + Send + Sync>,
    first_later_connection: AtomicU64,
}

impl Resignation {
    /// `next_connection` returns the number that a new connection would get.
    pub fn new(next_connection: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { next_connection: Box::new(next_connection), first_later_connection: AtomicU64::new(0) }
    }

    pub(super) fn record(&self) {
        self.first_later_connection.store((self.next_connection)(), Relaxed);
    }
}

/// The connections of all producers. Valid until another coordinator writes a record.
#[derive(Debug)]
pub(super) struct ConnectionOrder {
    by_id: BTreeMap<TransactionalId, Connections>,
    /// Connections with a lower number may have requests for an earlier leadership.
    first: u64,
}

impl ConnectionOrder {
    pub(super) fn after(resignation: &Resignation) -> Self {
        Self { by_id: BTreeMap::new(), first: resignation.first_later_connection.load(Relaxed) }
    }

    /// No request is late before the first transaction of a producer epoch.
    pub(super) fn of(&mut self, id: &TransactionalId, is_first_transaction: bool) -> &mut Connections {
        let first = if is_first_transaction { 0 } else { self.first };
        self.by_id.entry(id.clone()).or_insert(Connections { first, newest: 0, rejected: Vec::new() })
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.by_id.remove(id);
    }
}

/// The connections of one producer epoch to this node.
#[derive(Debug)]
pub(super) struct Connections {
    /// See [`ConnectionOrder::first`].
    first: u64,
    /// The newest connection with a successful EndTxn.
    newest: u64,
    rejected: Vec<u64>,
}

impl Connections {
    pub(super) fn transaction_ended(&mut self, connection: u64) {
        self.newest = self.newest.max(connection);
        // The producer may have abandoned them since their retry.
        self.rejected.retain(|rejected| *rejected >= connection);
    }

    /// Checks that a request on this connection may change the state.
    pub(super) fn admit(&mut self, connection: u64) -> Result<(), ErrorCode> {
        if connection >= self.newest.max(self.first) || self.rejected.contains(&connection) {
            return Ok(());
        }
        if self.rejected.len() == REJECTED_MAX {
            self.rejected.remove(0);
        }
        self.rejected.push(connection);
        Err(if connection < self.newest {
            ErrorCode::CONCURRENT_TRANSACTIONS
        } else {
            UNCONFIRMED_CONNECTION
        })
    }
}
