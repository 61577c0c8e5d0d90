//! A refused definition starts after the remedies of one error message.

use std::path::Path;

use quorate_tls::{Authority, Validity};

use super::{
    ServerConfig,
    container_test::Container,
    refusal,
    settings::{Settings, Sources},
};
use crate::node::security_check::security_error;

const BROKER: &str = "QUORATE_CONTAINER=true\nKAFKA_ZOOKEEPER_CONNECT=zk\nKAFKA_BROKER_ID=2";
const AUTHORIZER: &str = "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer";
const PLAIN: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=MARK user_a=MARK;";
const SCRAM: &str =
    "org.apache.kafka.common.security.scram.ScramLoginModule required username=a password=MARK;";

/// The lines in upper case are variables, and the others the file.
fn start(lines: &str) -> Result<ServerConfig, String> {
    let (variables, file): (Vec<_>, Vec<_>) =
        lines.lines().map(str::trim).partition(|line| line.starts_with(char::is_uppercase));
    let variables =
        std::collections::BTreeMap::from_iter(variables.iter().filter_map(|line| line.split_once('=')));
    let environment =
        variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let (file, container) = (file.join("\n"), Container::with(&[]));
    let sources = Sources { file: Some((Path::new("f"), &file)), environment, overrides: &[] };
    let config = Settings::gather_below(&sources, container.0.path())
        .and_then(|settings| ServerConfig::from_settings(&settings))
        .map_err(|first| {
            refusal::all_errors(first, &sources, container.0.path(), security_error).to_string()
        })?;
    security_error(&config).map_or(Ok(config), Err)
}

fn start_with_printed_lines(definition: &str) -> ServerConfig {
    let error = start(definition).unwrap_err();
    assert!(error.contains("ZooKeeper") && !error.contains("MARK"), "{error}");
    assert!(error.lines().last().unwrap().contains("If this is the only broker"), "{error}");
    let mut lines = Vec::from_iter(error.lines().filter(|line| line.starts_with("    "))).join("\n");
    for (name, value) in definition.lines().filter_map(|line| line.trim().split_once('=')) {
        lines = lines.replace(&format!("<the value of {name}>"), value);
    }
    assert!(!lines.contains("<a new password>") || start(&format!("{definition}\n{lines}")).is_err());
    let lines = lines.replace("<a new password>", "secret").replace("<the id of this broker>", "2");
    start(&format!("{definition}\n{lines}")).unwrap_or_else(|next| panic!("{error}\nand then: {next}"))
}

#[test]
fn the_printed_voters_follow_the_id_and_the_address() {
    for (id, host, voters, is_voter) in [
        (2, "b02.test", "1@b01.test:9650,2@b02.test:9650,3@b03.test:9650", true),
        (4, "b4", "1@b1:9650,2@b2:9650,3@b3:9650", false),
        (2, "localhost", "1@localhost:9651,2@localhost:9652,3@localhost:9653", true),
        (102, "10.0.0.7", "101@kafka-1:9650,102@kafka-2:9650,103@kafka-3:9650", true),
        (-1, "b2", "1@b1:9650,2@b2:9650,3@b3:9650", true),
    ] {
        for definition in [
            format!("{BROKER}\nKAFKA_BROKER_ID={id}\nKAFKA_ADVERTISED_LISTENERS=A://{host}:1"),
            format!("zookeeper.connect=zk\nbroker.id={id}\nlisteners=A://{host}:1"),
        ] {
            let config = start_with_printed_lines(&definition);
            assert_eq!(
                (&*config.file["controller.quorum.voters"], config.roles.controller),
                (voters, is_voter)
            );
            let port = config.listeners.get(1).map(|listener| listener.bind.port);
            assert_eq!(port, config.voters.get(&config.node).map(|voter| voter.port), "{definition}");
        }
    }
}

#[test]
fn brokers_on_loopback_print_the_same_voters_and_stay_on_loopback() {
    for id in 0..3 {
        let file = format!("zookeeper.connect=zk\nbroker.id={id}\nlisteners=A://localhost:{}", 9092 + id);
        let config = start_with_printed_lines(&file);
        let voters = "0@localhost:9650,1@localhost:9651,2@localhost:9652";
        assert_eq!(config.file["controller.quorum.voters"], voters);
        assert_eq!(config.listeners[1].bind.to_string(), format!("localhost:{}", 9650 + id));
    }
}

#[test]
fn a_further_broker_that_starts_alone_gets_the_lines_as_a_warning() {
    for id in [0, 2] {
        let file = format!("zookeeper.connect=zk\nbroker.id={id}");
        let sources =
            Sources { file: Some((Path::new("f"), &file)), environment: Vec::new(), overrides: &[] };
        let notes = Settings::gather(&sources).unwrap().notes;
        assert_eq!(notes.iter().any(|note| note.contains("controller.quorum.voters=")), id == 2);
    }
}

#[test]
fn the_printed_lines_give_the_controllers_a_login() {
    let sasl = |mechanism: &str, module: &str| {
        let in_name = mechanism.replace('-', "___");
        format!(
            "KAFKA_LISTENERS=A://:1,PLAINTEXT://:2\nKAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:SASL_PLAINTEXT
            KAFKA_SASL_ENABLED_MECHANISMS={mechanism}\nKAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL={mechanism}
            KAFKA_LISTENER_NAME_A_{in_name}_SASL_JAAS_CONFIG={module}\nKAFKA_INTER_BROKER_LISTENER_NAME=A"
        )
    };
    for security in [
        sasl("PLAIN", PLAIN),
        sasl("PLAIN", &PLAIN.replace(' ', r" \ ")),
        sasl("SCRAM-SHA-256", SCRAM),
        sasl("PLAIN", PLAIN) + "\nKAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT",
        "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1\nKAFKA_CLIENT_PASSWORDS=MARK".to_owned(),
    ] {
        let config = start_with_printed_lines(&format!(
            "{BROKER}\n{AUTHORIZER}\nKAFKA_SUPER_USERS=User:a\n{security}"
        ));
        assert!(config.security.protocol("CONTROLLER").has_sasl(), "{security}");
        assert!(!config.file["super.users"].contains("ANONYMOUS"), "{security}");
    }
}

#[test]
fn the_controllers_get_the_stores_of_the_brokers_and_a_missing_super_user_is_named() {
    let authority = Authority::generate("ca", Validity::days(1)).unwrap();
    let key = authority.issue_node("node", &["kafka-2"], Validity::days(1)).unwrap().key_store();
    let files = Container::with(&[]).write("/key", key.expose()).write("/ca", &authority.pem().certificate);
    let dir = files.0.path().display();
    let definition = format!(
        "{BROKER}\n{AUTHORIZER}\nKAFKA_LISTENERS=SSL://:1\nKAFKA_LISTENER_NAME_SSL_SSL_CLIENT_AUTH=none
        KAFKA_LISTENER_NAME_SSL_SSL_KEYSTORE_LOCATION={dir}/key\nKAFKA_SSL_TRUSTSTORE_LOCATION={dir}/ca"
    );
    let error = start(&definition).unwrap_err();
    assert!(
        error.contains("ZooKeeper") && error.contains("User:CN=node, and super.users lacks it"),
        "{error}"
    );
    start_with_printed_lines(&format!("{definition}\nKAFKA_SUPER_USERS=User:CN=node"));
}

#[test]
fn one_message_has_the_errors_of_all_stages() {
    let faults = "KAFKA_NUM_PARTITIONS=x\nQUORATE_HTTP_LISTENER=y\nKAFKA_AUTHORIZER_CLASS_NAME=z";
    for definition in [BROKER, "QUORATE_CONTAINER=true", "zookeeper.connect=zk"] {
        let error = start(&format!("{definition}\n{faults}")).unwrap_err();
        for key in ["num.partitions", "quorate.http.listener", "authorizer.class.name"] {
            assert!(error.contains(key), "{key} is missing in {error}");
        }
    }
    let error = start(&format!("{BROKER}\nKAFKA_BROKER_ID=x")).unwrap_err();
    assert_eq!(error.lines().count(), 1, "{error}");
}
