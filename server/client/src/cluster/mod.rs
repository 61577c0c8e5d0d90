//! Connections, retries and errors, which all requests share.

mod client;
mod configs;
mod connection;
mod coordinator;
pub(crate) mod describe_quorum;
pub(crate) mod describe_status;
mod error;
mod metadata;
mod pool;
mod rejection;
mod retry;
mod topic_lookup;
mod watchdog;

pub use self::{
    client::ClusterClient,
    error::{AttemptError, Error, FailureCause},
    metadata::{PartitionDescription, TopicDescription},
};
pub(crate) use self::{
    client::{CONTROLLER_TIMEOUT_MS, REQUEST_TIMEOUT, endpoint},
    configs::{alter_configs, configs_request},
    connection::{BrokerConnection, is_allowed},
    coordinator::{Coordinator, CoordinatorKey},
    error::{ADD_LISTENER, LACKS_LISTENER, earlier_release, error_text, is_denial, no_coordinator},
    metadata::{subject, topics_request},
    pool::CONNECT_TIMEOUT,
    retry::Change,
    topic_lookup::look_up_topics,
};
