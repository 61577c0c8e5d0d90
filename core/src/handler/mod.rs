//! Request handlers: one file for each API. The table in `protocol::apis` selects the APIs and versions of a
//! listener.
//!
//! Responses of a connection are sent in the order of its requests. See `connection`.

mod acls;
mod add_raft_voter;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod api_versions;
mod authorized_operations;
mod auto_creation;
mod broker_loggers;
mod connection;
mod controller;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
#[cfg(test)]
mod describe_test;
mod describe_topic_partitions;
mod elect_leaders;
mod fetch;
mod forwarding;
mod group;
mod hello;
mod incremental_alter_configs;
mod init_producer_id;
mod list_config_resources;
mod list_offsets;
mod list_partition_reassignments;
mod metadata;
mod metrics;
mod observe;
mod offset_for_leader_epoch;
mod other_thread;
mod partitions;
mod produce;
mod remove_raft_voter;
mod request;
mod startup;
mod telemetry;
#[cfg(test)]
mod testing;
mod unregister_broker;
mod unregister_controller;
mod update_features;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;

pub use broker_loggers::{Loggers, ROOT_LOGGER};
pub use connection::{serve, serve_with_context};
pub use describe_cluster::TAG_SHUTTING_DOWN;
pub use metrics::HandlerMetrics;
pub use request::ConnectionContext;

use self::request::{CloseReason, PendingResponse, Request, Response};
use crate::{
    broker::{Broker, config::ListenerConfig},
    metadata::configs::broker_key,
    metrics::RequestMetrics,
    protocol::{
        apis::{self, ApiKey},
        bodies::{
            AddRaftVoterRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest,
            CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, ElectLeadersRequest,
            ListPartitionReassignmentsRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest,
            UpdateFeaturesRequest,
        },
        frame::Frame,
        header,
        memory_pool::MemoryPool,
        primitives::Reader,
    },
};

/// Limits the memory held by requests of other nodes. They are small, and few are in progress at once.
const NODE_QUEUED_BYTES_MAX: usize = 64 << 20;

/// Serves the requests of all connections of a node.
pub struct Handlers {
    broker: Arc<Broker>,
    /// Holds requests of clients.
    client_memory: MemoryPool,
    /// Holds requests of other nodes, which therefore never wait for clients.
    node_memory: MemoryPool,
    limits: Limits,
    /// Topics whose automatic creation is in progress.
    creations: Mutex<BTreeSet<String>>,
    large_responses: other_thread::LargeResponses,
    sessions: fetch::FetchSessions,
    request_metrics: RequestMetrics,
    telemetry: telemetry::Telemetry,
    loggers: OnceLock<Box<dyn Loggers>>,
}

/// Limits on connections, fixed when the node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `socket.request.max.bytes`.
    pub request_bytes: usize,
    /// `queued.max.request.bytes`: the limit for all client connections together.
    pub queued_bytes: usize,
    /// `fetch.max.bytes`.
    pub fetch_bytes: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_sessions: usize,
    /// `connections.max.idle.ms`; `None` if idle connections stay open.
    pub idle: Option<Duration>,
}

impl Handlers {
    /// Returns the handlers of a broker, which may start later.
    #[must_use]
    pub fn new(broker: Arc<Broker>) -> Arc<Self> {
        // The table of configs has a default for each. A negative value means no limit.
        let limit = |name: &str| {
            let number = |text: &str| text.trim().parse::<i64>().ok();
            let set = broker.config.file.get(name).and_then(|text| number(text));
            let set = set.or_else(|| broker_key(name).ok()?.default.and_then(number));
            set.and_then(|number| u64::try_from(number).ok())
        };
        let size = |name| limit(name).and_then(|number| usize::try_from(number).ok()).unwrap_or(usize::MAX);
        let limits = Limits {
            request_bytes: size("socket.request.max.bytes"),
            queued_bytes: size("queued.max.request.bytes"),
            fetch_bytes: size("fetch.max.bytes"),
            fetch_sessions: size("max.incremental.fetch.session.cache.slots"),
            idle: limit("connections.max.idle.ms").map(Duration::from_millis),
        };
        Self::with_limits(broker, limits)
    }

    /// Like [`Handlers::new`], with the given limits.
    #[must_use]
    pub fn with_limits(broker: Arc<Broker>, limits: Limits) -> Arc<Self> {
        let clock = &broker.runtime.clock;
        Arc::new(Self {
            client_memory: MemoryPool::new(limits.queued_bytes, clock.clone()),
            node_memory: MemoryPool::new(NODE_QUEUED_BYTES_MAX, clock.clone()),
            limits,
            creations: Mutex::default(),
            large_responses: other_thread::LargeResponses::default(),
            sessions: fetch::FetchSessions::new(clock.clone()),
            request_metrics: RequestMetrics::new(clock.clone()),
            telemetry: telemetry::Telemetry::new(&broker),
            loggers: OnceLock::new(),
            broker,
        })
    }

    /// Lets clients describe and alter these loggers. Only the first call has an effect.
    pub fn expose_loggers(&self, loggers: impl Loggers + 'static) {
        self.loggers.get_or_init(|| Box::new(loggers));
    }

    /// The memory pool for requests of a listener.
    fn memory(&self, listener: &ListenerConfig) -> &MemoryPool {
        if self.broker.config.is_for_clients(listener.purpose) {
            &self.client_memory
        } else {
            &self.node_memory
        }
    }

    /// True if the current value of a broker config is `true`.
    fn is_enabled(&self, name: &str) -> bool {
        self.broker.setting(name).is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// Begins a request. Everything that depends on the order of requests is complete when this returns.
    fn begin(self: &Arc<Self>, context: &Arc<ConnectionContext>, frame: Frame) -> PendingResponse {
        match self.dispatch(context, frame) {
            Ok(pending) => pending,
            Err(closed) => PendingResponse::Ready(Response::Close(closed)),
        }
    }

    fn dispatch(
        self: &Arc<Self>,
        context: &Arc<ConnectionContext>,
        frame: Frame,
    ) -> Result<PendingResponse, CloseReason> {
        let Frame { bytes, memory } = frame;
        let peek = header::read_prefix(&bytes)?;
        let unserved = || {
            CloseReason(format!("{} version {} is not supported on this listener", peek.key, peek.version))
        };
        let api = apis::find(peek.key).ok_or_else(unserved)?;
        if !api.listeners.intersects(context.purposes) {
            return Err(unserved());
        }
        if !api.serves(peek.version) {
            if peek.key == ApiKey::API_VERSIONS {
                return Ok(PendingResponse::Ready(api_versions::unsupported(peek.correlation_id)));
            }
            return Err(unserved());
        }
        let bytes = bytes.freeze();
        let mut reader = Reader::new(&bytes);
        let (header, _) =
            header::read_request(&mut reader).map_err(|error| CloseReason(error.to_string()))?;
        let timer = self.request_metrics.begin(api, header.version, context.hello.get().is_some());
        let request = Request {
            api,
            version: header.version,
            correlation_id: header.correlation_id,
            client_id: request::client_id(&header),
            internal_fields: header.internal_fields,
            body: bytes.slice(reader.position()..),
            memory,
            timer: timer.ok_or_else(unserved)?,
        };
        if startup::must_wait(&self.broker, context, api.key) {
            return Ok(startup::wait(self.clone(), context.clone(), request));
        }
        let named =
            |CloseReason(reason)| CloseReason(format!("{} version {}: {reason}", peek.key, peek.version));
        self.handle(context, request).map_err(named)
    }

    /// Dispatches a request to the handler of its API.
    fn handle(
        self: &Arc<Self>,
        context: &Arc<ConnectionContext>,
        request: Request,
    ) -> Result<PendingResponse, CloseReason> {
        let ready = |response| Ok(PendingResponse::Ready(response));
        match request.api.key {
            ApiKey::API_VERSIONS => ready(api_versions::handle(self, context, &request)?),
            ApiKey::PRODUCE => produce::begin(self, context, request),
            ApiKey::FETCH => fetch::begin(self, context, request),
            ApiKey::LIST_OFFSETS => list_offsets::begin(self, request),
            ApiKey::OFFSET_FOR_LEADER_EPOCH => ready(offset_for_leader_epoch::handle(self, &request)?),
            ApiKey::METADATA => metadata::begin(self, context, request),
            ApiKey::OFFSET_COMMIT => group::offset_commit::begin(self, request),
            ApiKey::OFFSET_FETCH => group::offset_fetch::begin(self, request),
            ApiKey::OFFSET_DELETE => group::offset_delete::begin(self, request),
            ApiKey::FIND_COORDINATOR => group::find_coordinator::begin(self, context, request),
            ApiKey::JOIN_GROUP => group::join_group::begin(self, context, request),
            ApiKey::SYNC_GROUP => group::sync_group::begin(self, request),
            ApiKey::HEARTBEAT => group::heartbeat::begin(self, request),
            ApiKey::LEAVE_GROUP => group::leave_group::begin(self, request),
            ApiKey::DESCRIBE_GROUPS => group::describe_groups::begin(self, request),
            ApiKey::LIST_GROUPS => group::list_groups::begin(self, request),
            ApiKey::DELETE_GROUPS => group::delete_groups::begin(self, request),
            ApiKey::CONSUMER_GROUP_HEARTBEAT => {
                group::consumer_group_heartbeat::begin(self, context, request)
            }
            ApiKey::CONSUMER_GROUP_DESCRIBE => group::consumer_group_describe::begin(self, request),
            ApiKey::DESCRIBE_CLUSTER => describe_cluster::begin(self, context, request),
            ApiKey::DESCRIBE_CONFIGS => describe_configs::begin(self, request),
            ApiKey::LIST_CONFIG_RESOURCES => ready(list_config_resources::handle(self, &request)?),
            ApiKey::ALTER_REPLICA_LOG_DIRS => ready(alter_replica_log_dirs::handle(self, &request)?),
            ApiKey::DESCRIBE_LOG_DIRS => describe_log_dirs::begin(self, request),
            ApiKey::DESCRIBE_PRODUCERS => ready(describe_producers::handle(self, &request)?),
            ApiKey::DESCRIBE_ACLS => ready(acls::describe(&request)?),
            ApiKey::CREATE_ACLS => ready(acls::create(&request)?),
            ApiKey::DELETE_ACLS => ready(acls::delete(&request)?),
            ApiKey::DESCRIBE_TOPIC_PARTITIONS => ready(describe_topic_partitions::handle(self, &request)?),
            ApiKey::DESCRIBE_QUORUM => describe_quorum::begin(self, context, request),
            ApiKey::ADD_RAFT_VOTER => forwarding::begin::<AddRaftVoterRequest>(self, context, request),
            ApiKey::REMOVE_RAFT_VOTER => forwarding::begin::<RemoveRaftVoterRequest>(self, context, request),
            ApiKey::CREATE_TOPICS => forwarding::begin::<CreateTopicsRequest>(self, context, request),
            ApiKey::CREATE_PARTITIONS => forwarding::begin::<CreatePartitionsRequest>(self, context, request),
            ApiKey::ELECT_LEADERS => forwarding::begin::<ElectLeadersRequest>(self, context, request),
            ApiKey::DELETE_TOPICS => forwarding::begin::<DeleteTopicsRequest>(self, context, request),
            ApiKey::UPDATE_FEATURES => forwarding::begin::<UpdateFeaturesRequest>(self, context, request),
            ApiKey::ALTER_CONFIGS => forwarding::begin::<AlterConfigsRequest>(self, context, request),
            ApiKey::INCREMENTAL_ALTER_CONFIGS => incremental_alter_configs::begin(self, context, request),
            ApiKey::ALTER_PARTITION_REASSIGNMENTS => {
                forwarding::begin::<AlterPartitionReassignmentsRequest>(self, context, request)
            }
            ApiKey::LIST_PARTITION_REASSIGNMENTS => {
                forwarding::begin::<ListPartitionReassignmentsRequest>(self, context, request)
            }
            ApiKey::UNREGISTER_BROKER => forwarding::begin::<UnregisterBrokerRequest>(self, context, request),
            ApiKey::UNREGISTER_CONTROLLER => unregister_controller::begin(self, context, request),
            ApiKey::DELETE_RECORDS => delete_records::begin(self, request),
            ApiKey::INIT_PRODUCER_ID => init_producer_id::begin(self, request),
            ApiKey::GET_TELEMETRY_SUBSCRIPTIONS => ready(telemetry::subscribe(self, context, &request)?),
            ApiKey::PUSH_TELEMETRY => ready(telemetry::push(self, context, &request)?),
            ApiKey::OBSERVE => observe::begin(self, context, request),
            ApiKey::HELLO => ready(hello::handle(self, context, &request)?),
            key if request::is_for_controller(key) => controller::begin(self, context, request),
            key => Err(CloseReason(format!("{key} has no handler"))),
        }
    }
}
