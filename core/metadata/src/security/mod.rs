//! ACLs, SCRAM users, delegation tokens and client quotas as a part of the image.

mod acl;
mod acl_filter;
mod acl_index;
pub(crate) mod commands;
mod host;
mod kafka_enum;
mod permissions;
mod quotas;
mod tokens;
mod trie;
mod users;

use std::sync::Arc;

pub use acl::{
    Acl, CLUSTER_NAME, InvalidAcl, Operation, PatternType, PermissionType, ResourceType, WILDCARD_PRINCIPAL,
};
pub use acl_filter::{AclFilter, PatternFilter};
pub use acl_index::Acls;
pub use commands::{AclList, AlterQuotas, AlterToken, AlterUsers, CredentialChange, RemoveExpiredTokens};
pub use host::{AddressBits, Host, InvalidHost};
use imbl::OrdMap;
pub use permissions::{AccessPolicy, Permission, Permissions};
use quorate_consensus::ids::LogIndex;
pub use quotas::{EntityName, QuotaEntity, QuotaKey, Quotas};
pub use tokens::DelegationToken;
pub use users::{InvalidCredential, ScramCredential, ScramMechanism, SecretBytes, Users};

/// The literal name that matches every resource, and the host that matches every address.
pub const WILDCARD: &str = "*";

/// Limits the names of resources, principals, hosts, users and quota entities. A distinguished name has a few hundred bytes.
pub const NAME_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityMetadata {
    /// The last entry that has applied a security command; 0 if none. A cached decision is valid while it is unchanged.
    pub version: LogIndex,
    pub acls: Acls,
    pub users: Users,
    /// Tokens by id. Expired ones remain until the controller removes them.
    pub tokens: OrdMap<Arc<str>, Arc<DelegationToken>>,
    /// Entities without a quota have no entry.
    pub quotas: OrdMap<QuotaEntity, Quotas>,
    /// Random bytes from which every broker derives the same salt for an unknown user. Empty until a user is created.
    pub secret: SecretBytes,
    /// The users of `quorate.first.users.file` have been created.
    pub has_first_users: bool,
}
