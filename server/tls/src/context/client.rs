//! The configuration of a client.

use std::sync::Arc;

use quorate_security::{InvalidProperty, Properties};
use rustls::{ClientConfig, client::Resumption};

use super::{
    settings::{CIPHER_SUITES, Settings},
    verifier::ServerVerifier,
};
use crate::stores::{KeyStore, TrustStore};

pub(super) fn config(
    properties: &Properties,
    settings: &Settings,
    key_store: Option<&KeyStore>,
    trust_store: Option<&TrustStore>,
) -> Result<Arc<ClientConfig>, InvalidProperty> {
    let trust_store = match trust_store {
        Some(store) => store.clone(),
        None => TrustStore::of_system(properties)?,
    };
    let builder = ClientConfig::builder_with_provider(settings.provider.clone())
        .with_protocol_versions(&settings.versions)
        .map_err(|error| properties.invalid(CIPHER_SUITES, error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier::new(trust_store, settings)));
    let mut config = match key_store {
        Some(store) => builder.with_client_cert_resolver(store.resolver()),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

pub(super) fn check_certificate(key_store: &KeyStore) -> Result<(), InvalidProperty> {
    if key_store.certificate.for_clients {
        return Ok(());
    }
    Err(key_store.invalid("lacks the extended key usage clientAuth; issue it with that usage"))
}
