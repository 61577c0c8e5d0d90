//! The security settings of a node. They hold its secrets, which `BrokerConfig` does not have.

use std::{net::IpAddr, sync::Arc};

use super::config::BrokerConfig;
use crate::security::{
    InvalidProperty, Properties,
    audit::{Audit, Event},
    sasl::TokenKey,
};

/// Authentication and authorization of a node. The default is an open node.
#[derive(Default)]
pub struct Security {
    audit: Option<Arc<dyn Audit>>,
    token_key: Option<TokenKey>,
}

impl Security {
    /// Reads the configs of a node's file.
    ///
    /// # Errors
    /// The first config that cannot be honoured.
    pub fn read(_config: &BrokerConfig, properties: &Properties) -> Result<Self, InvalidProperty> {
        Ok(Self { token_key: TokenKey::read(properties), ..Self::default() })
    }

    /// The key of delegation tokens; `None` if they are disabled.
    #[must_use]
    pub fn token_key(&self) -> Option<&TokenKey> {
        self.token_key.as_ref()
    }

    /// Sends logins, denials and changes to `audit`.
    #[must_use]
    pub fn with_audit(mut self, audit: Arc<dyn Audit>) -> Self {
        self.audit = Some(audit);
        self
    }

    /// Records an event of a connection from `peer`.
    pub fn audit(&self, peer: IpAddr, event: Event<'_>) {
        if let Some(audit) = &self.audit {
            audit.record(peer.to_canonical(), event);
        }
    }
}
