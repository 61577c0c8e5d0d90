//! The messages of the security commands, which snapshots use too. Field numbers are persisted and never reused.

use std::fmt;

use prost::Message;
use quorate_consensus::runtime::Rng;

use super::{
    acl::{Acl, Operation, PatternType, PermissionType, ResourceType},
    host::Host,
    quotas::{EntityName, QuotaEntity, QuotaKey},
    users::{ScramCredential, ScramMechanism, SecretBytes},
};

/// The ACLs to create or to delete, all or none.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AclList {
    #[prost(message, repeated, tag = "1")]
    pub(crate) acls: Vec<AclRecord>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct AclRecord {
    #[prost(int32, tag = "1")]
    resource_type: i32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(int32, tag = "3")]
    pattern_type: i32,
    #[prost(string, tag = "4")]
    principal: String,
    #[prost(string, tag = "5")]
    host: String,
    #[prost(int32, tag = "6")]
    operation: i32,
    #[prost(int32, tag = "7")]
    permission: i32,
}

/// Changes of credentials, all or none.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AlterUsers {
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<CredentialChange>,
    /// Becomes the secret of the cluster if it has none yet.
    #[prost(message, optional, tag = "2")]
    pub secret: Option<SecretBytes>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct CredentialChange {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(int32, tag = "2")]
    mechanism: i32,
    /// `None` deletes the credential, which must exist.
    #[prost(message, optional, tag = "3")]
    pub credential: Option<ScramCredential>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct AlterToken {
    #[prost(string, tag = "1")]
    pub id: String,
    /// The new expiry, which the maximum of the token limits.
    #[prost(int64, tag = "2")]
    pub expiry_ms: i64,
    /// Removes the token, so that its end does not depend on the clocks of brokers.
    #[prost(bool, tag = "3")]
    pub removes: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RemoveExpiredTokens {
    #[prost(int64, tag = "1")]
    pub now_ms: i64,
}

/// Changes of the quotas of one entity, all or none.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AlterQuotas {
    #[prost(message, optional, tag = "1")]
    user: Option<NameRecord>,
    #[prost(message, optional, tag = "2")]
    client_id: Option<NameRecord>,
    #[prost(message, optional, tag = "3")]
    ip: Option<NameRecord>,
    #[prost(message, repeated, tag = "4")]
    changes: Vec<QuotaChange>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct NameRecord {
    /// `None` is the default entity.
    #[prost(string, optional, tag = "1")]
    name: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct QuotaChange {
    #[prost(int32, tag = "1")]
    key: i32,
    /// The bits of a double. `None` removes the quota.
    #[prost(fixed64, optional, tag = "2")]
    value: Option<u64>,
}

impl<'a> FromIterator<&'a Acl> for AclList {
    fn from_iter<I: IntoIterator<Item = &'a Acl>>(acls: I) -> Self {
        Self { acls: acls.into_iter().map(AclRecord::from).collect() }
    }
}

impl From<&Acl> for AclRecord {
    fn from(acl: &Acl) -> Self {
        Self {
            resource_type: acl.resource_type.code().into(),
            name: acl.name.clone(),
            pattern_type: acl.pattern_type.code().into(),
            principal: acl.principal.clone(),
            host: acl.host.as_str().to_owned(),
            operation: acl.operation.code().into(),
            permission: acl.permission.code().into(),
        }
    }
}

impl AclRecord {
    /// Returns `None` for an invalid ACL. It may be a denial, so the caller must not skip it.
    pub(crate) fn acl(self) -> Option<Acl> {
        let acl = Acl {
            resource_type: ResourceType::from_field(self.resource_type)?,
            name: self.name,
            pattern_type: PatternType::from_field(self.pattern_type)?,
            principal: self.principal,
            host: Host::parse(&self.host).ok()?,
            operation: Operation::from_field(self.operation)?,
            permission: PermissionType::from_field(self.permission)?,
        };
        acl.validate().is_ok().then_some(acl)
    }
}

impl AlterUsers {
    #[must_use]
    pub fn new(changes: Vec<CredentialChange>, rng: &Rng) -> Self {
        Self { changes, secret: Some(SecretBytes::new(rng.bytes::<32>().to_vec())) }
    }
}

impl CredentialChange {
    #[must_use]
    pub fn new(user: &str, mechanism: ScramMechanism, credential: Option<ScramCredential>) -> Self {
        Self { user: user.to_owned(), mechanism: mechanism.code().into(), credential }
    }

    /// Returns `None` for an unknown mechanism.
    #[must_use]
    pub fn mechanism(&self) -> Option<ScramMechanism> {
        ScramMechanism::from_field(self.mechanism)
    }
}

/// Describes the change for logs, without its hashes.
impl fmt::Display for CredentialChange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = if self.credential.is_some() { "set" } else { "deleted" };
        let mechanism = self.mechanism().map_or("unknown", ScramMechanism::name);
        write!(formatter, "{action} the {mechanism} credential of user {:?}", self.user)
    }
}

impl AlterQuotas {
    /// A change without a value removes its quota.
    #[must_use]
    pub fn new(entity: &QuotaEntity, changes: impl IntoIterator<Item = (QuotaKey, Option<f64>)>) -> Self {
        let [user, client_id, ip] = [&entity.user, &entity.client_id, &entity.ip].map(|name| {
            name.as_ref().map(|name| match name {
                EntityName::Default => NameRecord { name: None },
                EntityName::Named(name) => NameRecord { name: Some(name.to_string()) },
            })
        });
        let changes = changes
            .into_iter()
            .map(|(key, value)| QuotaChange { key: key.code().into(), value: value.map(f64::to_bits) });
        Self { user, client_id, ip, changes: changes.collect() }
    }

    #[must_use]
    pub fn entity(&self) -> QuotaEntity {
        let [user, client_id, ip] = [&self.user, &self.client_id, &self.ip].map(|record| {
            let name = record.as_ref()?.name.as_deref();
            Some(name.map_or(EntityName::Default, |name| EntityName::Named(name.into())))
        });
        QuotaEntity { user, client_id, ip }
    }

    /// Returns `None` if a key is unknown.
    #[must_use]
    pub fn changes(&self) -> Option<Vec<(QuotaKey, Option<f64>)>> {
        let decode = |change: &QuotaChange| {
            Some((QuotaKey::from_field(change.key)?, change.value.map(f64::from_bits)))
        };
        self.changes.iter().map(decode).collect()
    }
}
