//! Fetch sessions (KIP-227): the state that lasts from one Fetch request to the next, and the reads of its partitions.

mod announcements;
pub(super) mod fetcher;
pub(super) mod replica_selector;
pub(super) mod session;
pub(super) mod sessions;
mod slot;
mod throttle;
