//! The server's side of OAUTHBEARER.

use quorate_metadata::configs::keys;

use super::{claims::ExpectedClaims, key_cache::KeyCache, message};
use crate::{
    InvalidProperty, Properties,
    jaas::Module,
    sasl::{
        config,
        identity::{Failure, Identity, check_authorization_id},
        login_module,
    },
};

pub const JWKS_URL_KEY: &str = keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.key.name;

/// Validates the tokens of one listener.
#[derive(Debug)]
pub struct Validator {
    pub keys: KeyCache,
    /// The configs of the mechanism, for the task that fetches the keys.
    pub properties: Properties,
    /// Has the `ssl.*` options for the identity provider.
    pub module: Module,
    expected: ExpectedClaims,
}

impl Validator {
    /// True if the keys must be refreshed before the client's message can be judged.
    #[must_use]
    pub fn lacks_key_of(&self, message: &[u8]) -> bool {
        let parsed = str::from_utf8(message).ok().and_then(message::parse);
        parsed.is_some_and(|(_, token)| self.keys.current().lacks_key_of(token))
    }

    pub(crate) fn read(properties: &Properties, module: Module) -> Result<Self, InvalidProperty> {
        if config::text(properties, JWKS_URL_KEY).is_none() {
            let reason = "unsecured JWTs are not supported: set the URL of the identity provider's keys";
            return Err(properties.invalid(JWKS_URL_KEY, reason));
        }
        if module.options_after("unsecuredValidator").next().is_some() {
            let reason = "unsecured JWTs are not supported: remove the options unsecuredValidator*";
            return Err(properties.invalid(login_module::KEY, reason));
        }
        let expected = ExpectedClaims::read(properties)?;
        Ok(Self { keys: KeyCache::default(), properties: properties.clone(), module, expected })
    }

    pub(crate) fn verify(&self, message: &str, now_ms: i64) -> Result<Identity, Failure> {
        let (authorization_id, token) =
            message::parse(message).ok_or_else(|| Failure::new("malformed OAUTHBEARER message"))?;
        let claims = self.keys.current().verify(token).map_err(Failure::new)?;
        let identity = self.expected.check(&claims, now_ms)?;
        check_authorization_id(&authorization_id, identity.principal.name())?;
        Ok(identity)
    }
}
