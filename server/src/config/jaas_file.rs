//! The JAAS file that the options of the JVM name.

use std::fs;

use quorate_core::security::{Properties, jaas::FILE_KEY};

use super::{origin::ConfigError, properties};

pub(super) const JVM_OPTIONS: &str = "KAFKA_OPTS";

#[derive(Clone, Debug)]
pub(super) struct JaasFile {
    path: String,
    /// The options `-DNAME=VALUE`. The file may refer to them as `${NAME}`.
    system_properties: Properties,
}

impl JaasFile {
    pub(super) fn of(environment: &[(String, String)]) -> Option<Self> {
        let (_, options) = environment.iter().find(|(variable, _)| variable == JVM_OPTIONS)?;
        let options = options.split_whitespace().map(|option| option.trim_matches(['"', '\'']));
        let system_properties: Properties =
            options.filter_map(|option| option.strip_prefix("-D")?.split_once('=')).collect();
        // With a second `=`, Java reads no other file.
        let path = system_properties.get(FILE_KEY)?.trim_start_matches(['=', '"', '\'']);
        Some(Self { path: path.strip_prefix("file:").unwrap_or(path).to_owned(), system_properties })
    }

    pub(super) fn at(path: String) -> Self {
        Self { path, system_properties: Properties::default() }
    }

    /// Returns the text, with the system properties that are defined.
    pub(super) fn read(&self) -> Result<String, ConfigError> {
        let failed =
            |error| ConfigError::general(format!("the JAAS file of {JVM_OPTIONS}: {}: {error}", self.path));
        let text = properties::decode(&fs::read(&self.path).map_err(failed)?);
        Ok(self.system_properties.entries().fold(text, |text, (name, value)| {
            // A reference is always between quotes.
            let escaped = value.replace('\\', r"\\").replace('"', "\\\"").replace('\'', r"\'");
            text.replace(&format!("${{{name}}}"), &escaped)
        }))
    }
}
