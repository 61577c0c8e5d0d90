//! The defaults of the container image, as a node reads them.

use std::path::Path;

use super::{
    ServerConfig,
    container::log_dir,
    settings::{Settings, Sources},
};

fn read(variables: &str, file: &str) -> Result<ServerConfig, String> {
    let pairs = variables.split_whitespace().filter_map(|variable| variable.split_once('='));
    let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let sources = Sources { file: Some((Path::new("f"), file)), environment, overrides: &[] };
    let settings = Settings::gather(&sources).map_err(|errors| errors.to_string())?;
    assert!(!settings.notes.concat().contains("CONTAINER"), "{:?}", settings.notes);
    ServerConfig::from_settings(&settings).map_err(|errors| errors.to_string())
}

fn in_image(variables: &str) -> Result<ServerConfig, String> {
    read(&format!("QUORATE_CONTAINER=true {variables}"), "")
}

#[test]
fn the_image_runs_a_single_node_also_with_some_variables() {
    for variables in ["", "KAFKA_NUM_PARTITIONS=3"] {
        let config = in_image(variables).unwrap();
        assert_eq!(config.listeners[0].advertised.to_string(), "localhost:9092");
        assert!(config.listeners[0].bind.is_wildcard() && config.http.unwrap().is_wildcard());
        assert_eq!(config.log_dirs, [Path::new("/var/lib/quorate")]);
        assert_eq!(config.file["offsets.topic.replication.factor"], "1");
    }
}

#[test]
fn the_node_of_a_cluster_has_no_default_of_a_single_node() {
    for cluster in [
        "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093",
        "KAFKA_PROCESS_ROLES=broker KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:9093",
    ] {
        assert!(in_image(cluster).unwrap_err().contains("node.id is not set"));
        let file = in_image(&format!("{cluster} KAFKA_NODE_ID=2")).unwrap().file;
        assert!(!file.contains_key("offsets.topic.replication.factor"));
        assert!(!file.contains_key("advertised.listeners"));
    }
}

#[test]
fn the_default_listeners_follow_the_roles_and_the_advertised_listeners() {
    let voters = "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093";
    for (variables, listeners) in [
        ("KAFKA_ADVERTISED_LISTENERS=A://h:1,B://g:2", "A://:1,B://:2,CONTROLLER://127.0.0.1:9093"),
        ("KAFKA_ADVERTISED_LISTENERS=C://h:1 KAFKA_CONTROLLER_LISTENER_NAMES=c", "C://:1,PLAINTEXT://:9092"),
        (&*format!("{voters} KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=controller"), "CONTROLLER://:9093"),
        (&*format!("{voters} KAFKA_NODE_ID=2 KAFKA_PROCESS_ROLES=broker"), "PLAINTEXT://:9092"),
    ] {
        assert_eq!(in_image(variables).unwrap().file["listeners"], listeners);
    }
}

#[test]
fn a_volume_at_a_default_of_kafka_holds_the_data() {
    let with_volume = |dir| log_dir(&format!("/dev/sda /tmp ext4 rw 0 0\n/dev/sda {dir} ext4 rw 0 0\n"));
    for dir in ["/tmp/kafka-logs", "/tmp/kraft-combined-logs"] {
        assert_eq!(with_volume(dir), dir);
    }
    assert_eq!(with_volume("/tmp/kafka-logs-old"), "/var/lib/quorate");
}

#[test]
fn a_file_overrides_the_defaults_also_by_synonyms() {
    let file = "broker.id=7\nlog.dir=/data\nlisteners=A://h:1,CONTROLLER://h:2\nquorate.http.listener=none";
    let config = read("QUORATE_CONTAINER=true", file).unwrap();
    assert_eq!((config.node.0, config.http), (7, None));
    assert_eq!(config.log_dirs, [Path::new("/data")]);
}

#[test]
fn a_node_outside_of_the_image_stays_on_loopback() {
    for variables in ["", "QUORATE_CONTAINER=false"] {
        let config = read(variables, "node.id=1").unwrap();
        assert!(!config.listeners[0].bind.is_wildcard() && !config.http.unwrap().is_wildcard());
    }
}
