//! Transactions on real processes.
