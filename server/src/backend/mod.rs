//! Selects and constructs the consensus backend. No other module names one.

mod construction;
mod generations;
#[cfg(feature = "plugin")]
mod plugin;
pub(crate) mod selection;
#[cfg(feature = "conformance")]
mod standalone;

#[cfg(feature = "conformance")]
pub(crate) use self::standalone::{StandaloneContext, standalone};
pub(crate) use self::{construction::BackendContext, generations::NodeBackends, selection::names};

/// Prepares `quorate consensus accept-restore`, for a cluster whose etcd was restored from an old backup.
///
/// # Errors
/// If the backend is not etcd, or a configured value is invalid.
#[cfg(feature = "etcd")]
pub(crate) fn restore(
    config: &crate::config::ServerConfig,
    runtime: &quorate_consensus::runtime::Runtime,
) -> Result<quorate_consensus_etcd::restore::Restore, String> {
    let name = &config.consensus.name;
    if config.consensus.resolve(name).name != "etcd" {
        return Err(format!(
            "consensus={name}: accept-restore is for consensus=etcd only; this backend keeps the metadata log on the nodes"
        ));
    }
    let etcd = BackendContext::new(config, None, runtime).etcd_config(&selection::configured(config)?)?;
    quorate_consensus_etcd::restore::Restore::new(&etcd)
}
