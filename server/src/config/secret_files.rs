//! The variables with which Kafka's container image names stores and password files.

use std::fs;

use quorate_core::metadata::configs::keys;

use super::{
    origin::{Assignment, ConfigError, Origin},
    properties,
};

pub(super) const DIRECTORY: &str = "/etc/kafka/secrets";

const VARIABLES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", keys::SSL_KEYSTORE_LOCATION.key.name),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", keys::SSL_KEYSTORE_PASSWORD.key.name),
    ("KAFKA_SSL_KEY_CREDENTIALS", keys::SSL_KEY_PASSWORD.key.name),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", keys::SSL_TRUSTSTORE_LOCATION.key.name),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", keys::SSL_TRUSTSTORE_PASSWORD.key.name),
];

pub(super) fn key_of(variable: &str) -> Option<&'static str> {
    VARIABLES.iter().find(|(name, _)| *name == variable).map(|(_, key)| *key)
}

/// Returns the config that a variable stands for; `None` for other variables.
pub(super) fn read(directory: &str, variable: &str, file: &str) -> Option<Result<Assignment, ConfigError>> {
    let key = key_of(variable).filter(|_| !file.is_empty())?;
    let (path, origin) = (format!("{directory}/{file}"), Origin::Environment(variable.to_owned()));
    let value = if key.ends_with(".location") {
        Ok(path)
    } else {
        fs::read(path).map(|bytes| properties::decode(&bytes).trim().to_owned())
    };
    Some(match value {
        Ok(value) => Ok(Assignment { key: key.to_owned(), value, origin }),
        // The variable may hold the password itself, by mistake.
        Err(error) => Err(ConfigError {
            origin,
            problem: format!("expected the name of a file in {directory}: {error}"),
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_line_in_its_file() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("key"), "a b\r\n").unwrap();
        let found =
            read(directory.path().to_str().unwrap(), "KAFKA_SSL_KEY_CREDENTIALS", "key").unwrap().unwrap();
        assert_eq!((found.key.as_str(), found.value.as_str()), ("ssl.key.password", "a b"));
    }
}
