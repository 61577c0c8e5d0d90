//! The configuration of a client.

use std::sync::Arc;

use quorate_metadata::configs::keys;
use quorate_security::{InvalidProperty, Properties};
use rustls::{ClientConfig, client::Resumption};

use super::settings::Settings;
use crate::{stores::KeyStore, verification::ServerVerifier};

pub(super) fn config(
    properties: &Properties,
    settings: &Settings,
    key_store: Option<&Arc<KeyStore>>,
    verifier: ServerVerifier,
) -> Result<Arc<ClientConfig>, InvalidProperty> {
    let builder = ClientConfig::builder_with_provider(settings.provider.clone())
        .with_protocol_versions(&settings.versions)
        .map_err(|error| properties.invalid(keys::SSL_CIPHER_SUITES.name, error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match key_store {
        Some(store) => builder.with_client_cert_resolver(store.clone()),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
