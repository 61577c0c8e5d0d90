//! The quotas of clients (KIP-546).

use std::{fmt, sync::Arc};

use super::kafka_enum::kafka_enum;

kafka_enum! {
    QuotaKey {
        ProducerByteRate = 0 as "producer_byte_rate",
        ConsumerByteRate = 1 as "consumer_byte_rate",
        RequestPercentage = 2 as "request_percentage",
        ControllerMutationRate = 3 as "controller_mutation_rate",
        ConnectionCreationRate = 4 as "connection_creation_rate",
    }
}

/// The clients that a quota applies to: a user, a client id, both, or an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    pub user: Option<EntityName>,
    pub client_id: Option<EntityName>,
    pub ip: Option<EntityName>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntityName {
    /// Each name without a quota of its own.
    Default,
    Named(Arc<str>),
}

/// The quotas of one entity, as the bits of positive numbers; 0 if a key has none.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Quotas([u64; QuotaKey::VALUES.len()]);

impl Quotas {
    #[must_use]
    pub fn get(&self, key: QuotaKey) -> Option<f64> {
        self.0.get(key as usize).copied().filter(|bits| *bits != 0).map(f64::from_bits)
    }

    pub fn set(&mut self, key: QuotaKey, value: Option<f64>) {
        if let Some(bits) = self.0.get_mut(key as usize) {
            *bits = value.map_or(0, f64::to_bits);
        }
    }

    /// Returns whether `key` has a value that is not the one of `copied`, the quotas that a mirror has set.
    #[must_use]
    pub fn overrides(&self, copied: &Self, key: QuotaKey) -> bool {
        self.get(key).is_some_and(|value| copied.get(key) != Some(value))
    }

    pub fn iter(&self) -> impl Iterator<Item = (QuotaKey, f64)> {
        QuotaKey::VALUES.into_iter().filter_map(|key| Some((key, self.get(key)?)))
    }
}

impl fmt::Debug for Quotas {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter()).finish()
    }
}

/// Escapes the names, for logs and terminals.
impl fmt::Display for QuotaEntity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (kind, name) in [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)] {
            match name {
                Some(EntityName::Default) => write!(formatter, "{separator}the default {kind}")?,
                Some(EntityName::Named(name)) => write!(formatter, "{separator}{kind} {name:?}")?,
                None => continue,
            }
            separator = " with ";
        }
        Ok(())
    }
}
