//! Lists and alters the quotas of clients.

use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey};
use quorate_protocol::{
    bodies::{
        AlterClientQuotasRequest, DescribeClientQuotasRequest,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
        text,
    },
    errors::ErrorCode,
};

pub use crate::released::quotas::*;
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

pub fn parse_value(text: &str) -> Result<f64, String> {
    let value = text.parse().ok().filter(|value: &f64| value.is_finite() && *value > 0.0);
    value.ok_or_else(|| "the value must be a number above 0, without a unit".to_owned())
}

/// Returns all quotas, ordered by their entities.
pub async fn list(cluster: &mut ClusterClient) -> Result<Vec<(QuotaEntity, QuotaKey, f64)>, AttemptError> {
    let response = cluster.send(&DescribeClientQuotasRequest::default()).await?;
    AttemptError::check(ErrorCode(response.error_code), "quotas", response.error_message.as_deref())?;
    let mut quotas = Vec::new();
    for entry in response.entries.unwrap_or_default() {
        let part = |kind: &str| {
            let part = entry.entity.iter().find(|part| part.entity_type.as_str() == kind)?;
            let name = part.entity_name.as_deref();
            Some(name.map_or(EntityName::Default, |name| EntityName::Named(name.into())))
        };
        let entity = QuotaEntity { user: part(USER), client_id: part(CLIENT_ID), ip: part(IP) };
        for quota in &entry.values {
            quotas.extend(QuotaKey::from_name(&quota.key).map(|key| (entity.clone(), key, quota.value)));
        }
    }
    quotas.sort_by(|one, other| (&one.0, one.1).cmp(&(&other.0, other.1)));
    Ok(quotas)
}

/// Sets the quotas that have a value in `changes`, and deletes those without one.
pub async fn try_alter(
    cluster: &mut ClusterClient,
    entity: &QuotaEntity,
    changes: impl IntoIterator<Item = (QuotaKey, Option<f64>)>,
) -> Result<(), Error> {
    let parts = [(USER, &entity.user), (CLIENT_ID, &entity.client_id), (IP, &entity.ip)];
    let parts = parts.into_iter().filter_map(|(kind, name)| {
        let name = match name.as_ref()? {
            EntityName::Default => None,
            EntityName::Named(name) => Some(text(&**name)),
        };
        Some(EntityData::default().with_entity_type(text(kind)).with_entity_name(name))
    });
    let changes = changes.into_iter().map(|(key, value)| {
        OpData::default()
            .with_key(text(key.name()))
            .with_value(value.unwrap_or(0.0))
            .with_remove(value.is_none())
    });
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(changes.collect());
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let subject = format!("quotas of {entity}");
    let altered = cluster.with_retries(async |cluster| {
        cluster.send_to_controller(&request).await?.entries.iter().try_for_each(|result| {
            AttemptError::check(ErrorCode(result.error_code), &subject, result.error_message.as_deref())
        })
    });
    altered.await
}

/// Deletes the quotas of `keys`, or all of the entity if there is no key. Returns those that existed, at least one.
pub async fn try_delete(
    cluster: &mut ClusterClient,
    entity: &QuotaEntity,
    keys: &[QuotaKey],
) -> Result<Vec<(QuotaKey, f64)>, Error> {
    let mut found = cluster.with_retries(list).await?;
    found.retain(|(owner, key, _)| owner == entity && (keys.is_empty() || keys.contains(key)));
    if found.is_empty() {
        return Err(format!("{entity} has no such quota; 'quorate quota list' lists all quotas").into());
    }
    try_alter(cluster, entity, found.iter().map(|(_, key, _)| (*key, None))).await?;
    Ok(found.into_iter().map(|(_, key, value)| (key, value)).collect())
}
