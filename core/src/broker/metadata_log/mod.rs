//! The metadata log as every node reads it: the committed entries, the image that they make, and the snapshots of it.

mod admin_logging;
pub(crate) mod applier;
pub(crate) mod apply_results;
mod durable_image;
pub(crate) mod image_file;
pub mod observer_client;
pub mod observer_server;
pub(crate) mod propose;
pub mod quorum_node;
pub(crate) mod request_ids;
pub(crate) mod snapshot_chunks;
pub mod stopped_node;

#[cfg(test)]
mod observer_test;
