//! Finds the JAAS login module of a mechanism.

use quorate_metadata::configs::keys;

use super::{
    config::{self, PACKAGE},
    mechanism::{KERBEROS, Mechanism},
};
use crate::{
    InvalidProperty, Principal, Properties, Secret,
    jaas::{self, FILE_KEY, Module},
};

pub const KEY: &str = keys::SASL_JAAS_CONFIG.key.name;
const SERVER_SECTION: &str = "KafkaServer";

/// Reads a client's `sasl.jaas.config`.
pub fn of_client(properties: &Properties, mechanism: Mechanism) -> Result<Option<Module>, InvalidProperty> {
    let module = config::text(properties, KEY).map(|line| from_line(line, mechanism));
    module.transpose().map_err(|reason| properties.invalid(KEY, reason))
}

/// Reads the mechanism's `sasl.jaas.config`, or else the listener's section of the JAAS file.
pub fn of_listener(listener: &Properties, mechanism: Mechanism) -> Result<Option<Module>, InvalidProperty> {
    let properties = listener.of_mechanism(mechanism.name());
    if properties.get_prefixed(KEY).is_some_and(|line| !line.is_empty()) {
        return of_client(&properties, mechanism);
    }
    let section = listener.prefixed(SERVER_SECTION);
    let file = listener.get(FILE_KEY).unwrap_or_default();
    from_file(file, section.trim_start_matches("listener.name."), mechanism)
        .map_err(|reason| listener.invalid(FILE_KEY, reason))
}

/// Returns the name and password with which a node logs in to a listener; `None` if its mechanism has none.
#[must_use]
pub fn own_account(listener: &Properties, mechanism_key: &str) -> Option<(Principal, Secret)> {
    let mechanism = config::text(listener, mechanism_key)?.parse().ok()?;
    let module = of_listener(listener, mechanism).ok()?.filter(|_| mechanism != Mechanism::OAuthBearer)?;
    Some((Principal::user(module.option("username")?), Secret::new(module.option("password")?)))
}

/// Returns the error for a module that lacks `options`, with the line to add.
#[must_use]
pub fn missing(properties: &Properties, mechanism: Mechanism, options: &str) -> InvalidProperty {
    let class = class(mechanism);
    let reason = format!("{mechanism} needs a value such as: {class} required {options};");
    InvalidProperty { key: properties.prefixed(KEY), reason }
}

fn from_line(line: &str, mechanism: Mechanism) -> Result<Module, String> {
    let module = Module::parse(line).map_err(|error| error.to_string())?;
    // Java takes a user name and password from either of the two modules that have one.
    if (mechanism_of(&module)? == Mechanism::OAuthBearer) != (mechanism == Mechanism::OAuthBearer) {
        return Err(format!("{mechanism} needs the login module {}", class(mechanism)));
    }
    Ok(module)
}

fn from_file(file: &str, own_section: &str, mechanism: Mechanism) -> Result<Option<Module>, String> {
    let sections = jaas::parse_file(file).map_err(|error| error.to_string())?;
    let find = |wanted: &str| sections.iter().find(|(name, _)| name == wanted);
    let Some((_, modules)) = find(own_section).or_else(|| find(SERVER_SECTION)) else { return Ok(None) };
    let mut merged: Option<Module> = None;
    // The first module that has an option decides it.
    for module in modules.iter().rev() {
        mechanism_of(module)?;
        // Taken literally, the name of the property would be the password.
        if module.options.values().any(|value| value.expose().contains("${")) {
            return Err(
                "a system property, ${NAME}, is not expanded: add -DNAME=VALUE to KAFKA_OPTS".to_owned()
            );
        }
        if module.class == class(mechanism) {
            merged.get_or_insert_with(|| module.clone()).options.extend(module.options.clone());
        }
    }
    // In Java all modules of a section log in one subject, so PLAIN and SCRAM can use each other's account.
    if mechanism != Mechanism::OAuthBearer
        && let Some(own) = merged.as_mut().filter(|own| own.option("username").is_none())
        && let Some(other) = modules.iter().find(|module| module.option("username").is_some())
    {
        let account = other.options.clone().into_iter();
        own.options.extend(account.filter(|(key, _)| key == "username" || key == "password"));
    }
    Ok(merged)
}

fn mechanism_of(module: &Module) -> Result<Mechanism, String> {
    Mechanism::VALUES.into_iter().find(|mechanism| class(*mechanism) == module.class).ok_or_else(|| {
        let fault = if module.class.ends_with("Krb5LoginModule") { KERBEROS } else { "unknown login module" };
        format!("{fault}: use the full name of Kafka's PlainLoginModule, ScramLoginModule or OAuthBearerLoginModule")
    })
}

fn class(mechanism: Mechanism) -> String {
    let name = match mechanism {
        Mechanism::Plain => "plain.Plain",
        Mechanism::Scram(_) => "scram.Scram",
        Mechanism::OAuthBearer => "oauthbearer.OAuthBearer",
    };
    format!("{PACKAGE}{name}LoginModule")
}
