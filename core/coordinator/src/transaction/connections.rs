//! Detects the late requests of producers before transaction version 2.
//!
//! Their transactions share an epoch, so a delayed EndTxn would end the next transaction, and a delayed AddPartitionsToTxn would
//! begin one. A request is only overtaken if the producer has abandoned its connection and retried on a newer one. So a request
//! is late if its connection is older than that of the last EndTxn. That EndTxn may have reached another coordinator, so a
//! connection from before this node became the coordinator counts as older too.
//!
//! A client with a pool of connections may use an older one on purpose. Therefore the error is retriable, and a connection gets
//! it once: an abandoned connection has no retry.

/// The number of rejections that are remembered.
const REJECTED_MAX: usize = 8;

/// The connections of one producer epoch to this node.
#[derive(Debug)]
pub(super) struct Connections {
    /// The newest connection with a successful EndTxn, or an upper bound for it.
    newest: u64,
    rejected: Vec<u64>,
}

impl Connections {
    pub(super) fn new(newest: u64) -> Self {
        Self { newest, rejected: Vec::new() }
    }

    pub(super) fn transaction_ended(&mut self, connection: u64) {
        self.newest = self.newest.max(connection);
        // The producer may have abandoned them since their retry.
        self.rejected.retain(|rejected| *rejected >= connection);
    }

    /// Returns whether a request on this connection may change the state.
    pub(super) fn admit(&mut self, connection: u64) -> bool {
        if connection >= self.newest || self.rejected.contains(&connection) {
            return true;
        }
        if self.rejected.len() == REJECTED_MAX {
            self.rejected.remove(0);
        }
        self.rejected.push(connection);
        false
    }
}
