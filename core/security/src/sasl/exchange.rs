//! The server's side of an authentication, for all mechanisms. A step changes nothing, so it can be repeated.

use std::sync::Arc;

use quorate_metadata::security::{ScramMechanism, SecurityMetadata};

use super::{
    identity::{Failure, Identity},
    oauth::Validator,
    plain,
    scram::{Challenge, NONCE_BYTES, encode_nonce},
    token_key::TokenKey,
};

/// The state before a client's next message.
#[derive(Clone, Debug)]
pub struct Exchange(State);

#[derive(Clone, Debug)]
enum State {
    Plain(Arc<plain::Users>),
    ScramFirst(ScramMechanism),
    ScramFinal(Arc<Challenge>),
    OAuth(Arc<Validator>),
}

/// The state of the node at one step.
pub struct Inputs {
    pub metadata: Arc<SecurityMetadata>,
    pub token_key: Option<TokenKey>,
    /// Milliseconds since 1970.
    pub now_ms: i64,
    /// From a cryptographic source.
    pub random: [u8; NONCE_BYTES],
}

/// The server's next message, and the state after it.
pub enum Step {
    Challenge(String, Exchange),
    Success(String, Identity),
}

impl Exchange {
    /// Evaluates a client's message.
    pub fn step(&self, message: &[u8], inputs: &Inputs) -> Result<Step, Failure> {
        let message = str::from_utf8(message).map_err(|_| Failure::new("the SASL message is not UTF-8"))?;
        Ok(match &self.0 {
            State::Plain(users) => Step::Success(String::new(), users.verify(message)?),
            State::OAuth(validator) => {
                Step::Success(String::new(), validator.verify(message, inputs.now_ms)?)
            }
            State::ScramFirst(mechanism) => {
                let challenge =
                    Challenge::new(*mechanism, message, &encode_nonce(inputs.random), &inputs.metadata)?;
                Step::Challenge(challenge.message().to_owned(), Self(State::ScramFinal(Arc::new(challenge))))
            }
            State::ScramFinal(challenge) => {
                let (message, identity) =
                    challenge.verify(message, &inputs.metadata, inputs.token_key.as_ref(), inputs.now_ms)?;
                Step::Success(message, identity)
            }
        })
    }

    /// True if the next step may take a millisecond or more: it verifies a signature or derives a key.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        match &self.0 {
            State::Plain(_) | State::ScramFirst(_) => false,
            State::ScramFinal(challenge) => challenge.is_for_token(),
            State::OAuth(_) => true,
        }
    }

    /// The validator, if the mechanism is OAUTHBEARER.
    #[must_use]
    pub fn validator(&self) -> Option<&Arc<Validator>> {
        if let State::OAuth(validator) = &self.0 { Some(validator) } else { None }
    }

    pub(super) fn plain_users(&self) -> Option<&plain::Users> {
        if let State::Plain(users) = &self.0 { Some(users) } else { None }
    }

    pub(super) fn plain(users: plain::Users) -> Self {
        Self(State::Plain(Arc::new(users)))
    }

    pub(super) fn scram(mechanism: ScramMechanism) -> Self {
        Self(State::ScramFirst(mechanism))
    }

    pub(super) fn oauth(validator: Validator) -> Self {
        Self(State::OAuth(Arc::new(validator)))
    }
}
