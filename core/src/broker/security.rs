//! The security settings of a node. They hold its secrets, which `BrokerConfig` does not have.

use std::{net::IpAddr, sync::Arc};

use super::config::BrokerConfig;
use crate::security::{
    InvalidProperty, Properties,
    audit::{Audit, Event},
};

/// Authentication and authorization of a node. The default is an open node.
#[derive(Default)]
pub struct Security {
    audit: Option<Arc<dyn Audit>>,
}

impl Security {
    /// Reads the configs of a node's file.
    ///
    /// # Errors
    /// The first config that cannot be honoured.
    pub fn read(_config: &BrokerConfig, _properties: &Properties) -> Result<Self, InvalidProperty> {
        Ok(Self::default())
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
