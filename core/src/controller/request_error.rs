//! Maps errors of commands and configs to Kafka's error codes.

use crate::{
    metadata::{
        apply::{AlterPartitionError, ElectionError, Rejection},
        configs::ConfigError,
        reassignment::ReassignmentError,
    },
    protocol::errors::ErrorCode,
};

/// An error of a request: Kafka's code, and a message for the client's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestError {
    pub code: ErrorCode,
    pub message: String,
}

impl RequestError {
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<Rejection> for RequestError {
    fn from(rejection: Rejection) -> Self {
        let code = match &rejection {
            Rejection::Malformed(_) | Rejection::BrokerRunning(_) | Rejection::BrokerNeeded { .. } => {
                ErrorCode::INVALID_REQUEST
            }
            Rejection::NoController(_) | Rejection::NotBootstrapped => ErrorCode::NOT_CONTROLLER,
            Rejection::AlreadyBootstrapped | Rejection::Exhausted => ErrorCode::UNKNOWN_SERVER_ERROR,
            Rejection::DuplicateBroker(_) | Rejection::DirectoryInUse { .. } => {
                ErrorCode::DUPLICATE_BROKER_REGISTRATION
            }
            Rejection::DirectoryMissing { .. } => ErrorCode::LOG_DIR_NOT_FOUND,
            Rejection::AssignmentChanged(_) => ErrorCode::INVALID_UPDATE_VERSION,
            Rejection::UnknownBroker(_) => ErrorCode::BROKER_ID_NOT_REGISTERED,
            Rejection::StaleBrokerEpoch { .. } => ErrorCode::STALE_BROKER_EPOCH,
            Rejection::UnsupportedFeature { .. } | Rejection::MetadataVersion { .. } => {
                ErrorCode::UNSUPPORTED_VERSION
            }
            Rejection::FeatureLowered { .. } => ErrorCode::FEATURE_UPDATE_FAILED,
            Rejection::TopicExists(_) => ErrorCode::TOPIC_ALREADY_EXISTS,
            Rejection::TopicCollides { .. } => ErrorCode::INVALID_TOPIC_EXCEPTION,
            Rejection::PartitionCount { .. } => ErrorCode::INVALID_PARTITIONS,
            Rejection::UnknownTopic => ErrorCode::UNKNOWN_TOPIC_ID,
            Rejection::InvalidAssignment(_) | Rejection::NoActiveReplica(_) => {
                ErrorCode::INVALID_REPLICA_ASSIGNMENT
            }
        };
        Self::new(code, rejection.to_string())
    }
}

impl From<AlterPartitionError> for ErrorCode {
    fn from(error: AlterPartitionError) -> Self {
        match error {
            AlterPartitionError::UnknownPartition => Self::UNKNOWN_TOPIC_OR_PARTITION,
            AlterPartitionError::NotController => Self::NOT_CONTROLLER,
            AlterPartitionError::FencedLeaderEpoch => Self::FENCED_LEADER_EPOCH,
            AlterPartitionError::Invalid(_) => Self::INVALID_REQUEST,
            AlterPartitionError::InvalidUpdateVersion => Self::INVALID_UPDATE_VERSION,
            AlterPartitionError::IneligibleReplica => Self::INELIGIBLE_REPLICA,
        }
    }
}

impl From<ElectionError> for ErrorCode {
    fn from(error: ElectionError) -> Self {
        match error {
            ElectionError::UnknownPartition => Self::UNKNOWN_TOPIC_OR_PARTITION,
            ElectionError::NotNeeded => Self::ELECTION_NOT_NEEDED,
            ElectionError::PreferredNotAvailable => Self::PREFERRED_LEADER_NOT_AVAILABLE,
            ElectionError::EligibleNotAvailable => Self::ELIGIBLE_LEADERS_NOT_AVAILABLE,
        }
    }
}

impl From<ReassignmentError> for RequestError {
    fn from(error: ReassignmentError) -> Self {
        let code = match error {
            ReassignmentError::UnknownPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ReassignmentError::NoReplicas
            | ReassignmentError::UnknownBroker(_)
            | ReassignmentError::DuplicateBroker(_)
            | ReassignmentError::UncleanCancellation => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            ReassignmentError::ReplicationFactor { .. } => ErrorCode::INVALID_REPLICATION_FACTOR,
            ReassignmentError::NotInProgress => ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
        };
        Self::new(code, error.to_string())
    }
}

impl From<ConfigError> for RequestError {
    fn from(error: ConfigError) -> Self {
        let code = match error {
            ConfigError::Unknown { .. }
            | ConfigError::Invalid { .. }
            | ConfigError::Unsupported { .. }
            | ConfigError::NoList(_)
            | ConfigError::ClusterOnly(_) => ErrorCode::INVALID_CONFIG,
            ConfigError::ReadOnly(_) | ConfigError::PerBroker(_) => ErrorCode::INVALID_REQUEST,
        };
        Self::new(code, error.to_string())
    }
}
