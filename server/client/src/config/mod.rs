//! The security settings of a client, from the file of `--command-config`.

mod copy;
mod file;
pub mod jaas_file;
pub(crate) mod profiles;
mod providers;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use quorate_metadata::{configs::keys, security::ScramMechanism};
use quorate_protocol::client::ClientError;
use quorate_sasl::LoginError;
use quorate_security::{
    Principal, Properties, Secret,
    client_keys::{SASL_MECHANISM, SASL_MECHANISMS, SECURITY_PROTOCOL},
    sasl::kerberos::GSSAPI,
};

pub use self::{
    file::{ClientFile, Format, create_private},
    profiles::{PROFILE_VARIABLE, has_implicit_profile},
    providers::{Providers, environment},
};
use crate::dial::Dialer;

/// The environment variable with the default of `--command-config`.
pub const VARIABLE: &str = "QUORATE_COMMAND_CONFIG";

/// The beginnings of the keys with which a client verifies brokers.
const TRUST_KEYS: [&str; 4] = ["ssl.truststore.", "ssl.ca.", "ssl.endpoint.", "enable.ssl."];

pub(crate) const REGISTRY_URL: &str = "schema.registry.url";

/// The beginnings of the keys of a schema registry's client. They have no effect on the connections to brokers.
const REGISTRY_KEYS: [&str; 3] = ["schema.registry.", "basic.auth.", "bearer.auth."];

/// Reads a client file for another server than a broker, such as a schema registry, and resolves the placeholders of its
/// settings.
pub fn read_properties(path: &Path) -> Result<Properties, String> {
    let is_used = |key: &str| is_registry_key(key) || is_security_key(key) || key == "url";
    let read = ClientFile::read(path).and_then(|mut file| resolve_placeholders(&mut file, is_used));
    read.map_err(|problem| format!("{}: {problem}", path.display()))
}

/// The default is `PLAINTEXT`. Keys for other purposes than connecting are ignored, so that the file of an application serves.
#[derive(Clone, Debug, Default)]
pub struct ClientConfig {
    pub(crate) dialer: Arc<Dialer>,
    /// `None` for that of the command line.
    pub(crate) client_id: Option<&'static str>,
    was_login_rejected: Arc<AtomicBool>,
    file: ClientFile,
    properties: Properties,
}

impl ClientConfig {
    /// Reads a file for Java's client or for librdkafka, and the key stores that it names.
    pub fn read(path: &Path) -> Result<Self, String> {
        ClientFile::read(path).and_then(Self::new).map_err(|problem| format!("{}: {problem}", path.display()))
    }

    /// As [`ClientConfig::read`], for configs in memory.
    pub fn new(mut file: ClientFile) -> Result<Self, String> {
        let mut properties =
            resolve_placeholders(&mut file, |key| is_security_key(key) || key == "bootstrap.servers")?;
        // Kerberos without a login module would act as the user of the ticket cache.
        let mechanism = properties.get(SASL_MECHANISM).or_else(|| properties.get(SASL_MECHANISMS));
        if mechanism.is_none_or(|name| name.trim().eq_ignore_ascii_case(GSSAPI))
            && let Some(jaas) = jaas_file::JaasFile::of(&environment())
        {
            file.add_missing_login(&jaas)?;
            properties = file.entries().collect();
        }
        // A misspelt key must not send records in plain text.
        if properties.get(SECURITY_PROTOCOL).is_none() && file.entries().any(|(key, _)| is_security_key(key))
        {
            return Err(format!(
                "it has security settings, but no line such as {SECURITY_PROTOCOL}=SASL_SSL"
            ));
        }
        let dialer = Dialer::of_client(&properties).map_err(|error| error.to_string())?;
        Ok(Self { dialer: Arc::new(dialer), file, properties, ..Self::default() })
    }

    /// The settings of a program that has its credentials from another source than a file.
    pub fn of_dialer(dialer: Dialer, client_id: &'static str) -> Self {
        Self { dialer: Arc::new(dialer), client_id: Some(client_id), ..Self::default() }
    }

    /// Returns true once a broker has rejected the credentials of this config or of a clone.
    pub fn was_login_rejected(&self) -> bool {
        self.was_login_rejected.load(Ordering::Relaxed)
    }

    pub(crate) fn record_failed_connection(&self, error: &ClientError) {
        if let ClientError::Connect { reason, .. } = error
            && let Some(LoginError::Rejected(_)) = reason.get_ref().and_then(|cause| cause.downcast_ref())
        {
            self.was_login_rejected.store(true, Ordering::Relaxed);
        }
    }

    pub fn bootstrap_servers(&self) -> Option<String> {
        let list =
            self.properties.get("bootstrap.servers").or_else(|| self.properties.get("metadata.broker.list"));
        // Both clients accept a protocol before an address.
        let servers = list
            .filter(|list| !list.is_empty())?
            .split(',')
            .filter_map(|server| server.trim().rsplit("://").next());
        Some(servers.collect::<Vec<_>>().join(","))
    }

    /// The TLS and SASL settings.
    pub fn dialer(&self) -> &Arc<Dialer> {
        &self.dialer
    }

    /// All configs of the file.
    pub fn properties(&self) -> &Properties {
        &self.properties
    }

    pub(crate) fn is_secured(&self) -> bool {
        self.dialer.tls.is_some() || self.dialer.sasl.is_some()
    }

    /// `None` if the broker derives it from a certificate or a token.
    pub(crate) fn principal(&self) -> Option<Principal> {
        let is_token =
            self.properties.get(keys::SASL_JAAS_CONFIG.name).is_some_and(|jaas| jaas.contains("tokenauth"));
        match (&self.dialer.sasl, &self.dialer.tls) {
            (Some(login), _) => login.user().filter(|_| !is_token).map(Principal::user),
            (None, Some(tls)) if tls.expiry().key_store_ms.is_some() => None,
            (None, _) => Some(Principal::anonymous()),
        }
    }

    /// Returns a file for another user of the same listener, without this client's login and key.
    pub(crate) fn without_identity(&self, bootstrap_servers: &str) -> Result<ClientFile, String> {
        let protocol = self.properties.get(SECURITY_PROTOCOL).filter(|_| self.dialer.sasl.is_some());
        let protocol = protocol.ok_or("--output needs the --command-config of a listener with SASL")?;
        let mut file = ClientFile::new(self.file.format, bootstrap_servers, protocol);
        let trust =
            self.file.configs.iter().filter(|(key, _)| TRUST_KEYS.iter().any(|start| key.starts_with(start)));
        file.configs.extend(trust.cloned());
        Ok(file)
    }

    /// Selects this client's own mechanism if possible, because the listener enables that one.
    pub(crate) fn preferred(&self, mechanisms: &[ScramMechanism]) -> ScramMechanism {
        let own = self.dialer.sasl.as_ref().map(|login| login.mechanism_name());
        let rank = |mechanism: &ScramMechanism| (Some(mechanism.name()) == own, mechanism.code());
        mechanisms.iter().copied().max_by_key(rank).unwrap_or(ScramMechanism::Sha512)
    }
}

/// Also returns the resulting configs. Without `config.providers`, `${` is text, for example of a password.
fn resolve_placeholders(file: &mut ClientFile, is_used: fn(&str) -> bool) -> Result<Properties, String> {
    if file.entries().any(|(key, _)| key == keys::CONFIG_PROVIDERS.name) {
        let environment = environment();
        let providers = Providers::declared(file.entries(), &environment);
        for (key, value) in file.configs.iter_mut().filter(|(key, _)| is_used(key)) {
            let resolved = providers.resolve(value.expose(), true);
            *value = Secret::new(resolved.map_err(|problem| format!("{key}: {problem}"))?);
        }
    }
    Ok(file.entries().collect())
}

fn is_registry_key(key: &str) -> bool {
    REGISTRY_KEYS.iter().any(|start| key.starts_with(start))
}

fn is_security_key(key: &str) -> bool {
    !is_registry_key(key) && ["ssl", "sasl", "security"].iter().any(|word| key.to_lowercase().contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> Result<ClientConfig, String> {
        ClientFile::parse(text.as_bytes()).and_then(ClientConfig::new)
    }

    #[test]
    fn a_declared_provider_resolves_the_settings_that_are_used() {
        let text = "config.providers=env\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
            group.id=${env:UNSET}\nbootstrap.servers=${env:CARGO_PKG_NAME}:1";
        assert_eq!(config(text).unwrap().bootstrap_servers().unwrap(), "quorate-client:1");
    }

    #[test]
    fn security_settings_without_a_protocol_are_rejected() {
        for text in
            ["security.protocl=SSL", "SECURITY_PROTOCOL=SSL", "ssl.ca.location=x", "security.protocol=TLS"]
        {
            assert!(config(text).unwrap_err().contains(SECURITY_PROTOCOL), "{text}");
        }
        assert!(!config("acks=all\nschema.registry.ssl.truststore.location=x").unwrap().is_secured());
    }

    #[test]
    fn the_file_of_another_user_has_the_trust_and_not_the_identity() {
        let text = "[default]\nbootstrap.servers = SASL_PLAINTEXT://a:1, b:2\nsecurity.protocol=sasl_plaintext\n\
            sasl.mechanisms=SCRAM-SHA-256\nsasl.username=admin\nsasl.password=p\nssl.ca.location=ca\nssl.key.password=k";
        let config = config(text).unwrap();
        assert_eq!(config.principal(), Some(Principal::user("admin")));
        assert_eq!(config.preferred(&ScramMechanism::VALUES), ScramMechanism::Sha256);
        let file = config.without_identity(&config.bootstrap_servers().unwrap()).unwrap();
        assert_eq!(
            file.text(),
            "bootstrap.servers=a:1,b:2\nsecurity.protocol=sasl_plaintext\nssl.ca.location=ca\n"
        );
    }
}
