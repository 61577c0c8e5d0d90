//! The APIs of transactions.
