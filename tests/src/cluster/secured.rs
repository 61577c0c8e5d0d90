//! Secures a cluster, and runs commands that log in to it.

use std::process::Command;

use super::{Backend, Cluster, Node, Output, quorate};
use crate::{
    clients::Client,
    security::{ADMIN, ClientFiles, Credentials, Login, MUTUAL_TLS_PORT_OFFSET},
};

impl Cluster {
    /// As [`Cluster::start_with`], with the settings of [`crate::security`]. Keys in `extra` override them.
    #[must_use]
    pub fn start_secured(count: u32, backend: &Backend, extra: &str) -> Self {
        let mut cluster = Self::prepare_with(count, backend, extra).secured();
        cluster.nodes.iter_mut().for_each(Node::start);
        cluster
    }

    /// Adds the settings of [`crate::security`] to a cluster that has not started.
    #[must_use]
    pub fn secured(mut self) -> Self {
        let credentials = self.credentials.insert(Credentials::generate());
        let count = u32::try_from(self.nodes.len()).expect("few nodes");
        for node in &self.nodes {
            node.configure(|open| credentials.secure(open, node.id, count, node.port));
        }
        self
    }

    /// Returns true after [`Cluster::secured`].
    #[must_use]
    pub fn is_secured(&self) -> bool {
        self.credentials.is_some()
    }

    /// The certificates and client files.
    ///
    /// # Panics
    /// If the cluster is open.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        self.credentials.as_ref().expect("a secured cluster")
    }

    /// Runs a client command of `quorate` on this cluster, as the admin if it is secured.
    #[must_use]
    pub fn quorate(&self, arguments: &[&str], input: &str) -> Output {
        self.quorate_as(&Login::scram(ADMIN), arguments, input)
    }

    /// As [`Cluster::quorate`], with another login.
    #[must_use]
    pub fn quorate_as(&self, login: &Login, arguments: &[&str], input: &str) -> Output {
        let (bootstrap, files) = (self.bootstrap_for(login), self.client_files(login));
        let mut arguments = [arguments, &["--bootstrap-server", &bootstrap]].concat();
        if let Some(files) = &files {
            arguments.extend(["--command-config", files.java.to_str().expect("a path in UTF-8")]);
        }
        quorate(&arguments, input)
    }

    /// kcat or the Go client without arguments, as the admin if the cluster is secured.
    #[must_use]
    pub fn client(&self, client: Client) -> Command {
        self.client_as(&Login::scram(ADMIN), client)
    }

    /// As [`Cluster::client`], with another login.
    #[must_use]
    pub fn client_as(&self, login: &Login, client: Client) -> Command {
        let mut command = client.command();
        if let Some(files) = self.client_files(login) {
            files.apply(&mut command);
        }
        command
    }

    /// The listeners that accept this kind of login, for `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap_for(&self, login: &Login) -> String {
        match login {
            Login::Certificate(_) | Login::KeyStore(_) => self.broker_addresses(Node::mutual_tls_address),
            _ => self.bootstrap(),
        }
    }

    pub(crate) fn client_files(&self, login: &Login) -> Option<ClientFiles> {
        self.credentials.as_ref().map(|credentials| credentials.client_files(login))
    }
}

impl Node {
    /// The address of the listener for clients with certificates, in a secured cluster.
    #[must_use]
    pub fn mutual_tls_address(&self) -> String {
        format!("127.0.0.1:{}", self.port + MUTUAL_TLS_PORT_OFFSET)
    }
}
