//! The variables and files with which Bitnami's image secures a node. Its `KAFKA_CFG_…` variables are ordinary configs.

use std::fs;

use quorate_core::metadata::{
    command::SecurityProtocol,
    configs::{Key, LISTENER_PREFIX, keys},
};

use super::{Definition, below, bitnami_logins, definition::variable};
use crate::config::{
    jaas_file::{JVM_OPTIONS, JaasFile},
    origin::{ConfigError, Origin},
    properties, variables,
};

const CONFIG_DIR: &str = "KAFKA_MOUNTED_CONF_DIR";
const TLS_TYPE: &str = "KAFKA_TLS_TYPE";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const TRUST_STORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const STORE_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";

pub(super) fn reads(name: &str) -> bool {
    let mut known =
        [TLS_TYPE, CLIENT_AUTH, TRUST_STORE, STORE_PASSWORD].into_iter().chain(bitnami_logins::VARIABLES);
    known.any(|known| name == known || name.strip_suffix("_FILE") == Some(known))
        || name == CONFIG_DIR
        || name.strip_suffix("_FILE") == Some(bitnami_logins::MECHANISMS)
        || client_auth_listener(name).is_some()
}

/// The directories of `server.properties` and `certs`. The first one overrides the second.
pub(super) fn config_dirs(environment: &[(String, String)]) -> [&str; 2] {
    [variable(environment, CONFIG_DIR).unwrap_or("/bitnami/kafka/config"), "/opt/bitnami/kafka/config"]
}

pub(super) fn set_security(definition: &mut Definition<'_>) {
    for (name, _) in definition.environment {
        if name.starts_with("KAFKA_TLS_") && !reads(name) && !variables::is_service_variable(name) {
            let problem =
                "unknown variable for TLS: remove it, and set the config that it stands for".to_owned();
            definition
                .settings
                .unhonoured
                .push(ConfigError { origin: Origin::Environment(name.clone()), problem });
        }
    }
    let has_defaults = definition.has_from_bitnami(keys::LISTENERS);
    if !has_defaults && !definition.environment.iter().any(|(name, _)| reads(name)) {
        return;
    }
    let mut listeners = definition.broker_listeners();
    listeners.extend(definition.controller_listeners().into_iter().take(1));
    if listeners.iter().any(|name| definition.has(name, SecurityProtocol::has_tls)) {
        set_client_auth(definition, has_defaults);
        set_stores(definition);
    }
    if definition.settings.jaas_file.is_none() {
        let options = read(definition, JVM_OPTIONS).map(|(options, _)| [(JVM_OPTIONS.to_owned(), options)]);
        let mounted = find_file(definition, "kafka_jaas.conf").map(JaasFile::at);
        definition.settings.jaas_file = options.and_then(|options| JaasFile::of(&options)).or(mounted);
    }
    bitnami_logins::set(definition, &listeners, has_defaults);
}

/// Reads a variable, or the file that `NAME_FILE` names.
pub(super) fn read(definition: &mut Definition<'_>, name: &str) -> Option<(String, Origin)> {
    let in_file = format!("{name}_FILE");
    let Some(path) = definition.variable(&in_file) else {
        return definition.with_origin(name).map(|(value, origin)| (value.to_owned(), origin));
    };
    let origin = Origin::Environment(in_file);
    match read_file(definition, path) {
        Ok(text) if !text.is_empty() => return Some((text, origin)),
        Ok(_) => definition.fail(origin, "the file is empty".to_owned()),
        // The variable may hold the password itself, by mistake.
        Err(error) => definition.fail(origin, format!("expected the path of a readable file: {error}")),
    }
    None
}

fn read_file(definition: &Definition<'_>, path: &str) -> std::io::Result<String> {
    Ok(properties::decode(&fs::read(below(definition.root, path))?).trim().to_owned())
}

fn find_file(definition: &Definition<'_>, name: &str) -> Option<String> {
    let mut paths = config_dirs(definition.environment).into_iter().map(|dir| format!("{dir}/{name}"));
    paths.find(|path| below(definition.root, path).try_exists().unwrap_or(true))
}

/// The listener of `KAFKA_TLS_LISTENER_CLIENT_AUTH`.
fn client_auth_listener(name: &str) -> Option<&str> {
    name.strip_prefix("KAFKA_TLS_")?.strip_suffix("_CLIENT_AUTH")
}

fn set_client_auth(definition: &mut Definition<'_>, has_defaults: bool) {
    let key = keys::SSL_CLIENT_AUTH.name;
    match read(definition, CLIENT_AUTH) {
        Some((value, origin)) => definition.replace(key, &value, origin),
        None if has_defaults => definition.set_default(keys::SSL_CLIENT_AUTH, "required"),
        None => {}
    }
    for (name, value) in definition.environment {
        if let Some(listener) = client_auth_listener(name).filter(|_| !value.is_empty()) {
            let key = format!("{LISTENER_PREFIX}{}.{key}", listener.to_lowercase());
            definition.replace(&key, value, Origin::Environment(name.clone()));
        }
    }
}

fn set_stores(definition: &mut Definition<'_>) {
    let is_pem = match read(definition, TLS_TYPE) {
        Some((kind, origin)) if !["JKS", "PEM"].contains(&kind.to_uppercase().as_str()) => {
            return definition.fail(origin, format!("'{kind}' is neither JKS nor PEM"));
        }
        kind => kind.is_some_and(|(kind, _)| kind.eq_ignore_ascii_case("PEM")),
    };
    let is_set = |keys: [&Key; 2]| {
        definition.settings.all_set().any(|(name, _)| keys.iter().any(|key| name.ends_with(key.name)))
    };
    let has_key = is_set([keys::SSL_KEYSTORE_LOCATION, keys::SSL_KEYSTORE_KEY]);
    let has_trust = is_set([keys::SSL_TRUSTSTORE_LOCATION, keys::SSL_TRUSTSTORE_CERTIFICATES]);
    let asks_clients =
        definition.settings.all_set().any(|(name, _)| name.ends_with(keys::SSL_CLIENT_AUTH.name));
    let own_key: &[(&Key, &str)] = match (has_key, is_pem) {
        (true, _) => &[],
        (false, false) => &[(&keys::SSL_KEYSTORE_LOCATION.key, "jks")],
        (false, true) => {
            &[(&keys::SSL_KEYSTORE_KEY.key, "key"), (&keys::SSL_KEYSTORE_CERTIFICATE_CHAIN.key, "pem")]
        }
    };
    for (key, extension) in own_key {
        set_store(definition, key, &format!("kafka.keystore.{extension}"));
    }
    let trusted = if is_pem { "kafka.truststore.pem" } else { "kafka.truststore.jks" };
    let is_mounted = find_file(definition, &format!("certs/{trusted}")).is_some();
    match read(definition, TRUST_STORE) {
        Some((path, origin)) => definition.imply(keys::SSL_TRUSTSTORE_LOCATION.name, &path, origin),
        None if has_trust || (has_key && !asks_clients && !is_mounted) => {}
        // Without it, a listener would accept the clients of any public CA.
        None => set_store(definition, keys::SSL_TRUSTSTORE_LOCATION, trusted),
    }
    if let Some((password, origin)) = read(definition, STORE_PASSWORD) {
        let keys = [
            keys::SSL_KEY_PASSWORD.name,
            keys::SSL_KEYSTORE_PASSWORD.name,
            keys::SSL_TRUSTSTORE_PASSWORD.name,
        ];
        for key in keys.into_iter().take(if is_pem { 1 } else { keys.len() }) {
            definition.imply(key, &password, origin.clone());
        }
    }
}

/// Sets a key to a file in `certs`: a location to its path, and any other to its content.
fn set_store(definition: &mut Definition<'_>, key: &Key, name: &str) {
    let Some(path) = find_file(definition, &format!("certs/{name}")) else {
        let [dir, _] = config_dirs(definition.environment);
        return definition.fail(
            Origin::Default,
            format!("a listener has TLS: mount {dir}/certs/{name}, or set {}", key.name),
        );
    };
    let value = if key.name.ends_with(".location") { Ok(path.clone()) } else { read_file(definition, &path) };
    match value {
        Ok(value) => definition.set_default(key, &value),
        Err(error) => definition.fail(Origin::Default, format!("{path}: {error}")),
    }
}
