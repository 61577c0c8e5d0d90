//! The container image: its defaults, and the conventions of the images of Kafka whose definitions it runs.
//!
//! A file or variables in the image cannot hold the defaults: they depend on the volumes, and on the values that are set.
//!
//! This module completes the configuration from a container's variables, mounts and files. It writes nothing.

mod bitnami;
mod bitnami_logins;
mod data;
mod definition;
mod listeners;
mod mounts;
mod open_broker;
mod remedy;
mod zookeeper;

use std::path::{Path, PathBuf};

use quorate_core::{
    metadata::configs::{Key, keys},
    security::jaas::Module,
};

pub(super) use self::{definition::Definition, remedy::Remedy, zookeeper::remedy_without_image};
use self::{definition::variable, mounts::Mounts};
use super::{
    endpoints::items,
    origin::Origin,
    variables::{self, BITNAMI_PREFIX},
};

/// The image sets this variable to `true`.
pub(crate) const VARIABLE: &str = "QUORATE_CONTAINER";

/// The place at which Kafka's image expects a mounted file.
const FILE: &str = "/mnt/shared/config/server.properties";

/// Bitnami's voters, as `id@host:port:directory`.
const INITIAL_CONTROLLERS: &str = "KAFKA_INITIAL_CONTROLLERS";

/// Shell commands that compute a value without which each node would be a cluster of its own.
const COMMANDS: [(&str, &Key); 4] = [
    ("BROKER_ID_COMMAND", &keys::NODE_ID.key),
    ("KAFKA_BROKER_ID_COMMAND", &keys::NODE_ID.key),
    ("KAFKA_NODE_ID_COMMAND", &keys::NODE_ID.key),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", &keys::CONTROLLER_QUORUM_VOTERS.key),
];

pub(crate) fn is_active(environment: &[(String, String)]) -> bool {
    variable(environment, VARIABLE) == Some("true")
}

/// Returns true for a variable that is no config, and has an effect in the image.
pub(super) fn reads(name: &str) -> bool {
    name == INITIAL_CONTROLLERS || bitnami::reads(name) || listeners::reads(name)
}

/// The file of a node that is started without one. It is also returned if its directory is unreadable, so that the node
/// fails instead of starting without its security.
pub(crate) fn default_file(environment: &[(String, String)], root: &Path) -> Option<PathBuf> {
    if !is_active(environment) {
        return None;
    }
    let mounts = Mounts::read(root);
    let others = bitnami::config_dirs(environment).into_iter().chain(["/opt/kafka/config"]);
    let others = others.map(|dir| Path::new(dir).join("server.properties"));
    let mut files = [PathBuf::from(FILE)].into_iter().chain(others.filter(|file| mounts.of(file).is_some()));
    files.find(|file| below(root, file).try_exists().unwrap_or(true))
}

/// Adds the values that the definition implies, and rejects one that would lose records or its security. Returns the
/// remedy if it needs ZooKeeper.
pub(super) fn complete(definition: &mut Definition<'_>) -> Option<Remedy> {
    join_jaas_lines(definition);
    set_initial_controllers(definition);
    let is_debezium = set_id_of_debezium(definition);
    reject_commands(definition);
    remedy::reject_placeholder(definition);
    let stored_id = data::set_log_dirs(definition);
    listeners::set_defaults(definition);
    let remedy = zookeeper::check(definition, stored_id.is_some());
    if definition.is_single() {
        set_node_id(definition, stored_id);
    }
    if definition.is_single() || definition.is_bitnami() || is_debezium || definition.zookeeper.is_some() {
        set_replication_factor(definition);
    }
    bitnami::set_security(definition);
    open_broker::check(definition);
    remedy
}

/// The absolute `path` in the file system at `root`.
fn below(root: &Path, path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    path.strip_prefix("/").map_or_else(|_| path.to_owned(), |relative| root.join(relative))
}

/// YAML keeps the backslashes at the ends of folded lines. They vanish in Kafka's images, which write a properties file.
fn join_jaas_lines(definition: &mut Definition<'_>) {
    let invalid = definition.settings.all_set().filter(|(key, setting)| {
        key.ends_with(keys::SASL_JAAS_CONFIG.name) && Module::parse(&setting.value).is_err()
    });
    for (key, mut setting) in Vec::from_iter(invalid.map(|(key, setting)| (key.to_owned(), setting.clone())))
    {
        setting.value = setting.value.replace("\\ ", " ").replace("\\\n", "\n");
        definition.settings.insert(&key, setting);
    }
}

fn set_initial_controllers(definition: &mut Definition<'_>) {
    let Some((controllers, origin)) = definition.with_origin(INITIAL_CONTROLLERS) else { return };
    let voters = items(controllers).map(|item| item.rsplit_once(':').map_or(item, |(voter, _)| voter));
    definition.imply(keys::CONTROLLER_QUORUM_VOTERS.name, &voters.collect::<Vec<_>>().join(","), origin);
}

/// These variables have no prefix, so they count only for a node that needs an id and has none. Returns true in that case.
fn set_id_of_debezium(definition: &mut Definition<'_>) -> bool {
    let needs_id = definition.id().is_none() && (!definition.is_single() || definition.zookeeper.is_some());
    let id = definition.with_origin("NODE_ID").or_else(|| definition.with_origin("BROKER_ID"));
    let Some((id, origin)) = id.filter(|_| needs_id) else { return false };
    definition.imply(keys::NODE_ID.name, id, origin);
    if let Some((role, origin)) = definition.with_origin("NODE_ROLE").filter(|(role, _)| *role != "combined")
    {
        definition.imply(keys::PROCESS_ROLES.name, role, origin);
    }
    true
}

fn reject_commands(definition: &mut Definition<'_>) {
    for (name, key) in COMMANDS {
        let is_set = definition.is_set(key) || (key.name == keys::NODE_ID.name && definition.id().is_some());
        if definition.variable(name).is_some() && !is_set {
            let problem = format!("the node runs no commands: set {} instead", key.name);
            definition.fail(Origin::Environment(name.to_owned()), problem);
        }
    }
}

/// A single node keeps the id of its data. Earlier releases read neither Bitnami's nor Debezium's variables for it.
fn set_node_id(definition: &mut Definition<'_>, stored: Option<String>) {
    let origin = definition.origin(keys::NODE_ID).or_else(|| definition.origin(keys::BROKER_ID));
    match (origin, stored) {
        (None, stored) => definition.set_default(keys::NODE_ID, stored.as_deref().unwrap_or("1")),
        (Some(Origin::Environment(name)), Some(stored))
            if (name.starts_with(BITNAMI_PREFIX) || !variables::is_config(&name))
                && definition.id() != stored.parse().ok() =>
        {
            definition.note(format!("environment {name}: the data belongs to node {stored}; ignored"));
            definition.replace(keys::NODE_ID.name, &stored, Origin::Container);
        }
        _ => {}
    }
}

/// The images of Bitnami, Debezium and wurstmeister have the default 1, so their definitions of few brokers do not set it.
fn set_replication_factor(definition: &mut Definition<'_>) {
    let is_combined = definition.has_role("broker") && definition.has_role("controller");
    // The voters that replace ZooKeeper are brokers.
    let brokers = if is_combined || definition.zookeeper.is_some() { definition.voters().len() } else { 1 };
    definition.set_default(keys::OFFSETS_TOPIC_REPLICATION_FACTOR, &brokers.clamp(1, 3).to_string());
}
