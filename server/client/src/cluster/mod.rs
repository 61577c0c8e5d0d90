//! Connections, retries and errors, which all requests share.

mod change;
mod client;
mod configs;
mod connection;
mod coordinator;
pub(crate) mod describe_quorum;
pub(crate) mod describe_status;
mod error;
mod failure;
mod final_error;
mod metadata;
mod own_apis;
mod pool;
mod rejection;
mod topic_lookup;
mod watchdog;

pub(crate) use self::{
    change::Change,
    client::{CONTROLLER_TIMEOUT_MS, REQUEST_TIMEOUT, endpoint},
    configs::{alter_configs, configs_request},
    connection::{BrokerConnection, is_allowed},
    coordinator::{Coordinator, CoordinatorKey},
    error::{ADD_LISTENER, LACKS_LISTENER, error_text, is_denial, no_coordinator},
    metadata::{subject, topics_request},
    own_apis::earlier_release,
    pool::CONNECT_TIMEOUT,
};
pub use self::{
    client::ClusterClient,
    error::AttemptError,
    failure::FailureCause,
    final_error::Error,
    metadata::{PartitionDescription, TopicDescription},
};
pub(crate) use topic_lookup::look_up_topics;
