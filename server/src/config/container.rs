//! The defaults of the container image.
//!
//! A file or variables in the image cannot hold them: those of a single node must not apply to the node of a cluster.

use std::{fs, path::Path};

use quorate_core::metadata::configs::{Key, keys};

use super::endpoints::{self, items};

/// The image sets this variable to `true`.
pub(crate) const VARIABLE: &str = "QUORATE_CONTAINER";

/// The place at which Kafka's image expects a mounted file.
const FILE: &str = "/mnt/shared/config/server.properties";

const LOG_DIR: &str = "/var/lib/quorate";

/// The defaults of Kafka's image, with and without other configs. Compose files mount volumes there.
const KAFKA_LOG_DIRS: [&str; 2] = ["/tmp/kafka-logs", "/tmp/kraft-combined-logs"];

/// Clients on the host reach this address after `docker run -p 9092:9092`.
const PUBLISHED: &str = "PLAINTEXT://localhost:9092";

pub(crate) fn is_active(environment: &[(String, String)]) -> bool {
    environment.iter().any(|(name, value)| name == VARIABLE && value == "true")
}

/// The file of a node that is started without one. It is also returned if its directory is unreadable, so that the node
/// fails instead of starting without its security.
pub(crate) fn default_file(environment: &[(String, String)]) -> Option<&'static Path> {
    Some(Path::new(FILE)).filter(|file| is_active(environment) && file.try_exists().unwrap_or(true))
}

/// Returns values for keys that are not `configured`. A node without the address of any controller is a single node.
pub(super) fn defaults(configured: &dyn Fn(&Key) -> Option<String>) -> Vec<(&'static str, String)> {
    let is_unset = |key: &Key| configured(key).is_none();
    let is_single =
        is_unset(keys::CONTROLLER_QUORUM_VOTERS) && is_unset(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS);
    let mounts = fs::read("/proc/self/mounts").unwrap_or_default();
    let candidates: [(&Key, &str, bool); 6] = [
        (keys::LOG_DIRS, log_dir(&String::from_utf8_lossy(&mounts)), is_unset(keys::LOG_DIR)),
        (keys::QUORATE_HTTP_LISTENER, "0.0.0.0:9644", true),
        (keys::LISTENERS, &listeners(configured, is_single), true),
        (keys::ADVERTISED_LISTENERS, PUBLISHED, is_single && is_unset(keys::LISTENERS)),
        (keys::NODE_ID, "1", is_single && is_unset(keys::BROKER_ID)),
        (keys::OFFSETS_TOPIC_REPLICATION_FACTOR, "1", is_single),
    ];
    let applicable = candidates.iter().filter(|(key, _, applies)| *applies && is_unset(key));
    applicable.map(|(key, value, _)| (key.name, (*value).to_owned())).collect()
}

/// `mounts` has the format of fstab.
pub(super) fn log_dir(mounts: &str) -> &'static str {
    let is_mounted = |dir: &&str| mounts.lines().any(|line| line.split(' ').nth(1) == Some(*dir));
    KAFKA_LOG_DIRS.into_iter().find(is_mounted).unwrap_or(LOG_DIR)
}

/// The advertised listeners on all interfaces, and a listener for each role that has none among them.
fn listeners(configured: &dyn Fn(&Key) -> Option<String>, is_single: bool) -> String {
    let value = |key: &Key| configured(key).or(key.default.map(str::to_owned)).unwrap_or_default();
    let has_role = |role: &str| items(&value(keys::PROCESS_ROLES)).any(|item| item == role);
    let controller = items(&value(keys::CONTROLLER_LISTENER_NAMES)).next().unwrap_or_default().to_uppercase();
    // An invalid value is reported for `advertised.listeners`.
    let advertised = endpoints::parse_listeners(&value(keys::ADVERTISED_LISTENERS)).unwrap_or_default();
    let mut listeners: Vec<String> =
        advertised.iter().map(|(name, endpoint)| format!("{name}://:{}", endpoint.port)).collect();
    if has_role("broker") && advertised.iter().all(|(name, _)| *name == controller) {
        listeners.push("PLAINTEXT://:9092".to_owned());
    }
    if has_role("controller") && advertised.iter().all(|(name, _)| *name != controller) {
        let host = if is_single { "127.0.0.1" } else { "" };
        listeners.push(format!("{controller}://{host}:9093"));
    }
    listeners.join(",")
}
