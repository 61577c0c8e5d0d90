//! An ACL binding (KIP-11, KIP-290): it allows or denies an operation on the resources of a pattern.

use std::fmt;

use thiserror::Error;

use super::{NAME_BYTES_MAX, WILDCARD, host::Host, kafka_enum::kafka_enum};

/// The name of the only resource of the type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The principal of ACLs that apply to every user.
pub const WILDCARD_PRINCIPAL: &str = "User:*";

kafka_enum! {
    Operation {
        All = 2, Read = 3, Write = 4, Create = 5, Delete = 6, Alter = 7, Describe = 8, ClusterAction = 9,
        DescribeConfigs = 10, AlterConfigs = 11, IdempotentWrite = 12, CreateTokens = 13, DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
}

kafka_enum! {
    ResourceType { Topic = 2, Group = 3, Cluster = 4, TransactionalId = 5, DelegationToken = 6, User = 7 }
}

kafka_enum! {
    PatternType { Literal = 3, Prefixed = 4 }
}

kafka_enum! {
    PermissionType { Deny = 2, Allow = 3 }
}

/// ACLs are ordered by their pattern first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub resource_type: ResourceType,
    /// The name of the resource, or its prefix.
    pub name: String,
    pub pattern_type: PatternType,
    /// `Type:name`.
    pub principal: String,
    pub host: Host,
    pub operation: Operation,
    pub permission: PermissionType,
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum InvalidAcl {
    #[error("The name of the cluster resource must be {CLUSTER_NAME}.")]
    ClusterName,
    #[error("The resource name is empty.")]
    EmptyName,
    #[error("The principal lacks its type: write it as User:NAME.")]
    Principal,
    #[error("Resource names, principals and hosts have at most {NAME_BYTES_MAX} bytes.")]
    TooLong,
}

impl Acl {
    /// Checks that the ACL can be created.
    ///
    /// # Errors
    /// [`InvalidAcl`].
    pub fn validate(&self) -> Result<(), InvalidAcl> {
        if self.resource_type == ResourceType::Cluster && self.name != CLUSTER_NAME {
            Err(InvalidAcl::ClusterName)
        } else if self.name.is_empty() {
            Err(InvalidAcl::EmptyName)
        } else if !self.principal.contains(':') {
            Err(InvalidAcl::Principal)
        } else if [&self.name, &self.principal, self.host.as_str()]
            .iter()
            .any(|text| text.len() > NAME_BYTES_MAX)
        {
            Err(InvalidAcl::TooLong)
        } else {
            Ok(())
        }
    }

    /// Returns whether the pattern matches the resource `name` of its type.
    #[must_use]
    pub fn matches_name(&self, name: &str) -> bool {
        self.prefix().map_or(self.name == name, |prefix| name.starts_with(prefix))
    }

    /// Returns the prefix of the matching names, which is empty for the wildcard; `None` if only one name matches.
    #[must_use]
    pub fn prefix(&self) -> Option<&str> {
        match self.pattern_type {
            PatternType::Prefixed => Some(&self.name),
            PatternType::Literal => (self.name == WILDCARD).then_some(""),
        }
    }
}

/// Escapes the names, for logs and terminals.
impl fmt::Display for Acl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource_type, name, principal, operation, permission, .. } = self;
        let prefix = if self.pattern_type == PatternType::Prefixed { " prefix" } else { "" };
        write!(formatter, "{permission} {principal:?} to {operation} {resource_type}{prefix} {name:?}")?;
        match self.host.as_str() {
            WILDCARD => Ok(()),
            host => write!(formatter, " from {host:?}"),
        }
    }
}
