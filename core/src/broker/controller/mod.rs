//! The active controller of the cluster: proposes its decisions while this node leads the metadata log, and serves the
//! requests that brokers send to the controller, one file an API.
//!
//! A file declares its API, and is listed in `envelope` if clients send it, or in `service` if brokers do.

mod accept_loss;
mod acls;
mod active_controller;
pub(crate) mod adopt_topics;
mod allocate_producer_ids;
mod alter_client_quotas;
pub(crate) mod alter_configs;
mod alter_mirror;
pub(crate) mod alter_partition;
mod alter_partition_reassignments;
mod alter_user_scram_credentials;
pub(super) mod auto_join;
pub(crate) mod backup_image;
mod balancer;
pub(super) mod broker_heartbeat;
pub(crate) mod broker_registration;
pub(crate) mod broker_request;
mod client_request;
mod controllers;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_topics;
pub mod describe_quorum;
mod driver;
mod elect_leaders;
pub(crate) mod envelope;
mod expired_tokens;
mod first_users;
pub(crate) mod forwarded;
mod full_disks;
mod import_users;
mod list_partition_reassignments;
mod mirrors;
mod mutation_quota;
mod offline_partitions;
mod report_mirror;
pub(super) mod request;
pub(crate) mod requester;
pub(crate) mod roles;
pub mod service;
mod switch_backend;
mod switch_driver;
pub(crate) mod tiering;
mod unregister_broker;
mod update_features;
mod upgrade;
mod voters;

#[cfg(test)]
mod accept_loss_test;
#[cfg(test)]
mod authorization_test;
#[cfg(test)]
mod client_requests_test;
#[cfg(test)]
mod mirrors_test;
#[cfg(test)]
mod quotas_test;
#[cfg(test)]
mod security_test;
#[cfg(test)]
mod switch_test;
#[cfg(test)]
mod testing;

use std::sync::Arc;

use arc_swap::ArcSwapOption;

use self::active_controller::ActiveController;
use crate::broker::{metadata_log::MetadataLog, node::NodeContext};

/// Acts as the active controller whenever this node leads the metadata log.
pub struct ControllerServer {
    node: Arc<NodeContext>,
    log: Arc<MetadataLog>,
    /// Host and port of the controller listener.
    listener: (String, u16),
    /// Set while this node is the active controller.
    active: ArcSwapOption<ActiveController>,
    /// Limits the searches of clients' requests to one pooled thread.
    search_lock: tokio::sync::Mutex<()>,
}

impl ControllerServer {
    pub(super) fn new(log: &Arc<MetadataLog>, listener: (String, u16)) -> Arc<Self> {
        Arc::new(Self {
            node: log.node.clone(),
            log: log.clone(),
            listener,
            active: ArcSwapOption::empty(),
            search_lock: tokio::sync::Mutex::default(),
        })
    }
}
