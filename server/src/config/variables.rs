//! Configs in environment variables, named as in the container images of Kafka.

use quorate_client::config::{PROFILE_VARIABLE, VARIABLE};

use super::{
    container,
    endpoints::{self, Endpoint},
    ignored_keys,
    jaas_file::{JVM_OPTIONS, JaasFile, kerberos_options},
    keys,
    origin::{Assignment, Origin},
    secret_files, security_keys,
};

pub(crate) const KAFKA_PREFIX: &str = "KAFKA_";
pub(super) const BITNAMI_PREFIX: &str = "KAFKA_CFG_";
/// The prefixes of the variables. A later one overrides an earlier one.
pub(crate) const PREFIXES: [&str; 3] = [BITNAMI_PREFIX, KAFKA_PREFIX, "QUORATE_"];

/// Returns the configs in the environment. Unknown keys are added to `notes`, because other programs use the prefixes too.
/// Those that resemble a key which protects records are returned, and judged like the keys of a file.
pub(super) fn read(environment: &[(String, String)], notes: &mut Vec<String>) -> Vec<Assignment> {
    let (mut assignments, is_container) = (Vec::new(), container::is_active(environment));
    for prefix in PREFIXES {
        for (variable, value) in environment {
            let Some((_, name)) = split(variable).filter(|(own, _)| *own == prefix) else { continue };
            let origin = Origin::Environment(variable.clone());
            match known_key(variable) {
                Some(key) => assignments.push(Assignment { key, value: value.clone(), origin }),
                None if is_service_variable(name)
                    || [VARIABLE, PROFILE_VARIABLE].contains(&variable.as_str()) => {}
                None if variable == container::VARIABLE || (is_container && container::reads(variable)) => {}
                None if secret_files::key_of(variable).is_some() => {}
                None if variable == JVM_OPTIONS && JaasFile::of(environment).is_some() => {}
                None if variable == JVM_OPTIONS
                    && kerberos_options(environment).iter().any(Option::is_some) => {}
                None if keys::misspells_protection(&key_of(name), |_| false)
                    || security_keys::resembles(&key_of(name)) =>
                {
                    assignments.push(Assignment { key: key_of(name), value: value.clone(), origin });
                }
                None => notes.push(format!("{origin}: {}; ignored", ignored_reason(name))),
            }
        }
    }
    if environment.iter().any(|(variable, _)| variable == "CLUSTER_ID") {
        notes.push(format!("environment CLUSTER_ID: {}; ignored", ignored_reason("CLUSTER_ID")));
    }
    assignments
}

/// The image's default of `listeners`: those of `KAFKA_ADVERTISED_LISTENERS`, on all interfaces.
pub(super) fn default_listeners(advertised: &str, origin: &Origin) -> Option<String> {
    if !matches!(origin, Origin::Environment(variable) if variable.starts_with(KAFKA_PREFIX)) {
        return None;
    }
    // An invalid value is reported for `advertised.listeners`.
    let advertised = endpoints::parse_listeners(advertised).ok().filter(|listeners| !listeners.is_empty())?;
    let listeners = advertised.iter().map(|(name, Endpoint { port, .. })| format!("{name}://0.0.0.0:{port}"));
    Some(listeners.collect::<Vec<_>>().join(","))
}

/// Returns true if a variable sets a config.
pub(super) fn is_config(variable: &str) -> bool {
    known_key(variable).is_some() || secret_files::key_of(variable).is_some()
}

fn split(variable: &str) -> Option<(&'static str, &str)> {
    PREFIXES.into_iter().find_map(|prefix| Some((prefix, variable.strip_prefix(prefix)?)))
}

fn known_key(variable: &str) -> Option<String> {
    let (prefix, name) = split(variable)?;
    let mut key = key_of(name);
    // Bitnami's image has no spelling for `_`, and knows these two listeners.
    if prefix == BITNAMI_PREFIX {
        key = key
            .replace("name.sasl.plaintext.", "name.sasl_plaintext.")
            .replace("name.sasl.ssl.", "name.sasl_ssl.");
    }
    // `QUORATE_SHARDS` is `quorate.shards`, without a second prefix.
    [key, key_of(variable)].into_iter().find(|key| keys::find(key).is_some())
}

/// One underscore stands for `.`, two for `_` and three for `-`.
fn key_of(name: &str) -> String {
    name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

/// Kubernetes sets such variables in each container for every service, such as `kafka` or `kafka-0-external`.
pub(super) fn is_service_variable(name: &str) -> bool {
    name.ends_with("SERVICE_HOST") || name.split('_').any(|word| word == "PORT")
}

fn is_script_variable(name: &str) -> bool {
    ["DEBUG", "HOME", "VERSION"].contains(&name)
        || name.split('_').any(|word| ["JMX", "LOG4J", "OPTS"].contains(&word))
}

fn ignored_reason(name: &str) -> String {
    let key = key_of(name);
    match ignored_keys::reason(&key) {
        Some(reason) => format!("{key} {reason}"),
        None if name.ends_with("CLUSTER_ID") => "a cluster generates its id at the bootstrap".to_owned(),
        None if name.contains("KRAFT") => "a node needs neither ZooKeeper nor a format step".to_owned(),
        None if name.starts_with("CREATE_TOPICS") => {
            "only the image quorate:tools creates these topics".to_owned()
        }
        None if name.starts_with("CLIENT_LISTENER") => {
            "it configures only the clients in Bitnami's image".to_owned()
        }
        None if is_script_variable(name) => "an option of Kafka's scripts or of the JVM".to_owned(),
        None => keys::unknown(&key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys and the notes that result from variables with these names.
    fn keys_and_notes(variables: &str) -> (Vec<String>, Vec<String>) {
        let environment: Vec<_> =
            variables.split_whitespace().map(|name| (name.to_owned(), "1".to_owned())).collect();
        let mut notes = Vec::new();
        (read(&environment, &mut notes).into_iter().map(|assignment| assignment.key).collect(), notes)
    }

    #[test]
    fn underscores_stand_for_dots_underscores_and_hyphens() {
        let (keys, _) = keys_and_notes("KAFKA_CONSENSUS_PLUGIN_A__B___C KAFKA_QUORATE_SHARDS QUORATE_SHARDS");
        assert_eq!(keys, ["consensus.plugin.a_b-c", "quorate.shards", "quorate.shards"]);
    }

    #[test]
    fn variables_of_kubernetes_services_are_ignored_without_a_warning() {
        let variables = "KAFKA_PORT KAFKA_PORT_9092_TCP_ADDR KAFKA_SERVICE_HOST KAFKA_SERVICE_PORT_CLIENTS \
            KAFKA_0_EXTERNAL_PORT KAFKA_UI_SERVICE_HOST QUORATE_PORT";
        assert_eq!(keys_and_notes(variables), (vec![], vec![]));
    }

    #[test]
    fn other_variables_are_ignored_with_the_reason() {
        for (variable, reason) in [
            ("KAFKA_HEAP_OPTS", "of the JVM"),
            ("KAFKA_LOG4J_ROOT_LOGLEVEL", "of the JVM"),
            ("KAFKA_ZOOKEEPER_CONNECT", "was removed"),
            ("KAFKA_LISTENER", "did you mean 'listeners'?"),
            ("CLUSTER_ID", "generates its id"),
        ] {
            let (keys, notes) = keys_and_notes(variable);
            assert!(keys.is_empty() && notes[0].contains(variable) && notes[0].contains(reason), "{notes:?}");
        }
    }
}
