//! Checks the security of a node as a whole: whether other nodes will admit it, and what it leaves unprotected.

use quorate_client::dial::Dialer;
use quorate_core::{
    metadata::{
        command::SecurityProtocol,
        configs::{self, keys},
    },
    security::Principal,
};

use super::security::{NodeSecurity, removed_first_users};
use crate::{
    config::{ListenerConfig, ServerConfig, endpoints::is_loopback, security::HTTP_LISTENER},
    network::tls::TlsMode,
};

/// Returns the warnings for the start.
///
/// # Errors
/// If controllers with the same configs would reject this node.
pub(super) fn check(config: &ServerConfig, security: &NodeSecurity) -> Result<Vec<String>, String> {
    let check = Check { config, security };
    let mut warnings: Vec<String> = config.security.ignored.values().cloned().collect();
    warnings.extend(security.listeners.certificates.warnings());
    let controllers =
        check.own_principal(&config.security.controller_listener, &security.credentials.controller);
    match controllers.filter(|_| config.closed_listener.is_none()) {
        Some(problem) if config.roles.controller && config.voters.len() > 1 => return Err(problem),
        // A sole voter connects to no other, and a broker's super.users may differ from those of the controllers.
        problem => warnings.extend(problem),
    }
    if config.roles.broker {
        warnings
            .extend(check.own_principal(&config.inter_broker_listener, &security.credentials.inter_broker));
    }
    warnings.extend(check.unreachable_default());
    warnings.extend(check.open_listeners());
    warnings.extend(check.open_console());
    warnings.extend(check.unencrypted());
    warnings.extend(check.unused_keys());
    warnings.extend(removed_first_users(config).map(|path| {
        format!("{path} is missing: if the cluster has its users, remove quorate.first.users.file")
    }));
    if security.broker.authorizer().is_some() && !config.file.contains_key(keys::QUORATE_NODE_PRINCIPAL.name)
    {
        warnings.push(
            "quorate.node.principal is not set: each node and super user may claim the id of any node"
                .to_owned(),
        );
    }
    Ok(warnings)
}

/// Returns why the node would not start with its stores, logins and principals.
pub(crate) fn security_error(config: &ServerConfig) -> Option<String> {
    NodeSecurity::read(config)
        .map_err(|error| error.to_string())
        .and_then(|security| check(config, &security))
        .err()
}

struct Check<'a> {
    config: &'a ServerConfig,
    security: &'a NodeSecurity,
}

impl Check<'_> {
    /// Returns why the principal of this node's connections to a listener does not suffice. That of a token, and that of a
    /// certificate for a listener of other nodes, is not known here.
    fn own_principal(&self, listener: &str, dialer: &Dialer) -> Option<String> {
        let principal = match (&dialer.sasl, &dialer.tls) {
            (Some(login), _) => Principal::user(login.user()?),
            (None, Some(_)) => self
                .security
                .listeners
                .tls
                .get(listener)?
                .acceptor
                .own_principal()
                .unwrap_or_else(Principal::anonymous),
            (None, None) => Principal::anonymous(),
        };
        let (rules, node) = (&self.security.broker, self.config.node);
        let fault = if !rules.may_claim_node(&principal, node) {
            format!("quorate.node.principal does not give it the id {node}")
        } else if rules.may_join_quorum(&principal) {
            return None;
        } else if listener == self.config.security.controller_listener {
            "super.users lacks it".to_owned()
        } else {
            "super.users lacks it, so that replication depends on an ACL for ClusterAction".to_owned()
        };
        let remedy = if principal.is_anonymous() {
            "give the listener SASL, or SSL with ssl.client.auth=required"
        } else {
            "correct that config on all nodes"
        };
        Some(format!(
            "this node connects to the listener {listener} of other nodes as {principal}, and {fault}: {remedy}"
        ))
    }

    fn exposed_listeners(&self) -> impl Iterator<Item = &ListenerConfig> {
        self.config.listeners.iter().filter(|listener| !is_loopback(&listener.bind))
    }

    /// A file of Kafka may rely on its default of `listeners`, which has all interfaces.
    fn unreachable_default(&self) -> Option<String> {
        let is_default = !self.config.file.contains_key(keys::LISTENERS.name);
        let ListenerConfig { name, bind, advertised, .. } =
            self.config.listeners.iter().find(|listener| {
                is_default && is_loopback(&listener.bind) && !is_loopback(&listener.advertised)
            })?;
        Some(format!(
            "{name} advertises {advertised}, but by default accepts only connections from this host: add {name}://:{} to listeners",
            bind.port
        ))
    }

    /// One warning for all listeners on which a peer from another host has every permission.
    fn open_listeners(&self) -> Option<String> {
        let authorizer = self.security.broker.authorizer();
        let is_open = |listener: &&ListenerConfig| {
            let tls = self.security.listeners.tls.get(&listener.name);
            let authenticates = self.config.security.protocol(&listener.name).has_sasl()
                || tls.is_some_and(|tls| tls.mode == TlsMode::Require && tls.acceptor.requires_certificate());
            let allows_anonymous = authorizer
                .is_none_or(|rules| rules.is_super_user(&Principal::anonymous()) || rules.allows_everyone());
            !authenticates && allows_anonymous
        };
        let open: Vec<String> = self
            .exposed_listeners()
            .filter(is_open)
            .map(|one| format!("{}://{}", one.name, one.bind))
            .collect();
        if open.is_empty() {
            return (authorizer.is_none() && self.exposed_listeners().next().is_some()).then(|| {
                "no authorization: every user can read and write all data; set authorizer.class.name"
                    .to_owned()
            });
        }
        Some(format!(
            "no authentication: any client that can connect to {} can read and write all data; see docs/securing-a-cluster.md",
            open.join(" or ")
        ))
    }

    fn open_console(&self) -> Option<String> {
        let http = self.config.http.as_ref().filter(|http| !is_loopback(http))?;
        (self.security.listeners.console.is_some() && !self.config.security.is_secured()).then(|| {
            format!(
                "the console has no login: any browser that can connect to {http} can read and write all data"
            )
        })
    }

    fn unencrypted(&self) -> Vec<String> {
        let (config, NodeSecurity { broker, listeners, .. }) = (self.config, self.security);
        let mut warnings = Vec::new();
        let tls = listeners.tls.iter().map(|(name, tls)| (name.as_str(), tls));
        for (name, tls) in tls.chain(listeners.https.iter().map(|tls| (HTTP_LISTENER, tls))) {
            if tls.mode != TlsMode::Require {
                warnings.push(format!("the listener {name} also accepts connections without TLS: remove quorate.tls.mode when all peers use TLS"));
            }
        }
        for ListenerConfig { name, .. } in self.exposed_listeners() {
            if !listeners.tls.contains_key(name) && broker.sasl(name).is_some_and(|sasl| sasl.sends_secrets())
            {
                warnings.push(format!(
                    "the listener {name} receives passwords or tokens without TLS: use SASL_SSL"
                ));
            }
        }
        let has_console_login = listeners.console.is_some() && config.security.is_secured();
        if (broker.authorizer().is_some() || has_console_login)
            && listeners.https.is_none()
            && config.http.as_ref().is_some_and(|http| !is_loopback(http))
        {
            warnings.push(
                "the HTTP listener receives passwords without TLS: set quorate.http.ssl.enable=true"
                    .to_owned(),
            );
        }
        warnings
    }

    /// Configs that suggest a protection which the node does not use at all.
    fn unused_keys(&self) -> impl Iterator<Item = String> {
        const PROTOCOLS: &str =
            "listener.security.protocol.map gives no listener of this node such a protocol";
        const AUTHORIZER: &str = "authorizer.class.name is not set";
        let (security, has_authorizer) = (&self.config.security, self.security.broker.authorizer().is_some());
        let families = [
            ("ssl.", security.uses(SecurityProtocol::has_tls) || security.has_https, PROTOCOLS),
            ("sasl.", security.uses(SecurityProtocol::has_sasl), PROTOCOLS),
            (keys::SUPER_USERS.name, security.is_secured(), AUTHORIZER),
            (keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name, has_authorizer, AUTHORIZER),
        ];
        self.config.file.keys().filter_map(move |name| {
            let bare = configs::listener_key(name).map_or(name.as_str(), |(_, key)| key.name);
            let (.., reason) =
                families.iter().find(|(family, is_used, _)| !is_used && bare.starts_with(family))?;
            configs::ignored_reason(bare).is_none().then(|| format!("{name} has no effect: {reason}"))
        })
    }
}
