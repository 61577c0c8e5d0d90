//! Resolves the name of a backend in this node's configuration. Names from requests and records never are paths.

use quorate_core::metadata::generation::{Generation, is_backend_name};

use crate::config::{
    ServerConfig,
    consensus::ConsensusConfig,
    consensus_keys::{BUILT_IN, ETCD_ENDPOINTS, NAMED, PLUGIN},
};

/// The names of this build's backends, which are the values of `consensus`.
pub(crate) fn names() -> Vec<&'static str> {
    let is_built = [cfg!(feature = "raftrs"), cfg!(feature = "openraft"), cfg!(feature = "etcd")];
    BUILT_IN.into_iter().zip(is_built).filter_map(|(name, is_built)| is_built.then_some(name)).collect()
}

/// Returns whether a controller on this kind of backend may keep votes in its metadata directory, as some plugins do.
pub(crate) fn may_store_votes(kind: &str) -> bool {
    kind != "etcd"
}

/// Returns whether it is certain to keep votes and entries there.
pub(crate) fn stores_votes(kind: &str) -> bool {
    matches!(kind, "raftrs" | "openraft")
}

/// A backend that this node can construct.
#[derive(Debug)]
pub(crate) struct SelectedBackend {
    /// The name in the record of a generation. A library that `consensus` gives by its path has its recorded name.
    pub(crate) name: String,
    /// The kind of the backend, as in `meta.properties`.
    pub(crate) recorded_name: String,
    /// The implementation and the options.
    pub(super) config: ConsensusConfig,
    #[cfg(feature = "plugin")]
    pub(super) library: Option<std::sync::Arc<super::plugin::Library>>,
}

impl SelectedBackend {
    /// The warning for a secured controller whose backend exposes the metadata.
    pub(crate) fn security_warning(&self, node: &ServerConfig) -> Option<String> {
        let option = |key| self.config.option(key);
        let is_open = option("consensus.etcd.username").or(option("consensus.etcd.tls.cert.file")).is_none()
            || option(ETCD_ENDPOINTS).is_some_and(|urls| urls.contains("http://"));
        (node.security.is_secured() && node.roles.controller && self.recorded_name == "etcd" && is_open).then(|| {
            "etcd holds the users and ACLs, and this node uses it without TLS or without a login: set consensus.etcd.tls.*".to_owned()
        })
    }
}

/// Finds the backend that `consensus` selects.
pub(crate) fn configured(config: &ServerConfig) -> Result<SelectedBackend, String> {
    find(&config.consensus, &config.consensus.name)
}

/// Finds the backend for a value of `consensus`. Loads the shared library of a plugin into this process.
///
/// # Errors
/// The reason why the backend cannot be used.
pub(crate) fn find(all: &ConsensusConfig, name: &str) -> Result<SelectedBackend, String> {
    let config = all.resolve(name);
    let key = all.definition(name).map_or_else(|| "consensus".to_owned(), |_| format!("{NAMED}{name}"));
    let line = format!("{key}={}", config.name);
    if cfg!(target_feature = "crt-static") && config.name.starts_with(PLUGIN) {
        return Err(format!(
            "{line}: a statically linked binary cannot load plugins: install the Debian package, or build from source"
        ));
    }
    #[cfg(feature = "plugin")]
    if let Some(path) = config.name.strip_prefix(PLUGIN) {
        let library =
            super::plugin::Library::open(path.as_ref()).map_err(|error| format!("{line}: {error}"))?;
        let recorded_name = library.recorded_name().to_owned();
        let name = if name.starts_with(PLUGIN) { recorded_name.clone() } else { name.to_owned() };
        return Ok(SelectedBackend { name, recorded_name, config, library: Some(library) });
    }
    if !names().contains(&config.name.as_str()) {
        let plugins = if cfg!(feature = "plugin") { " and plugin:/path/to/library.so" } else { "" };
        return Err(format!("{line}: unknown backend; this build has {}{plugins}", names().join(", ")));
    }
    Ok(SelectedBackend {
        name: name.to_owned(),
        recorded_name: config.name.clone(),
        config,
        #[cfg(feature = "plugin")]
        library: None,
    })
}

/// Finds the backend that a request names.
pub(super) fn requested(all: &ConsensusConfig, name: &str) -> Result<SelectedBackend, String> {
    if is_known(all, name) {
        return find(all, name);
    }
    Err(format!(
        "unknown backend '{}': choose one of {}, or define {NAMED}{}={PLUGIN}/path/to/library.so in the configuration \
         of every controller",
        name.escape_debug(),
        names().into_iter().chain(all.defined()).collect::<Vec<_>>().join(", "),
        if is_backend_name(name) { name } else { "NAME" }
    ))
}

fn is_known(all: &ConsensusConfig, name: &str) -> bool {
    BUILT_IN.contains(&name) || all.definition(name).is_some()
}

/// Finds the backend of a generation. Another name of the same kind does not do: its options may lead to another store.
///
/// # Errors
/// Contains the line that the configuration lacks.
pub(crate) fn recorded(all: &ConsensusConfig, record: &Generation) -> Result<SelectedBackend, String> {
    let name = match record.backend.as_str() {
        unnamed if unnamed.starts_with(PLUGIN) => Some(all.name.as_str()),
        name => is_known(all, name).then_some(name),
    };
    let found = name.map(|name| find(all, name)).transpose()?;
    found.filter(|found| found.recorded_name == record.kind).ok_or_else(|| {
        let line = match record.backend.as_str() {
            unnamed if unnamed.starts_with(PLUGIN) => consensus_line(record),
            name => format!("{NAMED}{}={}", name.escape_debug(), placeholder(&record.kind)),
        };
        format!("set {line} and its options, as on the other controllers")
    })
}

/// Adds the generation to a problem of its backend, which `consensus` may not name.
pub(crate) fn problem_of(record: Option<&Generation>, problem: &str) -> String {
    match record.filter(|record| record.is_decided()) {
        Some(Generation { number, backend, .. }) => {
            format!("the metadata log is on {} since generation {number}: {problem}", backend.escape_debug())
        }
        None => problem.to_owned(),
    }
}

/// The line of a configuration that selects the backend of a generation.
pub(crate) fn consensus_line(record: &Generation) -> String {
    format!("consensus={}", placeholder(&record.backend))
}

/// Only the operator knows the path of a library.
fn placeholder(name: &str) -> String {
    name.escape_debug().to_string().replacen(PLUGIN, "plugin:/path/to/the/library/of/", 1)
}

#[cfg(all(test, feature = "etcd", feature = "raftrs"))]
mod tests {
    use quorate_core::security::Secret;

    use super::*;

    fn config() -> ConsensusConfig {
        let options = [(format!("{NAMED}east"), Secret::new("etcd"))].into();
        ConsensusConfig { name: "etcd".to_owned(), options }
    }

    fn of(backend: &str, kind: &str) -> Result<String, String> {
        let record = Generation { backend: backend.into(), kind: kind.into(), ..Generation::default() };
        recorded(&config(), &record).map(|found| found.name)
    }

    #[test]
    fn a_record_needs_its_name_with_its_kind() {
        assert_eq!(
            (of("east", "etcd").unwrap(), of("raftrs", "raftrs").unwrap()),
            ("east".into(), "raftrs".into())
        );
        assert!(of("west", "etcd").unwrap_err().contains("set consensus.backend.west=etcd "));
        assert!(of("east", "plugin:x").unwrap_err().contains("set consensus.backend.east=plugin:/path"));
    }

    #[test]
    fn neither_a_request_nor_a_record_loads_a_library() {
        let error = requested(&config(), "plugin:/x.so\n").unwrap_err();
        assert!(error.starts_with("unknown backend 'plugin:/x.so\\n'") && error.contains("east"), "{error}");
        assert!(of("plugin:/x.so", "plugin:x").unwrap_err().starts_with("set consensus=plugin:"));
    }
}
