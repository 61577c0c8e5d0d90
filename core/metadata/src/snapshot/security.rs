//! The records of ACLs, users, delegation tokens and quotas: one for each item.

use std::sync::Arc;

use prost::{Message, Oneof};
use quorate_consensus::ids::LogIndex;

use crate::security::{
    AlterQuotas, CredentialChange, DelegationToken, SecretBytes, SecurityMetadata, commands::AclRecord,
};

#[derive(Clone, PartialEq, Message)]
pub(super) struct SecurityRecord {
    #[prost(oneof = "Item", tags = "1, 2, 3, 4, 5")]
    item: Option<Item>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Item {
    #[prost(message, tag = "1")]
    Header(Header),
    #[prost(message, tag = "2")]
    Acl(AclRecord),
    #[prost(message, tag = "3")]
    Credential(CredentialChange),
    #[prost(message, tag = "4")]
    Token(DelegationToken),
    #[prost(message, tag = "5")]
    Quotas(AlterQuotas),
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(message, optional, tag = "2")]
    secret: Option<SecretBytes>,
    #[prost(bool, tag = "3")]
    has_first_users: bool,
}

pub(super) type SecurityRecords = Box<dyn Iterator<Item = SecurityRecord> + Send + Sync>;

/// Returns no record before the first security command, so that earlier releases read the snapshot.
pub(super) fn records(security: &SecurityMetadata) -> SecurityRecords {
    let SecurityMetadata { version, acls, users, tokens, quotas, secret, has_first_users } = security;
    let header =
        Header { version: version.0, secret: Some(secret.clone()), has_first_users: *has_first_users };
    let header = (version.0 > 0).then_some(Item::Header(header));
    let acls = acls.to_iter().map(|acl| Item::Acl(acl.as_ref().into()));
    let users = users.to_iter().flat_map(|(user, credentials)| {
        credentials.into_iter().map(move |(mechanism, credential)| {
            Item::Credential(CredentialChange::new(&user, mechanism, Some(Arc::unwrap_or_clone(credential))))
        })
    });
    let tokens = tokens.clone().into_iter().map(|(_, token)| Item::Token(Arc::unwrap_or_clone(token)));
    let quotas = quotas.clone().into_iter().map(|(entity, quotas)| {
        Item::Quotas(AlterQuotas::new(&entity, quotas.iter().map(|(key, value)| (key, Some(value)))))
    });
    let items = header.into_iter().chain(acls).chain(users).chain(tokens).chain(quotas);
    Box::new(items.map(|item| SecurityRecord { item: Some(item) }))
}

impl SecurityRecord {
    /// Returns `None` for an unknown or invalid item.
    pub(super) fn add_to(self, security: &mut SecurityMetadata) -> Option<()> {
        match self.item? {
            Item::Header(header) => {
                security.version = LogIndex(header.version);
                security.secret = header.secret?;
                security.has_first_users = header.has_first_users;
            }
            Item::Acl(record) => {
                security.acls.insert(record.acl()?);
            }
            Item::Credential(record) => {
                security.users.set(&record.user, record.mechanism()?, Some(record.credential?));
            }
            Item::Token(token) => {
                security.tokens.insert(token.id.as_str().into(), Arc::new(token));
            }
            Item::Quotas(record) => {
                let quotas = security.quotas.entry(record.entity()).or_default();
                record.changes()?.into_iter().for_each(|(key, value)| quotas.set(key, value));
            }
        }
        Some(())
    }
}
