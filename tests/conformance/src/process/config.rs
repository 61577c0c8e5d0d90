//! The configuration of a backend under test that runs in processes of its own.

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use quorate_consensus::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::json;
use thiserror::Error;
use uuid::Uuid;

use crate::{Capability, former_names};

/// Is replaced by the name of the test cluster in the values of options.
const CLUSTER_PLACEHOLDER: &str = "{cluster}";

/// The configuration file of `quorate conformance --config`. All keys are optional.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ProcessConfig {
    /// The options of the backend. `{cluster}` becomes the unique name of the test cluster, and the endpoints in
    /// `external` are replaced by those of proxies.
    pub options: BTreeMap<String, String>,
    /// Options that override `options` to an invalid configuration, which the constructor must reject.
    pub bad_options: BTreeMap<String, String>,
    /// The option that lists the endpoints of an external quorum, `host:port`, separated by commas. Each node
    /// is given proxies instead.
    pub external: Option<String>,
    /// The capabilities that the backend lacks, each with a reason.
    #[serde(deserialize_with = "former_names::by_capability")]
    pub lacks: BTreeMap<String, String>,
    /// True if `options` make the backend keep no entries behind a snapshot.
    pub short_tail: bool,
    /// The time without an event after which a case concludes that none will follow, in milliseconds: longer
    /// than it takes to detect the failure of a leader and to elect the next.
    pub quiet_ms: u64,
    /// The time within which a cluster with a quorum elects a leader and responds to calls, in milliseconds.
    #[serde(alias = "patience_ms")]
    pub timeout_ms: u64,
    /// The suffix of the log files' names, for the cases that damage them; any file if empty.
    pub log_files: String,
}

impl Default for ProcessConfig {
    fn default() -> Self {
        Self {
            options: BTreeMap::new(),
            bad_options: BTreeMap::new(),
            external: None,
            lacks: BTreeMap::new(),
            short_tail: false,
            quiet_ms: 2000,
            timeout_ms: 20_000,
            log_files: String::new(),
        }
    }
}

/// An invalid configuration file.
#[derive(Debug, Error)]
pub enum ConfigError {
    #[error("{0}: {1}")]
    Unreadable(String, #[source] std::io::Error),
    #[error("{0}: {1}")]
    Wrong(String, #[source] serde_json::Error),
    #[error("lacks: there is no capability '{0}'; there are {1}")]
    NoCapability(String, String),
    /// The option that `external` names lists no endpoints.
    #[error(
        r#"options.{0} must list the external quorum: pass --config with a file such as {{"options": {{"{0}": "host:port,…"}}}}"#
    )]
    NoEndpoints(String),
}

impl ProcessConfig {
    /// Reads and checks a configuration file.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let name = path.display().to_string();
        let text = fs::read(path).map_err(|error| ConfigError::Unreadable(name.clone(), error))?;
        // Editors on Windows write a byte order mark.
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
        let config: Self = serde_json::from_slice(text).map_err(|error| ConfigError::Wrong(name, error))?;
        config.check()?;
        Ok(config)
    }

    /// Checks the names of capabilities and the endpoints of the external quorum.
    pub fn check(&self) -> Result<(), ConfigError> {
        for name in self.lacks.keys() {
            if !Capability::ALL.iter().any(|capability| capability.to_string() == *name) {
                let all: Vec<String> = Capability::ALL.iter().map(ToString::to_string).collect();
                return Err(ConfigError::NoCapability(name.clone(), all.join(", ")));
            }
        }
        let wrong = self.external.as_ref().filter(|_| self.endpoints().is_empty());
        wrong.map_or(Ok(()), |option| Err(ConfigError::NoEndpoints(option.clone())))
    }

    /// The endpoints of the external quorum.
    pub(super) fn endpoints(&self) -> Vec<String> {
        let listed = self.external.as_ref().and_then(|option| self.options.get(option));
        let bare = |endpoint: &str| endpoint.rsplit("//").next().unwrap_or(endpoint).trim().to_owned();
        let endpoints = listed.into_iter().flat_map(|list| list.split(',')).map(bare);
        endpoints.filter(|endpoint| endpoint.contains(':')).collect()
    }

    /// The options of a node in the test cluster named `cluster`, with the endpoints of the external quorum
    /// replaced.
    pub(super) fn options_for(
        &self,
        cluster: &str,
        endpoints: &[String],
        bad: bool,
    ) -> BTreeMap<String, String> {
        let mut options = self.options.clone();
        if let Some(external) = &self.external {
            options.insert(external.clone(), endpoints.join(","));
        }
        if bad {
            options.extend(self.bad_options.clone());
        }
        for placeholder in [CLUSTER_PLACEHOLDER, former_names::CLUSTER_PLACEHOLDER] {
            options.values_mut().for_each(|value| *value = value.replace(placeholder, cluster));
        }
        options
    }

    pub(super) fn quiet_period(&self) -> Duration {
        Duration::from_millis(self.quiet_ms)
    }

    pub(super) fn settle_timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }
}

/// The configuration of a node.
pub(super) struct NodeConfig<'a> {
    pub(super) node: NodeId,
    pub(super) directory_id: Uuid,
    pub(super) folder: &'a Path,
    pub(super) listener: String,
    pub(super) peers: &'a BTreeMap<NodeId, String>,
    pub(super) options: BTreeMap<String, String>,
}

impl NodeConfig<'_> {
    /// The configuration as JSON, as libraries receive it.
    pub(super) fn to_json(&self) -> String {
        let peers: BTreeMap<String, &String> =
            self.peers.iter().map(|(node, at)| (node.to_string(), at)).collect();
        json!({
            "node": self.node.0,
            "directory_id": self.directory_id.to_string(),
            "folder": self.folder,
            "listener": self.listener,
            "peers": peers,
            "options": self.options,
        })
        .to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> ProcessConfig {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn options_name_the_test_cluster_and_the_proxies_of_the_external_quorum() {
        let config = config(
            r#"{"options": {"prefix": "/c/{cluster}", "at": "http://h:1, h:2"}, "external": "at",
                "bad_options": {"prefix": ""}}"#,
        );
        assert_eq!(config.endpoints(), ["h:1", "h:2"]);
        let options = config.options_for("x", &["p:3".to_owned(), "p:4".to_owned()], false);
        assert_eq!((options["prefix"].as_str(), options["at"].as_str()), ("/c/x", "p:3,p:4"));
        assert_eq!(config.options_for("x", &[], true)["prefix"], "");
    }

    #[test]
    fn the_former_placeholder_names_the_test_cluster_too() {
        let config = config(r#"{"options": {"prefix": "/c/{lab}"}}"#);
        assert_eq!(config.options_for("x", &[], false)["prefix"], "/c/x");
    }

    #[test]
    fn invalid_configurations_are_rejected() {
        for (text, named) in
            [(r#"{"lacks": {"flight": "no wings"}}"#, "'flight'"), (r#"{"external": "at"}"#, "options.at")]
        {
            let error = config(text).check().unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
        assert!(serde_json::from_str::<ProcessConfig>(r#"{"optoins": {}}"#).is_err());
        assert!(config(r#"{"lacks": {"leadership-transfer": "no need"}}"#).check().is_ok());
    }
}
