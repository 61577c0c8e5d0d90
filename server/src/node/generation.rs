//! The backend with which a node starts: that of its generation's record, and without a record that of `consensus`.

use std::io;

use quorate_consensus::runtime::{RealDisk, Runtime};
use quorate_core::{
    broker::storage::{generation_file, log_dirs, meta_properties::MetaProperties},
    metadata::{configs::keys, generation::Generation},
};
use tracing::warn;

use super::directories::{self, io_failure};
use crate::{
    backend::{BackendContext, selection},
    config::{ServerConfig, consensus_keys::ETCD_ENDPOINTS},
    process::exit::Failure,
};

/// Reads the record in the metadata directory.
pub(crate) fn record(config: &ServerConfig) -> Result<Option<Generation>, Failure> {
    generation_file::load(&RealDisk, &config.metadata_dir).map_err(|error| metadata_failure(config, &error))
}

fn metadata_failure(config: &ServerConfig, error: &io::Error) -> Failure {
    let is_log_dir = config.log_dirs.contains(&config.metadata_dir);
    io_failure(
        if is_log_dir { keys::LOG_DIRS.name } else { keys::METADATA_LOG_DIR.name },
        &config.metadata_dir.display(),
        error,
    )
}

/// The kind of the node's backend, as in `meta.properties`.
pub(crate) fn kind(config: &ServerConfig) -> Result<String, Failure> {
    match record(config)? {
        Some(record) => Ok(record.kind),
        None => Ok(selection::configured(config).map_err(Failure::Config)?.recorded_name),
    }
}

/// Prepares the log directories for the start of the backend.
pub(super) fn prepare_dirs(
    config: &ServerConfig,
    runtime: &Runtime,
    dirs: &mut [MetaProperties],
) -> Result<(), Failure> {
    match record(config)? {
        None => log_dirs::check_generations(dirs),
        Some(record) => log_dirs::repair(runtime, dirs, &config.metadata_dir, &record),
    }
    .map_err(directories::log_dir_failure)?;
    // The construction of the backend repeats this, and cannot distinguish the exit codes.
    if let Some(first) =
        dirs.first().filter(|dir| config.roles.controller && selection::may_store_votes(dir.backend()))
    {
        log_dirs::voter_id(runtime, &config.metadata_dir, first.directory)
            .map_err(|error| metadata_failure(config, &error))?;
    }
    Ok(())
}

/// Returns why the generation of `dirs` must not start: `consensus` selects a backend that this node has never had. That is a
/// mistake unless the node has missed a switch, which only the other controllers know.
pub(super) fn conflict(config: &ServerConfig, dirs: &[MetaProperties]) -> Result<Option<String>, Failure> {
    let Some(record) = record(config)? else {
        let kind = kind(config)?;
        return Ok(dirs.iter().find_map(|dir| dir.check_backend(&kind).err()).map(|error| error.to_string()));
    };
    let Some(warning) = outdated_line(config, &record) else { return Ok(None) };
    let is_new = |kind: &str| !dirs.iter().any(|dir| dir.has_had_backend(kind));
    if selection::configured(config).is_ok_and(|configured| is_new(&configured.recorded_name)) {
        return Ok(Some(format!(
            "{warning}. Only 'quorate consensus switch --to BACKEND' changes the backend; if this node has missed a \
             switch, start it after the other controllers"
        )));
    }
    warn!("{warning}, unless this node has missed a later switch");
    Ok(None)
}

fn outdated_line(config: &ServerConfig, record: &Generation) -> Option<String> {
    let name = &config.consensus.name;
    let is_current = *name == record.backend
        || selection::configured(config).is_ok_and(|found| found.name == record.backend);
    let problem = format!("consensus={name} does not apply: set {}", selection::consensus_line(record));
    (!is_current).then(|| selection::problem_of(Some(record), &problem))
}

/// Constructs the node's backend, and those that are configured for a switch. Returns the warnings.
pub(super) fn check(config: &ServerConfig, runtime: &Runtime) -> Result<Vec<String>, Failure> {
    // A file may be checked on another host, or by a user who cannot read the node's directories.
    let record = record(config).unwrap_or_default();
    let (all, record) = (&config.consensus, record.as_ref());
    let mut warnings = Vec::from_iter(record.and_then(|record| outdated_line(config, record)));
    let select =
        || record.map_or_else(|| selection::configured(config), |record| selection::recorded(all, record));
    let invalid = |problem: String| Failure::Config(selection::problem_of(record, &problem));
    if !config.roles.controller {
        return if record.is_some() { Ok(warnings) } else { select().map(|_| warnings).map_err(invalid) };
    }
    let current = select().map_err(invalid)?;
    BackendContext::new(config, record, runtime).construct(&current).map_err(invalid)?;
    warnings.extend(current.security_warning(config));
    let targets = all.defined().chain(all.option(ETCD_ENDPOINTS).map(|_| "etcd"));
    for name in targets.filter(|name| *name != current.name) {
        let warning = selection::find(all, name).and_then(|target| {
            BackendContext::new(config, None, runtime).construct(&target)?;
            Ok(target.security_warning(config))
        });
        warnings
            .extend(warning.unwrap_or_else(Some).map(|warning| format!("for a switch to {name}: {warning}")));
    }
    Ok(warnings)
}
