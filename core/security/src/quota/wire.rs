//! Validates the entities, changes and filters of AlterClientQuotas and DescribeClientQuotas (KIP-546).

use std::net::IpAddr;

use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey};
use quorate_protocol::{
    bodies::{
        DescribeClientQuotasRequest,
        alter_client_quotas_request::{EntityData, OpData},
    },
    errors::ErrorCode,
};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// Kafka accepts a value this close to a whole number as one.
const WHOLE_NUMBER_TOLERANCE: f64 = 1e-6;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuota {
    #[error("The entity needs a user, a client-id or an ip.")]
    NoEntity,
    #[error("Unknown entity type {0:?}: use user, client-id or ip.")]
    EntityType(String),
    #[error("Unknown entity type {0:?} in the filter: use user, client-id or ip.")]
    FilterType(String),
    #[error("An ip cannot be combined with a user or a client-id.")]
    Combination,
    #[error("The name of an entity is empty. The default entity has a null name.")]
    EmptyName,
    #[error("{0:?} is not an IP address. Host names are not resolved.")]
    Address(String),
    #[error("{0:?} is given twice.")]
    Duplicate(String),
    #[error("The request names this entity twice.")]
    DuplicateEntity,
    #[error(
        "{0:?} is no quota of this entity. An ip has connection_creation_rate; the others have producer_byte_rate, \
         consumer_byte_rate, request_percentage and controller_mutation_rate."
    )]
    Key(String),
    #[error("{0} must be greater than 0.")]
    NotPositive(&'static str),
    #[error("{0} must be a whole number from 1 to {1}.")]
    NotWhole(&'static str, i64),
    #[error("Match type 0 needs a name, 1 and 2 take none, and there are no others.")]
    MatchType,
}

impl InvalidQuota {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::FilterType(name) if !name.is_empty() => ErrorCode::UNSUPPORTED_VERSION,
            _ => ErrorCode::INVALID_REQUEST,
        }
    }
}

/// Reads an entity. An address gets the form in which connections look it up.
///
/// # Errors
/// [`InvalidQuota`].
pub fn entity(parts: &[EntityData]) -> Result<QuotaEntity, InvalidQuota> {
    let mut entity = QuotaEntity::default();
    for EntityData { entity_type, entity_name, .. } in parts {
        let part = match entity_type.as_str() {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            other => return Err(InvalidQuota::EntityType(excerpt(other))),
        };
        *part = Some(match entity_name.as_deref() {
            None => EntityName::Default,
            Some("") => return Err(InvalidQuota::EmptyName),
            Some(name) => {
                stored_name(entity_type, name).ok_or_else(|| InvalidQuota::Address(excerpt(name)))?
            }
        });
    }
    match (entity.ip.is_some(), entity.user.is_some() || entity.client_id.is_some()) {
        (false, false) => Err(InvalidQuota::NoEntity),
        (true, true) => Err(InvalidQuota::Combination),
        _ => Ok(entity),
    }
}

/// The entity types of an entity with their names.
pub fn parts(entity: &QuotaEntity) -> impl Iterator<Item = (&'static str, &EntityName)> {
    let parts = [(CLIENT_ID, &entity.client_id), (IP, &entity.ip), (USER, &entity.user)];
    parts.into_iter().filter_map(|(entity_type, name)| Some((entity_type, name.as_ref()?)))
}

/// Reads the changes of an entity; `None` removes a quota. Removing an unknown key has no effect, as in Kafka.
///
/// # Errors
/// [`InvalidQuota`].
pub fn changes(entity: &QuotaEntity, ops: &[OpData]) -> Result<Vec<(QuotaKey, Option<f64>)>, InvalidQuota> {
    let applies = |key: &QuotaKey| (*key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
    let mut changes = Vec::new();
    for op in ops {
        match QuotaKey::VALUES.into_iter().filter(applies).find(|key| key.name() == op.key.as_str()) {
            None if op.remove => {}
            None => return Err(InvalidQuota::Key(excerpt(&op.key))),
            Some(key) if changes.iter().any(|(earlier, _)| *earlier == key) => {
                return Err(InvalidQuota::Duplicate(excerpt(&op.key)));
            }
            Some(key) if op.remove => changes.push((key, None)),
            Some(key) => changes.push((key, Some(limit(key, op.value)?))),
        }
    }
    Ok(changes)
}

/// Selects the entities that DescribeClientQuotas returns.
#[derive(Debug)]
pub struct Filter<'a> {
    /// Entity types with a name; `None` matches every name, and the default.
    components: Vec<(&'a str, Option<EntityName>)>,
    /// Excludes entities with further types.
    is_strict: bool,
}

impl<'a> Filter<'a> {
    /// # Errors
    /// [`InvalidQuota`].
    pub fn new(request: &'a DescribeClientQuotasRequest) -> Result<Self, InvalidQuota> {
        let mut components = Vec::new();
        for component in &request.components {
            let entity_type = component.entity_type.as_str();
            if ![USER, CLIENT_ID, IP].contains(&entity_type) {
                return Err(InvalidQuota::FilterType(excerpt(entity_type)));
            }
            if components.iter().any(|(earlier, _)| *earlier == entity_type) {
                return Err(InvalidQuota::Duplicate(excerpt(entity_type)));
            }
            let name = match (component.match_type, component._match.as_deref()) {
                (MATCH_NAME, Some(name)) => {
                    Some(stored_name(entity_type, name).unwrap_or_else(|| EntityName::Named(name.into())))
                }
                (MATCH_DEFAULT, None) => Some(EntityName::Default),
                (MATCH_ANY, None) => None,
                _ => return Err(InvalidQuota::MatchType),
            };
            components.push((entity_type, name));
        }
        if components.len() > 1 && components.iter().any(|(entity_type, _)| *entity_type == IP) {
            return Err(InvalidQuota::Combination);
        }
        Ok(Self { components, is_strict: request.strict })
    }

    #[must_use]
    pub fn matches(&self, entity: &QuotaEntity) -> bool {
        let has = |(wanted_type, wanted): &(&str, Option<EntityName>)| {
            let part = parts(entity).find(|(entity_type, _)| entity_type == wanted_type);
            part.is_some_and(|(_, name)| wanted.as_ref().is_none_or(|wanted| wanted == name))
        };
        self.components.iter().all(has) && (!self.is_strict || parts(entity).count() == self.components.len())
    }
}

/// `None` for an ip that is no address.
fn stored_name(entity_type: &str, name: &str) -> Option<EntityName> {
    if entity_type != IP {
        return Some(EntityName::Named(name.into()));
    }
    let bare = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(name);
    Some(EntityName::Named(bare.parse::<IpAddr>().ok()?.to_canonical().to_string().into()))
}

fn limit(key: QuotaKey, value: f64) -> Result<f64, InvalidQuota> {
    if value.is_nan() || value <= 0.0 {
        return Err(InvalidQuota::NotPositive(key.name()));
    }
    let max = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => i64::MAX,
        QuotaKey::ConnectionCreationRate => i32::MAX.into(),
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => return Ok(value),
    };
    let whole = value.round().clamp(1.0, max as f64);
    if (value - whole).abs() > WHOLE_NUMBER_TOLERANCE {
        return Err(InvalidQuota::NotWhole(key.name(), max));
    }
    Ok(value)
}

/// The start of a client's text, so that a message fits its field.
fn excerpt(text: &str) -> String {
    format!("{text:.100}")
}

#[cfg(test)]
#[path = "wire_test.rs"]
mod tests;
