//! The state of a connection's transactional Produce requests.

use std::{collections::BTreeMap, sync::Arc};

use quorate_protocol::errors::ErrorCode;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::ids::{PartitionId, ProducerId};

/// Batches with the same partition, producer and epoch have one series of sequence numbers.
pub(super) type Series = (PartitionId, ProducerId, i16);

#[derive(Debug, Default)]
pub(super) struct ConnectionTransactions {
    /// The end of the last deferred batch of each series. The limit of waiting requests limits its size.
    deferred: BTreeMap<Series, oneshot::Receiver<ErrorCode>>,
    /// The last transactional id and producer id that a coordinator has accepted together.
    pub(super) verified: Option<(Arc<str>, ProducerId)>,
}

impl ConnectionTransactions {
    /// Takes the end of the last batch of a series that is still deferred. The caller defers its own batch behind it.
    pub(super) fn take_earlier(&mut self, series: Series) -> Option<oneshot::Receiver<ErrorCode>> {
        let mut earlier = self.deferred.remove(&series)?;
        is_waiting(&mut earlier).then_some(earlier)
    }

    /// Defers later batches of a series until the sender is dropped, or fails them with the error that it sends.
    pub(super) fn defer(&mut self, series: Series) -> oneshot::Sender<ErrorCode> {
        let (end, ended) = oneshot::channel();
        self.deferred.insert(series, ended);
        end
    }

    pub(super) fn remove_ended(&mut self) {
        self.deferred.retain(|_, ended| is_waiting(ended));
    }
}

fn is_waiting(ended: &mut oneshot::Receiver<ErrorCode>) -> bool {
    ended.try_recv() == Err(TryRecvError::Empty)
}
