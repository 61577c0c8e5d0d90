//! Connections, retries and errors, which all requests share.

mod change;
mod client;
pub(crate) mod describe_quorum;
mod error;
mod metadata;

pub(crate) use self::{
    change::Change,
    client::{CLIENT_ID, CONNECT_TIMEOUT, CONTROLLER_TIMEOUT_MS, REQUEST_TIMEOUT, endpoint},
    error::{ADD_LISTENER, LACKS_LISTENER, error_text},
    metadata::topics_request,
};
pub use self::{
    client::ClusterClient,
    error::AttemptError,
    metadata::{PartitionDescription, TopicDescription},
};
