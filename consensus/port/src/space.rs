//! The quota usage of an external store.

/// The database size of the external store that contains a backend's log, at the member closest to its quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreSpace {
    /// The size of the database file.
    pub used_bytes: u64,
    /// The size above which the store rejects writes.
    pub quota_bytes: u64,
    /// The threshold of the current warning, in percent of the quota; 0 without a warning, 100 while the store is full.
    pub warning_percent: u8,
}
