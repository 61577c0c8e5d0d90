//! The configuration of a listener.

use std::sync::Arc;

use quorate_metadata::configs::keys;
use quorate_security::{InvalidProperty, Principal, Properties};
use rustls::{
    ServerConfig,
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
};

use super::settings::{Settings, choice};
use crate::{
    error::HandshakeError,
    handshake,
    principal_mapping::MappingRules,
    stores::{KeyStore, TrustStore},
    verification::ClientVerifier,
};

/// The source of the principals of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// The client's certificate.
    Certificate,
    /// A login after the handshake. As in Kafka, `ssl.client.auth` then counts only with the listener's prefix.
    Sasl,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientAuth {
    None,
    Requested,
    Required,
}

pub(crate) struct Server {
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) client_auth: ClientAuth,
    /// `None` if certificates are not the source of principals.
    mapping: Option<MappingRules>,
}

impl Server {
    pub(super) fn new(
        properties: &Properties,
        settings: &Settings,
        authentication: Authentication,
        key_store: Option<&Arc<KeyStore>>,
        trust_store: impl FnOnce() -> Arc<TrustStore>,
    ) -> Result<Self, InvalidProperty> {
        let key_store = key_store.ok_or_else(|| {
            properties.invalid(
                keys::SSL_KEYSTORE_LOCATION.name,
                "a TLS listener needs a key store; `quorate secure` generates one",
            )
        })?;
        check_suites(key_store, settings)?;
        let mapping = MappingRules::parse(properties.get_or_default(keys::SSL_PRINCIPAL_MAPPING_RULES))
            .map_err(|error| properties.invalid(keys::SSL_PRINCIPAL_MAPPING_RULES.name, error))?;
        let client_auth = ClientAuth::read(properties, authentication)?;
        let mut config = ServerConfig::builder_with_provider(settings.provider.clone())
            .with_protocol_versions(&settings.versions)
            .map_err(|error| properties.invalid(keys::SSL_CIPHER_SUITES.name, error))?
            .with_client_cert_verifier(client_auth.verifier(trust_store))
            .with_cert_resolver(key_store.clone());
        config.ignore_client_order = true;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let mapping = (authentication == Authentication::Certificate).then_some(mapping);
        Ok(Self { config: Arc::new(config), client_auth, mapping })
    }

    pub(crate) fn principal(
        &self,
        session: &rustls::Connection,
    ) -> Result<Option<Principal>, HandshakeError> {
        let Some(mapping) = &self.mapping else { return Ok(None) };
        let Some(certificate) = handshake::peer_certificate(session)? else { return Ok(None) };
        let name =
            mapping.apply(&certificate.subject).ok_or(HandshakeError::Unmapped(certificate.subject))?;
        Ok(Some(Principal::user(&name)))
    }
}

impl ClientAuth {
    fn read(properties: &Properties, authentication: Authentication) -> Result<Self, InvalidProperty> {
        let key = keys::SSL_CLIENT_AUTH;
        let choices = [("none", Self::None), ("requested", Self::Requested), ("required", Self::Required)];
        let applies =
            authentication == Authentication::Certificate || properties.get_prefixed(key.name).is_some();
        let chosen = choice(properties, key.name, properties.non_empty_or_default(key), &choices)?;
        Ok(if applies { chosen } else { Self::None })
    }

    fn verifier(self, trust_store: impl FnOnce() -> Arc<TrustStore>) -> Arc<dyn ClientCertVerifier> {
        match self {
            Self::None => WebPkiClientVerifier::no_client_auth(),
            _ => Arc::new(ClientVerifier { store: trust_store(), is_required: self == Self::Required }),
        }
    }
}

fn check_suites(key_store: &KeyStore, settings: &Settings) -> Result<(), InvalidProperty> {
    let suites = &settings.provider.cipher_suites;
    let mut algorithms = key_store.entries().map(|entry| entry.key.key.algorithm());
    if algorithms.any(|algorithm| suites.iter().any(|suite| suite.usable_for_signature_algorithm(algorithm)))
    {
        return Ok(());
    }
    Err(key_store.invalid("has a type of key that fits no suite of ssl.cipher.suites; add one"))
}
