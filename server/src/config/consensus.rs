//! The backends of a configuration: `consensus`, and those that `consensus.backend.NAME` defines.

use std::collections::BTreeMap;

use quorate_core::{
    metadata::{
        configs::keys::CONSENSUS,
        generation::{BACKEND_NAME_BYTES_MAX, is_backend_name},
    },
    security::Secret,
};

use super::{
    consensus_keys::{self, BUILT_IN, NAMED, PLUGIN},
    keys::BACKEND_PREFIX,
    origin::ConfigError,
    settings::Settings,
};

/// The consensus backend's name and configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsensusConfig {
    /// The value of `consensus`.
    pub(crate) name: String,
    /// The configured keys `consensus.*`, by their full names.
    pub(crate) options: BTreeMap<String, Secret>,
}

impl ConsensusConfig {
    pub(crate) fn read(settings: &Settings) -> Self {
        let options = settings.all_set().filter(|(key, _)| key.starts_with(BACKEND_PREFIX));
        Self {
            name: settings.get(CONSENSUS.name).map(|setting| setting.value).unwrap_or_default(),
            options: options.map(|(key, setting)| (key.to_owned(), Secret::new(&setting.value))).collect(),
        }
    }

    /// The errors of the keys `consensus.backend.*`.
    pub(super) fn errors(&self, settings: &Settings) -> Vec<ConfigError> {
        let error = |key: &String| Some(settings.error(key, self.problem(key)?));
        self.options.keys().filter_map(error).collect()
    }

    fn problem(&self, key: &str) -> Option<String> {
        let (name, option) = consensus_keys::split_named(key)?;
        let is_built_in = BUILT_IN.contains(&name);
        match (option, self.definition(name)) {
            _ if !is_backend_name(name) => Some(format!(
                "a backend's name has 1 to {BACKEND_NAME_BYTES_MAX} letters, digits, '-' and '_'"
            )),
            (Some(_), None) if !is_built_in => Some(format!("{NAMED}{name} is not set")),
            (Some(_), _) => None,
            (None, _) if is_built_in => Some("is the name of a built-in backend: choose another".to_owned()),
            (None, Some(value)) if BUILT_IN.contains(&value) || value.starts_with(PLUGIN) => None,
            (None, _) => Some(format!("must be {} or {PLUGIN}/path/to/library.so", BUILT_IN.join(", "))),
        }
    }

    pub(crate) fn option(&self, key: &str) -> Option<&str> {
        self.options.get(key).map(Secret::expose)
    }

    /// The names that `consensus.backend.NAME` defines.
    pub(crate) fn defined(&self) -> impl Iterator<Item = &str> {
        self.options.keys().filter_map(|key| key.strip_prefix(NAMED)).filter(|name| is_backend_name(name))
    }

    /// The value of `consensus.backend.NAME`.
    pub(crate) fn definition(&self, name: &str) -> Option<&str> {
        self.option(&format!("{NAMED}{name}")).filter(|_| is_backend_name(name))
    }

    /// The configuration of one backend, as if it had no name: its definition as `consensus`, and its own options in place
    /// of the common ones. An empty option of its own removes the common one.
    pub(crate) fn resolve(&self, name: &str) -> Self {
        let mut options = self.options.clone();
        options.retain(|key, _| !key.starts_with(NAMED));
        for (key, value) in &self.options {
            match consensus_keys::split_named(key).filter(|(owner, _)| *owner == name) {
                Some((_, Some(common))) if value.expose().is_empty() => options.remove(&common),
                Some((_, Some(common))) => options.insert(common, value.clone()),
                _ => None,
            };
        }
        Self { name: self.definition(name).unwrap_or(name).to_owned(), options }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::settings::Sources;

    fn read(text: &str) -> Result<ConsensusConfig, String> {
        let sources = Sources { file: Some((Path::new("f"), text)), ..Sources::default() };
        let settings = Settings::gather(&sources).map_err(|errors| errors.to_string())?;
        let config = ConsensusConfig::read(&settings);
        config.errors(&settings).first().map_or(Ok(config), |error| Err(error.to_string()))
    }

    #[test]
    fn a_random_key_of_one_backend_is_rejected_or_leaves_the_others_unchanged() {
        const PARTS: [&str; 9] =
            [".", ".", "a", "é", "*", ".backend.b", ".etcd.prefix", ".plugin.", ".peers"];
        let rng = quorate_consensus::runtime::Rng::seeded(1);
        for _ in 0..200 {
            let rest: String =
                (0..rng.below(4)).map(|_| PARTS[usize::try_from(rng.below(9)).unwrap()]).collect();
            if let Ok(config) = read(&format!("{NAMED}a=etcd\n{NAMED}b=etcd\n{NAMED}a{rest}=raftrs")) {
                assert_eq!(
                    config.resolve("b"),
                    ConsensusConfig { name: "etcd".into(), options: [].into() },
                    "{rest}"
                );
                assert!(config.resolve("a").options.keys().all(|key| !key.starts_with(NAMED)), "{rest}");
            }
        }
    }

    #[test]
    fn a_named_backend_inherits_overrides_and_removes_options() {
        let text = "consensus.etcd.endpoints=a:1\nconsensus.etcd.prefix=/p\nconsensus.etcd.username=u\n\
            consensus.backend.b=etcd\nconsensus.backend.b.etcd.endpoints=b:1\nconsensus.backend.b.etcd.username=\n\
            consensus.backend.bb=etcd\nconsensus.backend.bb.etcd.prefix=/bb";
        let expected = "consensus=etcd\nconsensus.etcd.endpoints=b:1\nconsensus.etcd.prefix=/p";
        let config = read(text).unwrap();
        assert_eq!(config.resolve("b"), read(expected).unwrap());
        assert_eq!(config.resolve("etcd").option("consensus.etcd.endpoints"), Some("a:1"));
        assert_eq!(config.definition("b.etcd.endpoints"), None);
    }

    #[test]
    fn invalid_definitions_and_options_are_errors() {
        for (line, sentence) in [
            ("a=zookeeper", "must be raftrs, openraft, etcd or plugin:"),
            ("a=", "must be raftrs"),
            ("etcd=raftrs", "built-in"),
            ("a/b=etcd", "letters, digits"),
            ("a.etcd.prefix=/p", "consensus.backend.a is not set"),
            ("a.etcd.prefx=/p", "did you mean 'consensus.backend.a.etcd.prefix'"),
            ("a.backend.b=etcd", "unknown key"),
            ("etcd.etcd.lease.ttl.s=1", "lease.ttl.s"),
        ] {
            let error = read(&format!("consensus.backend.{line}")).unwrap_err();
            assert!(error.starts_with("f:1: ") && error.contains(sentence), "{error}");
        }
    }
}
