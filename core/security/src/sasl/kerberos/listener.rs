//! The server's side of GSSAPI. The process implements it, because the library reads files and the clock.

use std::{ops::ControlFlow, pin::Pin, sync::Arc, time::Duration};

use quorate_metadata::configs::keys;

use crate::{
    InvalidProperty, Principal, Properties,
    sasl::{config, identity::Failure, login_module, mechanism::GSSAPI},
};

/// Verifies tickets with the keytab of a listener.
pub trait Acceptor: Send + Sync {
    /// Returns the state before a client's first message. Does not block.
    fn begin(self: Arc<Self>) -> Box<dyn Negotiation>;

    /// The user to which the rules map the listener's own principal.
    fn own_principal(&self) -> Option<&Principal>;
}

/// The next challenge, or the user.
pub type Outcome = Result<ControlFlow<Principal, Vec<u8>>, Refusal>;

/// One login.
pub trait Negotiation: Send {
    /// Evaluates a client's message. The caller limits the time.
    fn step(&mut self, message: Vec<u8>) -> Pin<Box<dyn Future<Output = Outcome> + Send + '_>>;
}

#[derive(Debug)]
#[non_exhaustive]
pub struct Refusal {
    pub failure: Failure,
    /// The connection closes without SASL_AUTHENTICATION_FAILED, after which a client would not retry.
    pub is_retriable: bool,
}

impl Refusal {
    #[must_use]
    pub fn fatal(failure: Failure) -> Self {
        Self { failure, is_retriable: false }
    }

    #[must_use]
    pub fn retriable(failure: Failure) -> Self {
        Self { failure, is_retriable: true }
    }
}

/// The settings of a listener for GSSAPI.
#[non_exhaustive]
pub struct Listener {
    pub acceptor: Arc<dyn Acceptor>,
    /// `connections.max.reauth.ms`; `None` without a limit. As in Kafka, a session may outlast its ticket.
    pub lifetime_max: Option<Duration>,
}

impl Listener {
    /// Returns `None`, and does not call `load`, unless the listener enables GSSAPI.
    pub fn read(
        listener: &Properties,
        load: impl FnOnce(&Properties) -> Result<Arc<dyn Acceptor>, InvalidProperty>,
    ) -> Result<Option<Self>, InvalidProperty> {
        if !login_module::selects_kerberos(listener, keys::SASL_ENABLED_MECHANISMS.name) {
            return Ok(None);
        }
        let max = config::milliseconds_of(&listener.of_mechanism(GSSAPI), keys::CONNECTIONS_MAX_REAUTH_MS)?;
        Ok(Some(Self { acceptor: load(listener)?, lifetime_max: Some(max).filter(|max| !max.is_zero()) }))
    }
}
