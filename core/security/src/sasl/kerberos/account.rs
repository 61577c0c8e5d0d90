//! Reads a Kerberos login from the options of Java's `Krb5LoginModule`, or from the keys of librdkafka.

use quorate_metadata::configs::keys;

use crate::{
    InvalidProperty, Properties,
    client_keys::{SASL_KERBEROS_KEYTAB, SASL_KERBEROS_PRINCIPAL},
    jaas::Module,
    sasl::{
        config,
        login_module::{self, KERBEROS_CLASS, KEY},
        mechanism::GSSAPI,
    },
};

const SERVICE_KEY: &str = keys::SASL_KERBEROS_SERVICE_NAME.key.name;
/// The defaults of librdkafka.
const DEFAULT_SERVICE: &str = "kafka";
const DEFAULT_PRINCIPAL: &str = "kafkaclient";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Account {
    /// The first component of the brokers' principals.
    pub service: String,
    /// `None` for the tickets of `kinit`; empty for the default keytab of `krb5.conf`.
    pub keytab: Option<String>,
    /// Always set with a keytab.
    pub principal: Option<String>,
    /// True if the tickets of `kinit` may serve. A keytab takes precedence.
    pub uses_cache: bool,
    /// The ticket cache; `None` for the default one.
    pub cache: Option<String>,
}

impl Account {
    /// Reads a client's file. Returns `None` if `mechanism_key` selects another mechanism, or if it is not set and no key
    /// concerns Kerberos.
    pub fn of_client(properties: &Properties, mechanism_key: &str) -> Result<Option<Self>, InvalidProperty> {
        let text = |key: &str| config::text(properties, key);
        let is_selected = match (text(mechanism_key), text(KEY)) {
            (Some(mechanism), _) => mechanism.eq_ignore_ascii_case(GSSAPI),
            (None, Some(line)) => line.contains(KERBEROS_CLASS),
            (None, None) => properties.entries().any(|(key, _)| key.starts_with("sasl.kerberos.")),
        };
        if !is_selected {
            return Ok(None);
        }
        if let Some(module) = login_module::kerberos_of_client(properties)? {
            return Self::of_module(properties, &module).map(Some);
        }
        let keytab = text(SASL_KERBEROS_KEYTAB);
        Ok(Some(Self {
            service: service(properties, None)?,
            // librdkafka passes the principal only to kinit.
            principal: keytab.map(|_| text(SASL_KERBEROS_PRINCIPAL).unwrap_or(DEFAULT_PRINCIPAL).to_owned()),
            keytab: keytab.map(str::to_owned),
            uses_cache: keytab.is_none(),
            cache: None,
        }))
    }

    /// Reads the login of a node, which needs a keytab.
    pub fn of_listener(listener: &Properties) -> Result<Self, InvalidProperty> {
        let properties = listener.of_mechanism(GSSAPI);
        config::check_client_classes(&properties)?;
        let module = login_module::kerberos_of_listener(listener)?.unwrap_or_default();
        let account = Self::of_module(&properties, &module)?;
        if account.keytab.is_some() { Ok(account) } else { Err(incomplete(&properties)) }
    }

    fn of_module(properties: &Properties, module: &Module) -> Result<Self, InvalidProperty> {
        let text = |option: &str| module.option(option).filter(|value| !value.is_empty());
        let is_on = |option: &str| text(option).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let principal = text("principal");
        let keytab = (is_on("useKeyTab") && principal.is_some()).then(|| text("keyTab").unwrap_or_default());
        let uses_cache = is_on("useTicketCache");
        if keytab.is_none() && !uses_cache {
            return Err(incomplete(properties));
        }
        Ok(Self {
            service: service(properties, text("serviceName"))?,
            keytab: keytab
                .map(|path| path.trim_start_matches("FILE:").trim_start_matches("file:").to_owned()),
            principal: principal.map(str::to_owned),
            uses_cache,
            cache: text("ticketCache").map(str::to_owned),
        })
    }
}

fn service(properties: &Properties, of_module: Option<&str>) -> Result<String, InvalidProperty> {
    let service = config::text(properties, SERVICE_KEY).or(of_module).unwrap_or(DEFAULT_SERVICE);
    if of_module.is_some_and(|other| other != service) {
        return Err(
            properties.invalid(SERVICE_KEY, "differs from the option serviceName of the login module")
        );
    }
    if service.contains(['/', '@']) {
        return Err(properties.invalid(SERVICE_KEY, "expected a name without host and realm, such as kafka"));
    }
    Ok(service.to_owned())
}

fn incomplete(properties: &Properties) -> InvalidProperty {
    let options = r#"useKeyTab=true keyTab="PATH" principal="NAME""#;
    let reason = format!("Kerberos needs a value such as: {KERBEROS_CLASS} required {options};");
    InvalidProperty { key: properties.prefixed(KEY), reason }
}
