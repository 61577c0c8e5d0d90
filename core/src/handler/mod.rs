//! Request handlers: one file for each API. The file begins with the API's [`Declaration`], which is listed here.
//! Dispatch, pipelining, ApiVersions and `docs/protocol.md` are derived from the declarations.
//!
//! Responses of a connection are sent in the order of its requests. See `connection`.

mod alter_replica_log_dirs;
mod api_versions;
#[cfg(test)]
mod authorization_test;
mod authorized_operations;
mod auto_creation;
mod broker_loggers;
mod check_mirror;
mod connection;
mod connection_quotas;
mod connection_timeouts;
mod connection_transactions;
mod controller;
mod delete_records;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_counts;
mod describe_delegation_token;
mod describe_generation;
mod describe_history;
mod describe_log_dirs;
mod describe_mirrors;
mod describe_producers;
mod describe_quorum;
mod describe_status;
#[cfg(test)]
mod describe_test;
mod describe_tiers;
mod describe_topic_partitions;
mod describe_user_scram_credentials;
mod dispatch;
mod fetch;
mod fetch_session;
mod find_coordinator;
mod forwarding;
mod group;
mod handlers;
mod hello;
mod history;
mod image;
mod incremental_alter_configs;
mod internal_topic;
mod key_stores;
mod list_config_resources;
mod list_offsets;
mod login;
mod lost_topics;
mod metadata;
mod metrics;
mod observe;
mod offset_for_leader_epoch;
mod other_thread;
mod partitions;
mod password_hashes;
mod produce;
mod redirects;
mod request;
mod response_queue;
mod routes;
mod sasl_authenticate;
mod sasl_handshake;
mod send_times;
mod share;
mod share_state;
mod startup;
mod streams;
mod telemetry;
mod telemetry_receiver;
#[cfg(test)]
mod testing;
mod throttling;
mod tiering_off;
mod transaction;
mod turn;
mod unregister_controller;
mod validation_pool;

use std::sync::Arc;

use quorate_protocol::apis::{Api, ApiKey, Declaration, Permission};

use self::handlers::{Handler, Route};
use crate::broker::Broker;

pub use broker_loggers::{Loggers, ROOT_LOGGER};
pub use connection::{serve, serve_with_context};
pub use describe_cluster::TAG_SHUTTING_DOWN;
pub use describe_tiers::node_tiers;
pub use handlers::{Handlers, Limits};
pub use history::History;
pub use key_stores::KeyStores;
pub use login::login;
pub use metrics::HandlerMetrics;
pub use password_hashes::may_read_log;
pub use request::ConnectionContext;

/// The APIs that the receiving node serves, at least in part. `broker::controller` lists those of the active controller.
const LOCAL_APIS: &[Declaration<Handler>] = &[
    alter_replica_log_dirs::API,
    api_versions::API,
    check_mirror::API,
    delete_records::API,
    describe_acls::API,
    describe_client_quotas::API,
    describe_cluster::API,
    describe_configs::API,
    describe_counts::API,
    describe_delegation_token::API,
    describe_generation::API,
    describe_history::API,
    describe_log_dirs::API,
    describe_mirrors::API,
    describe_producers::API,
    describe_quorum::API,
    describe_status::API,
    describe_tiers::API,
    describe_topic_partitions::API,
    describe_user_scram_credentials::API,
    fetch::API,
    find_coordinator::API,
    group::alter_share_group_offsets::API,
    group::consumer_group_describe::API,
    group::consumer_group_heartbeat::API,
    group::delete_groups::API,
    group::delete_share_group_offsets::API,
    group::describe_groups::API,
    group::describe_share_group_offsets::API,
    group::heartbeat::API,
    group::join_group::API,
    group::leave_group::API,
    group::list_groups::API,
    group::offset_commit::API,
    group::offset_delete::API,
    group::offset_fetch::API,
    group::share_group_describe::API,
    group::share_group_heartbeat::API,
    group::sync_group::API,
    group::txn_offset_commit::API,
    hello::API,
    image::BACKUP_API,
    image::FETCH_API,
    incremental_alter_configs::API,
    list_config_resources::API,
    list_offsets::API,
    lost_topics::ADOPT_API,
    lost_topics::LIST_API,
    metadata::API,
    observe::API,
    offset_for_leader_epoch::API,
    produce::API,
    sasl_authenticate::API,
    sasl_handshake::API,
    share::acknowledge::API,
    share::fetch::API,
    share_state::DELETE_API,
    share_state::INITIALIZE_API,
    share_state::READ_API,
    share_state::SUMMARY_API,
    share_state::WRITE_API,
    streams::describe::API,
    streams::heartbeat::API,
    streams::topology_description_update::API,
    telemetry::PUSH_API,
    telemetry::SUBSCRIBE_API,
    transaction::add_offsets_to_txn::API,
    transaction::add_partitions_to_txn::API,
    transaction::describe_transactions::API,
    transaction::end_txn::API,
    transaction::init_producer_id::API,
    transaction::list_transactions::API,
    transaction::write_txn_markers::API,
    unregister_controller::API,
];

const ROUTES: &[Route] = &routes::merge(LOCAL_APIS);

/// Every API that a node serves, sorted by key.
pub const APIS: &[Api] = &routes::apis(ROUTES);

/// Returns the entry of [`APIS`] with a key.
#[must_use]
pub fn find_api(key: ApiKey) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}

/// Returns the permission that the requests of an API need; `None` if the API is not served.
#[must_use]
pub fn permission(key: ApiKey) -> Option<Permission> {
    ROUTES.iter().find(|route| route.api.key == key).map(|route| route.permission)
}

impl Handlers {
    /// Returns the handlers of a broker, which may start later.
    #[must_use]
    pub fn new(broker: Arc<Broker>) -> Arc<Self> {
        let limits = Limits::of(&broker);
        Self::with_limits(broker, limits)
    }

    /// Like [`Handlers::new`], with the given limits.
    #[must_use]
    pub fn with_limits(broker: Arc<Broker>, limits: Limits) -> Arc<Self> {
        Self::with_routes(broker, limits, ROUTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_no_version_range_is_empty() {
        assert!(APIS.windows(2).all(|pair| pair[0].key < pair[1].key));
        assert!(APIS.iter().all(|api| api.min <= api.max && api.key.name().is_some()));
    }

    #[test]
    fn internal_apis_are_not_advertised() {
        for key in [56, 58, 62, 63, 67].into_iter().chain(32000..=32008) {
            assert!(!find_api(ApiKey(key)).unwrap().advertised);
        }
    }
}
