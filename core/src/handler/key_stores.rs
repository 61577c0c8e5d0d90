//! Kafka's trigger for a reload of certificates (KIP-226): a request sets the location of a listener's store. Only the
//! location in force is accepted, so that no request makes a node read another file.

use quorate_protocol::bodies::incremental_alter_configs_request::AlterConfigsResource;

use crate::{
    broker::config::BrokerConfig,
    metadata::{
        command::ConfigOperation,
        configs::{keys, listener_key, resource_type::BROKER},
    },
};

/// The key and trust stores of the process.
pub trait KeyStores: Send + Sync {
    /// Blocks to read all stores again.
    ///
    /// # Errors
    /// The fault of a store, whose previous content stays in use.
    fn reload_now(&self) -> Result<(), String>;
}

/// Returns true if all changes of the resource set stores of this node to their current locations.
pub(super) fn is_reload(config: &BrokerConfig, resource: &AlterConfigsResource) -> bool {
    let in_force = |name: &str| {
        let (listener, key) = listener_key(name)?;
        let is_location =
            [keys::SSL_KEYSTORE_LOCATION.name, keys::SSL_TRUSTSTORE_LOCATION.name].contains(&key.name);
        config
            .listener(&listener.to_uppercase())
            .filter(|listener| is_location && listener.protocol.has_tls())?;
        config.file.get(name).or_else(|| config.file.get(key.name))
    };
    resource.resource_type == BROKER
        && resource.resource_name.parse() == Ok(config.node.0)
        && !resource.configs.is_empty()
        && resource.configs.iter().all(|change| {
            i32::from(change.config_operation) == i32::from(ConfigOperation::Set)
                && in_force(&change.name).is_some_and(|location| change.value.as_deref() == Some(location))
        })
}
