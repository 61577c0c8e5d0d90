//! The JAAS file and the Kerberos settings in the options of the JVM.

use std::{fmt::Display, fs};

use quorate_security::{
    Properties, Secret,
    jaas::{self, FILE_KEY},
    properties_file,
};

pub const JVM_OPTIONS: &str = "KAFKA_OPTS";
const CLIENT_SECTION: &str = "KafkaClient";

#[derive(Clone, Debug)]
pub struct JaasFile {
    path: String,
    /// The options `-DNAME=VALUE`. The file may refer to them as `${NAME}`.
    system_properties: Properties,
}

impl JaasFile {
    pub fn of(environment: &[(String, String)]) -> Option<Self> {
        let system_properties = system_properties(environment)?;
        // With a second `=`, Java reads no other file.
        let path = system_properties.get(FILE_KEY)?.trim_start_matches(['=', '"', '\'']);
        Some(Self { path: path.strip_prefix("file:").unwrap_or(path).to_owned(), system_properties })
    }

    pub fn at(path: String) -> Self {
        Self { path, system_properties: Properties::default() }
    }

    /// Returns the text, with the system properties that are defined.
    pub fn read(&self) -> Result<String, String> {
        let text = properties_file::decode(&fs::read(&self.path).map_err(|error| self.invalid(&error))?);
        Ok(self.system_properties.entries().fold(text, |text, (name, value)| {
            // A reference is always between quotes.
            text.replace(&format!("${{{name}}}"), &escaped(value))
        }))
    }

    /// Returns the first login module for clients, as a value of `sasl.jaas.config`.
    pub(super) fn client_login(&self) -> Result<Secret, String> {
        let sections = jaas::parse_file(&self.read()?).map_err(|error| self.invalid(&error))?;
        let module =
            sections.iter().find(|(name, _)| name == CLIENT_SECTION).and_then(|(_, all)| all.first());
        let module = module.ok_or_else(|| {
            self.invalid(&format!(
                "add a section {CLIENT_SECTION}, or put sasl.jaas.config into the client file"
            ))
        })?;
        let options =
            module.options.iter().map(|(key, value)| format!("{key}=\"{}\"", escaped(value.expose())));
        Ok(Secret::new(format!("{} required {};", module.class, Vec::from_iter(options).join(" "))))
    }

    fn invalid(&self, problem: &dyn Display) -> String {
        format!("the JAAS file of {JVM_OPTIONS}: {}: {problem}", self.path)
    }
}

/// Returns the path of `krb5.conf`, the default realm and its KDCs, where the options have them.
pub fn kerberos_options(environment: &[(String, String)]) -> [Option<String>; 3] {
    let options = system_properties(environment).unwrap_or_default();
    ["conf", "realm", "kdc"].map(|name| {
        let value = options.get(&format!("java.security.krb5.{name}"))?.trim_start_matches(['"', '\'']);
        (!value.is_empty()).then(|| value.to_owned())
    })
}

fn system_properties(environment: &[(String, String)]) -> Option<Properties> {
    let (_, options) = environment.iter().find(|(variable, _)| variable == JVM_OPTIONS)?;
    let options = options.split_whitespace().map(|option| option.trim_matches(['"', '\'']));
    Some(options.filter_map(|option| option.strip_prefix("-D")?.split_once('=')).collect())
}

/// Escapes a value for either kind of quotes.
fn escaped(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\'', r"\'").replace('\n', r"\n")
}
