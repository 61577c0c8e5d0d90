//! Maps errors of commands and configs to Kafka's error codes.

use quorate_consensus::ProposeError;
use quorate_metadata::{
    apply::{AlterPartitionError, ElectionError, Rejection},
    configs::ConfigError,
    mirror::MirrorError,
    reassignment::ReassignmentError,
};
use quorate_protocol::errors::ErrorCode;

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
            Rejection::Malformed(_)
            | Rejection::Switch(_)
            | Rejection::BrokerRunning(_)
            | Rejection::BrokerNeeded { .. } => ErrorCode::INVALID_REQUEST,
            Rejection::NoController(_) | Rejection::NotBootstrapped | Rejection::LogEnded => {
                ErrorCode::NOT_CONTROLLER
            }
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
            Rejection::Limit { .. } => ErrorCode::POLICY_VIOLATION,
            Rejection::InvalidCredential(_) => ErrorCode::UNACCEPTABLE_CREDENTIAL,
            Rejection::UnknownCredential(_) => ErrorCode::RESOURCE_NOT_FOUND,
            Rejection::UnknownToken => ErrorCode::DELEGATION_TOKEN_NOT_FOUND,
            Rejection::Mirror(MirrorError::IsCopy { .. } | MirrorError::IsReturned { .. }) => {
                ErrorCode::POLICY_VIOLATION
            }
            Rejection::Mirror(MirrorError::UnknownMirror(_)) => ErrorCode::RESOURCE_NOT_FOUND,
            Rejection::Mirror(MirrorError::OtherCluster { .. }) => ErrorCode::INCONSISTENT_CLUSTER_ID,
            Rejection::Mirror(MirrorError::StaleEnds(_)) => ErrorCode::FENCED_LEADER_EPOCH,
            Rejection::Mirror(MirrorError::NoLeader { .. }) => ErrorCode::LEADER_NOT_AVAILABLE,
            Rejection::Mirror(MirrorError::Outdated) => ErrorCode::INVALID_UPDATE_VERSION,
            Rejection::Mirror(_) => ErrorCode::INVALID_REQUEST,
            Rejection::UnknownTopic => ErrorCode::UNKNOWN_TOPIC_ID,
            Rejection::InvalidAssignment(_) | Rejection::NoActiveReplica(_) => {
                ErrorCode::INVALID_REPLICA_ASSIGNMENT
            }
        };
        Self::new(code, rejection.to_string())
    }
}

impl From<MirrorError> for RequestError {
    fn from(error: MirrorError) -> Self {
        Rejection::from(error).into()
    }
}

/// Returns the error code of a partition in the response to AlterPartition.
#[must_use]
pub fn alter_partition_code(error: AlterPartitionError) -> ErrorCode {
    match error {
        AlterPartitionError::UnknownPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        AlterPartitionError::NotController => ErrorCode::NOT_CONTROLLER,
        AlterPartitionError::FencedLeaderEpoch => ErrorCode::FENCED_LEADER_EPOCH,
        AlterPartitionError::Invalid(_) => ErrorCode::INVALID_REQUEST,
        AlterPartitionError::InvalidUpdateVersion => ErrorCode::INVALID_UPDATE_VERSION,
        AlterPartitionError::IneligibleReplica => ErrorCode::INELIGIBLE_REPLICA,
    }
}

/// Returns the error code of a partition in the response to ElectLeaders.
#[must_use]
pub fn election_code(error: ElectionError) -> ErrorCode {
    match error {
        ElectionError::UnknownPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ElectionError::NotNeeded => ErrorCode::ELECTION_NOT_NEEDED,
        ElectionError::PreferredNotAvailable => ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
        ElectionError::EligibleNotAvailable => ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE,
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

impl From<ProposeError> for RequestError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { .. } | ProposeError::Stopped => not_controller(),
            ProposeError::TooLarge => {
                let message = "The request exceeds the size limit of an entry of the metadata log: split it.";
                Self::new(ErrorCode::POLICY_VIOLATION, message)
            }
            ProposeError::Busy => Self::new(
                ErrorCode::REQUEST_TIMED_OUT,
                "The consensus backend is overloaded or rejects writes: run 'quorate consensus status'.",
            ),
            ProposeError::Unknown => {
                Self::new(ErrorCode::REQUEST_TIMED_OUT, "The change may or may not have been applied.")
            }
        }
    }
}

/// The error of a node whose epoch has ended.
#[must_use]
pub fn not_controller() -> RequestError {
    RequestError::new(ErrorCode::NOT_CONTROLLER, "This node is no longer the active controller.")
}
