//! Finds the entity whose quota applies to a client.

use std::net::IpAddr;

use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey, SecurityMetadata};

/// Names that match a default are told apart by this many bytes. A client id may have 32 KiB.
const NAME_BYTES_MAX: usize = 255;

/// The names by which quotas apply to a request or a connection.
#[derive(Debug)]
pub struct Client(QuotaEntity);

impl Client {
    #[must_use]
    pub fn new(user: &str, client_id: &str) -> Self {
        Self(QuotaEntity { user: named(user), client_id: named(client_id), ip: None })
    }

    #[must_use]
    pub fn of_address(address: IpAddr) -> Self {
        Self(QuotaEntity { ip: named(&address.to_canonical().to_string()), ..QuotaEntity::default() })
    }

    /// Returns the most specific entity that has `key`, and its limit. The user ranks above the client id.
    pub(super) fn find(&self, metadata: &SecurityMetadata, key: QuotaKey) -> Option<(QuotaEntity, f64)> {
        for user in candidates(self.0.user.as_ref()) {
            for client_id in candidates(self.0.client_id.as_ref()) {
                for ip in candidates(self.0.ip.as_ref()) {
                    let entity = QuotaEntity { user: user.clone(), client_id: client_id.clone(), ip };
                    if let Some(limit) = metadata.quotas.get(&entity).and_then(|quotas| quotas.get(key)) {
                        return Some((entity, limit));
                    }
                }
            }
        }
        None
    }

    /// Replaces the defaults of `entity` with this client's names: a default gives each name an allowance of its own.
    pub(super) fn resolve(&self, entity: &QuotaEntity) -> QuotaEntity {
        let resolve = |matched: &Option<EntityName>, own: &Option<EntityName>| match (matched, own) {
            (Some(EntityName::Default), Some(EntityName::Named(name))) => {
                (0..=name.len().min(NAME_BYTES_MAX)).rev().find_map(|end| name.get(..end)).and_then(named)
            }
            _ => matched.clone(),
        };
        QuotaEntity {
            user: resolve(&entity.user, &self.0.user),
            client_id: resolve(&entity.client_id, &self.0.client_id),
            ip: resolve(&entity.ip, &self.0.ip),
        }
    }
}

fn named(name: &str) -> Option<EntityName> {
    Some(EntityName::Named(name.into()))
}

/// The name, the default, and no name.
fn candidates(name: Option<&EntityName>) -> impl Iterator<Item = Option<EntityName>> {
    name.into_iter().flat_map(|name| [Some(name.clone()), Some(EntityName::Default)]).chain([None])
}
