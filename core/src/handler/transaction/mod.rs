//! The APIs of transactions.

pub(super) mod write_txn_markers;
