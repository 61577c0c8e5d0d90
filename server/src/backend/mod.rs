//! Selects and constructs the consensus backend. No other module names one.

mod construction;
#[cfg(feature = "etcd")]
mod etcd_registry;
mod generations;
pub(crate) mod monitors;
#[cfg(feature = "plugin")]
mod plugin;
pub(crate) mod selection;
#[cfg(feature = "conformance")]
mod standalone;

#[cfg(feature = "conformance")]
pub(crate) use self::standalone::{StandaloneContext, standalone};
pub(crate) use self::{construction::BackendContext, generations::NodeBackends, selection::names};

/// Returns the registry of the backend with this name in `all`, if that is etcd.
///
/// # Errors
/// If a configured value is invalid.
#[cfg(feature = "etcd")]
pub(crate) fn etcd_registry(
    config: &crate::config::ServerConfig,
    all: &crate::config::consensus::ConsensusConfig,
    name: &str,
    runtime: &quorate_consensus::runtime::Runtime,
) -> Result<Option<etcd_registry::EtcdRegistry>, String> {
    if all.resolve(name).name != "etcd" {
        return Ok(None);
    }
    let etcd = BackendContext::new(config, None, runtime).etcd_config(&selection::find(all, name)?)?;
    etcd_registry::EtcdRegistry::new(etcd).map(Some)
}
