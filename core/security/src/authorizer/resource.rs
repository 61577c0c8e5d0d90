//! The resources that ACLs protect, with their operations and errors.

use quorate_metadata::{
    configs::resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC},
    image::Topic,
    security::{CLUSTER_NAME, Operation, ResourceType},
};
use quorate_protocol::{
    bodies::{GroupId, TopicName, TransactionalId},
    errors::ErrorCode,
};

/// A value that names a resource.
pub trait Resource {
    fn resource_type(&self) -> ResourceType;

    fn name(&self) -> &str;
}

/// The cluster as a resource.
#[derive(Clone, Copy, Debug)]
pub struct Cluster;

macro_rules! resources {
    ($($type:ty: |$value:pat_param| ($resource_type:expr, $name:expr),)*) => {$(
        impl Resource for $type {
            fn resource_type(&self) -> ResourceType {
                $resource_type
            }

            fn name(&self) -> &str {
                let $value = self;
                $name
            }
        }
    )*};
}

resources! {
    Cluster: |_| (ResourceType::Cluster, CLUSTER_NAME),
    GroupId: |id| (ResourceType::Group, id),
    Topic: |topic| (ResourceType::Topic, &topic.name),
    TopicName: |name| (ResourceType::Topic, name),
    TransactionalId: |id| (ResourceType::TransactionalId, id),
}

impl Resource for (ResourceType, &str) {
    fn resource_type(&self) -> ResourceType {
        self.0
    }

    fn name(&self) -> &str {
        self.1
    }
}

impl<R: Resource> Resource for &R {
    fn resource_type(&self) -> ResourceType {
        R::resource_type(self)
    }

    fn name(&self) -> &str {
        R::name(self)
    }
}

/// Returns the resource whose ACLs protect the configs of a config resource; `None` for an unknown type.
#[must_use]
pub fn config_resource(config_type: i8, name: &str) -> Option<(ResourceType, &str)> {
    match config_type {
        TOPIC => Some((ResourceType::Topic, name)),
        GROUP => Some((ResourceType::Group, name)),
        BROKER | BROKER_LOGGER | CLIENT_METRICS => Some((ResourceType::Cluster, CLUSTER_NAME)),
        _ => None,
    }
}

/// The message for the error of a denied operation; the name of any other error. Only the node's log names the rule.
#[must_use]
pub fn denial_message(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => "Topic authorization failed.",
        ErrorCode::GROUP_AUTHORIZATION_FAILED => "Group authorization failed.",
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => "Cluster authorization failed.",
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => "Transactional Id authorization failed.",
        ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED => "Delegation Token authorization failed.",
        _ => error.name().unwrap_or_default(),
    }
}

pub(super) fn denial_code(resource_type: ResourceType) -> ErrorCode {
    match resource_type {
        ResourceType::Topic => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        ResourceType::Group => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        ResourceType::Cluster => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        ResourceType::TransactionalId => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ResourceType::DelegationToken | ResourceType::User => {
            ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED
        }
    }
}

/// The operations that responses report for a type of resource (KIP-430).
#[must_use]
pub fn supported_operations(resource_type: ResourceType) -> &'static [Operation] {
    use Operation::*;
    match resource_type {
        ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => {
            &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
        }
        ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
        ResourceType::DelegationToken => &[Describe],
        ResourceType::User => &[CreateTokens, DescribeTokens],
    }
}
