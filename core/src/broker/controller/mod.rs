//! The active controller of the cluster: proposes its decisions while this node leads the metadata log, and serves the
//! requests that brokers send to the controller, one file an API.
//!
//! A file declares its API, and is listed in `envelope` if clients send it, or in `service` if brokers do.

pub(crate) mod active_controller;
mod allocate_producer_ids;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition;
mod alter_partition_reassignments;
pub(super) mod broker_heartbeat;
pub(crate) mod broker_registration;
pub(crate) mod broker_request;
mod client_request;
mod create_partitions;
mod create_topics;
mod delete_topics;
pub mod describe_quorum;
pub(crate) mod driver;
mod elect_leaders;
pub(crate) mod envelope;
pub(crate) mod forwarded;
mod list_partition_reassignments;
mod offline_partitions;
mod request;
pub mod service;
mod unregister_broker;
mod update_features;
mod upgrade;
mod voters;

#[cfg(test)]
mod client_requests_test;
