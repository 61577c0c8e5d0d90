//! The age of the credentials that a login is verified with.
//!
//! A node that starts without a controller has the users and tokens of its last run, which may have been revoked since. It admits
//! only other nodes then, and serves them only the requests of a recovery.

use quorate_protocol::apis::ApiKey;

use crate::{
    broker::{Broker, ControllerLocation},
    handler::request::ConnectionContext,
    security::{Principal, sasl::scram},
};

pub(super) const RECOVERY_APIS: [ApiKey; 4] =
    [ApiKey::API_VERSIONS, ApiKey::DESCRIBE_GENERATION, ApiKey::FETCH_IMAGE, ApiKey::LIST_LOGS];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Credentials {
    /// A failed login is final.
    Current,
    /// New users may be missing.
    Incomplete,
    /// They are those of an earlier run.
    Outdated,
}

impl Credentials {
    pub(super) fn of_image(broker: &Broker) -> Self {
        if !broker.has_current_image() {
            return Self::Outdated;
        }
        let is_complete = if broker.config.roles.broker {
            broker.was_unfenced()
        } else {
            // The first users precede the first registration.
            !broker.image().brokers.is_empty()
                && *broker.controller_location().borrow() != ControllerLocation::Unknown
        };
        if is_complete { Self::Current } else { Self::Incomplete }
    }

    /// True if a peer with a correct proof gets a session.
    pub(super) async fn admit(
        self,
        broker: &Broker,
        context: &ConnectionContext,
        principal: &Principal,
    ) -> bool {
        if self != Self::Outdated {
            return true;
        }
        let Some((_, password)) =
            broker.security.own_account(&context.listener).filter(|(own, _)| own == principal)
        else {
            return context.is_known_node(&broker.security, principal);
        };
        // Another password in this node's file shows that the stored one was replaced.
        let (metadata, principal, password) =
            (broker.image().security.clone(), principal.clone(), password.clone());
        let is_stored = move || scram::verify_password(&metadata, principal.name(), password.expose());
        broker.runtime.tasks.run_blocking(is_stored).await.unwrap_or(false)
    }
}
