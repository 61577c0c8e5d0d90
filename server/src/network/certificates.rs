//! Reloads the key and trust stores of a node. Open connections keep their keys, and after an error the previous stores stay
//! in use.

use std::{collections::BTreeSet, fs, path::PathBuf};

use parking_lot::Mutex;
use quorate_core::{handler::KeyStores, security::Properties};
use quorate_tls::{Acceptor, Certificate, Connector, Expiry};
use tracing::{info, warn};

/// The stores of one listener.
#[derive(Debug)]
pub(crate) enum Stores {
    /// The node's own listener. Its connector shares them.
    Accepting(Acceptor),
    /// The controller listener on a node that is only a broker.
    Connecting(Connector),
}

#[derive(Debug)]
pub(crate) struct Certificates {
    listeners: Vec<Listener>,
    /// The client certificate for etcd, which the backend reads for each connection.
    etcd_file: Option<PathBuf>,
    /// The configs of the node. Locked during a reload.
    properties: Mutex<Properties>,
    /// The reason why the configs, which may have stores and passwords, were not read again.
    config_error: Mutex<Option<String>>,
}

#[derive(Debug)]
struct Listener {
    name: String,
    stores: Stores,
    error: Mutex<Option<String>>,
}

/// The stores of a listener, for `/readyz` and `/metrics`.
#[derive(Debug)]
pub(crate) struct CertificateStatus {
    pub(crate) listener: String,
    pub(crate) expiry: Expiry,
    /// The error of the last reload.
    pub(crate) error: Option<String>,
}

impl Certificates {
    pub(crate) fn new(
        properties: Properties,
        stores: impl Iterator<Item = (String, Stores)>,
        etcd_file: Option<PathBuf>,
    ) -> Self {
        let listeners = stores.map(|(name, stores)| Listener { name, stores, error: Mutex::default() });
        Self {
            listeners: listeners.collect(),
            etcd_file,
            properties: properties.into(),
            config_error: Mutex::default(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.listeners.is_empty()
    }

    /// Sets the configs for the following reloads. Blocks during a reload.
    pub(crate) fn update_properties(&self, update: impl FnOnce(&Properties) -> Properties) {
        let mut properties = self.properties.lock();
        *properties = update(&properties);
    }

    /// The error itself may quote the file, so only the log has it.
    pub(crate) fn set_config_failed(&self, has_failed: bool) {
        let problem = "the configuration cannot be read again, so its certificates and secrets are not renewed: see the log";
        *self.config_error.lock() = has_failed.then(|| problem.to_owned());
    }

    /// Blocks to read the files. [`Certificates::status`] has the errors.
    pub(crate) fn reload(&self) {
        let properties = self.properties.lock();
        for Listener { name, stores, error } in &self.listeners {
            let result = match stores {
                Stores::Accepting(acceptor) => acceptor.reload_from(&properties.of_listener(name)),
                Stores::Connecting(connector) => connector.reload_from(&properties.of_listener(name)),
            };
            let result = result
                .map_err(|error| format!("the listener {name} keeps its previous certificates: {error}"));
            match &result {
                Ok(true) => info!(listener = name, "certificates reloaded"),
                Ok(false) => {}
                Err(error) => warn!("{error}"),
            }
            *error.lock() = result.err();
        }
    }

    pub(crate) fn status(&self) -> impl Iterator<Item = CertificateStatus> {
        let listeners = self.listeners.iter().map(|Listener { name, stores, error }| CertificateStatus {
            listener: name.clone(),
            expiry: match stores {
                Stores::Accepting(acceptor) => acceptor.expiry(),
                Stores::Connecting(connector) => connector.expiry(),
            },
            error: error.lock().clone().or_else(|| self.config_error.lock().clone()),
        });
        listeners.chain(self.etcd_status())
    }

    fn etcd_status(&self) -> Option<CertificateStatus> {
        let certificate = Certificate::from_pem(&fs::read_to_string(self.etcd_file.as_ref()?).ok()?).ok()?;
        let expiry = Expiry { key_store_ms: Some(certificate.validity.not_after_ms), trust_store_ms: None };
        Some(CertificateStatus { listener: "consensus.etcd".to_owned(), expiry, error: None })
    }

    /// The faults of the stores that do not prevent a start. Listeners with the same store have them once.
    pub(crate) fn warnings(&self) -> BTreeSet<String> {
        let warnings = self.listeners.iter().flat_map(|listener| match &listener.stores {
            Stores::Accepting(acceptor) => acceptor.warnings(),
            Stores::Connecting(connector) => connector.warnings(),
        });
        warnings.map(|warning| warning.to_string()).collect()
    }

    pub(crate) fn errors(&self) -> impl Iterator<Item = String> {
        self.store_errors().chain(self.config_error.lock().clone())
    }

    fn store_errors(&self) -> impl Iterator<Item = String> {
        self.listeners.iter().filter_map(|listener| listener.error.lock().clone())
    }
}

impl KeyStores for Certificates {
    fn reload_now(&self) -> Result<(), String> {
        self.reload();
        self.store_errors().next().map_or(Ok(()), Err)
    }
}
