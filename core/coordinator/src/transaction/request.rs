//! Requests to a transaction coordinator, and their responses, independent of protocol versions.

use std::{collections::BTreeSet, sync::Arc};

use quorate_consensus::ids::ProducerId;
use quorate_protocol::transaction::{TransactionResult, TransactionVersion};

pub use super::metadata::{Producer, TransactionState, TransactionalId};
use super::metrics::ShardMetrics;
use crate::requests::requests;

requests! {
    InitProducerId -> Producer,
    AddPartitions -> (),
    /// For each partition, whether it is in the ongoing transaction.
    VerifyPartitions -> Vec<bool>,
    /// The id and epoch for the next transaction.
    EndTransaction -> Producer,
    DescribeTransaction -> DescribedTransaction,
    ListTransactions -> Vec<ListedTransaction>,
    ReadMetrics -> ShardMetrics,
}

/// Fences the earlier producers of a transactional id, and aborts their transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitProducerId {
    pub transactional_id: TransactionalId,
    pub timeout_ms: i32,
    /// Set by a producer that bumps its own epoch (KIP-360).
    pub expected: Option<Producer>,
}

/// Adds partitions to the ongoing transaction, or begins one. The caller has checked that they exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartitions {
    pub transactional_id: TransactionalId,
    pub producer: Producer,
    pub partitions: Vec<(Arc<str>, i32)>,
    pub version: TransactionVersion,
    /// As [`EndTransaction::connection`]; `None` for the request of a broker.
    pub connection: Option<u64>,
}

/// Checks that a producer has added partitions (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyPartitions {
    pub transactional_id: TransactionalId,
    pub producer: Producer,
    pub partitions: Vec<(Arc<str>, i32)>,
}

/// Commits or aborts. The response does not wait for the markers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    pub transactional_id: TransactionalId,
    pub producer: Producer,
    pub result: TransactionResult,
    pub version: TransactionVersion,
    /// The number of the client's connection. A later connection to this node has a higher one.
    pub connection: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeTransaction {
    pub transactional_id: TransactionalId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedTransaction {
    pub producer: Producer,
    pub state: TransactionState,
    pub timeout_ms: i32,
    /// -1 in the state Empty.
    pub start_time_ms: i64,
    /// Sorted by topic and index.
    pub partitions: Vec<(Arc<str>, Vec<i32>)>,
}

/// Lists the transactional ids that pass all filters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListTransactions {
    /// `None` for all states.
    pub states: Option<Vec<TransactionState>>,
    /// Empty for all producers.
    pub producer_ids: Arc<BTreeSet<ProducerId>>,
    /// Selects the ids whose last transaction began more than this time ago.
    pub older_than_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTransaction {
    pub transactional_id: TransactionalId,
    pub producer_id: ProducerId,
    pub state: TransactionState,
}

/// Reads the numbers of a shard for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadMetrics;
