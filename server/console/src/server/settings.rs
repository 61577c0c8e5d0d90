//! The configuration of the console.

use quorate_schemas::Schemas;
use quorate_security::sasl::Mechanism;
use quorate_tls::Connector;

/// All that the console receives from its node. It contains no credentials.
#[derive(Default)]
pub struct Settings {
    pub node_id: i32,
    /// The advertised `host:port` of the node's listener that the console connects to.
    pub endpoint: String,
    /// The `host:port` in the commands that pages show.
    pub bootstrap_server: String,
    /// Verifies brokers. It must not present a certificate.
    pub tls: Option<Connector>,
    /// The mechanisms of the listener, the default first. Without any, there is no login.
    pub mechanisms: Vec<Mechanism>,
    /// The names that a `Host` header may have, besides `localhost` and IP addresses.
    pub hosts: Vec<String>,
    /// The limit of the HTTP listener.
    pub connections_max: usize,
}

/// The optional features. The default permits changes, and has no schema registry.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Options {
    /// Rejects every action, whatever the permissions of the user.
    pub is_read_only: bool,
    /// The schema registry and the local schema files.
    pub schemas: Schemas,
}
