//! Programs of other projects on clusters of three nodes: `make applications`, `make certificates`, `make librdkafka`,
//! `make kerberos`, `make migration`, `make queues` and `make tools`.
#![expect(clippy::disallowed_methods, reason = "environment variables select the broker and the cases")]
#![expect(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod applications;
mod brokers;
mod certificates;
mod kerberos;
mod migration;
mod served_tools;
mod share_groups;

use std::{env, fs, path::Path, process::Command};

use brokers::{Brokers, is_broker_kafka, start_kafka, start_quorate};
use quorate_tests::{
    browser::ENABLE_CONSOLE,
    clients::{java, python, script},
    cluster::{Backend, Cluster, binary, installed, quorate},
    kafka::Kafka,
    security::{ADMIN, Credentials, Login},
    token_server::{CLIENT_SECRET, TokenServer},
};

/// The configuration of the brokers that librdkafka's suite expects, besides their racks.
const LIBRDKAFKA_CONFIGS: &str = "num.partitions=4\n\
                                  group.min.session.timeout.ms=1000\n\
                                  group.share.min.record.lock.duration.ms=1000\n\
                                  replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n";
const GROUP_PROTOCOLS: [&str; 2] = ["classic", "consumer"];
const EXPORT_CONFIGS: &str = "transaction.state.log.num.partitions=3\n";
const TOOL_CONFIGS: &str = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=1\n";

fn librdkafka_suite(bootstrap: &str, scenario: &str, protocol: &str) -> Command {
    let mut suite = python("../librdkafka/suite.py");
    suite
        .args([bootstrap, scenario, protocol])
        .arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("librdkafka"));
    suite.args(env::var("CASES").unwrap_or_default().split_whitespace());
    suite
}

fn run_librdkafka(scenario: &str, configs: &str) {
    let configs = format!("{LIBRDKAFKA_CONFIGS}{configs}");
    let has_passed = GROUP_PROTOCOLS.map(|protocol| {
        let brokers = Brokers::start(&configs);
        librdkafka_suite(&brokers.bootstrap(), scenario, protocol).status().unwrap().success()
    });
    assert_eq!(has_passed, [true; 2]);
}

/// Runs a scenario on a secured cluster. The clients have the settings of `login`, overridden by `client_configs`.
fn run_secured_librdkafka(
    scenario: &str,
    configs: &str,
    login: &Login,
    client_configs: &str,
    variables: &[(&str, &str)],
) {
    let configs = format!("{LIBRDKAFKA_CONFIGS}connections.max.reauth.ms=10000\n{configs}");
    let suites = |bootstrap: &str, credentials: &Credentials| {
        let file = credentials.client_files(login).librdkafka;
        fs::write(&file, fs::read_to_string(&file).unwrap() + client_configs).unwrap();
        let has_passed = GROUP_PROTOCOLS.map(|protocol| {
            let mut suite = librdkafka_suite(bootstrap, scenario, protocol);
            suite.env("CLIENT_CONFIG", &file).envs(variables.iter().copied()).status().unwrap().success()
        });
        assert_eq!(has_passed, [true; 2]);
    };
    if is_broker_kafka() {
        let kafka = Kafka::start_secured(3, &configs);
        kafka.wait_ready();
        let has_certificate = matches!(login, Login::Certificate(_));
        let bootstrap = if has_certificate { kafka.mutual_tls_bootstrap() } else { kafka.bootstrap() };
        suites(&bootstrap, kafka.credentials());
    } else {
        let mut cluster = Cluster::start_secured(3, &Backend::Raftrs, &configs);
        cluster.wait_ready();
        suites(&cluster.bootstrap_for(login), cluster.credentials());
    }
}

#[test]
fn the_suite_of_librdkafka_passes() {
    run_librdkafka("default", "");
}

#[test]
fn the_suite_of_librdkafka_passes_without_automatic_topic_creation() {
    run_librdkafka("noautocreate", "auto.create.topics.enable=false\n");
}

/// These cases skip themselves if their clients log in, so the listener for certificates becomes a plaintext one.
#[test]
fn the_suite_of_librdkafka_passes_with_acls() {
    let configs = "listener.security.protocol.map=CLIENT:SASL_SSL,MUTUAL:PLAINTEXT,INTERNAL:SSL,CONTROLLER:SSL\n\
                   allow.everyone.if.no.acl.found=true\n";
    run_secured_librdkafka("acls", configs, &Login::certificate(ADMIN), "security.protocol=plaintext\n", &[]);
}

#[test]
fn the_suite_of_librdkafka_passes_with_tls() {
    let configs = "listener.name.mutual.ssl.client.auth=requested\n";
    let variables = [("SSL_client_auth", "requested")];
    run_secured_librdkafka(
        "tls",
        configs,
        &Login::certificate(ADMIN),
        "ssl.key.password=secret\n",
        &variables,
    );
}

#[test]
fn the_suite_of_librdkafka_passes_with_scram() {
    run_secured_librdkafka("scram", "", &Login::scram(ADMIN), "", &[]);
}

#[test]
fn the_suite_of_librdkafka_passes_with_oidc() {
    let server = TokenServer::start();
    let mut configs = vec!["sasl.enabled.mechanisms=PLAIN,OAUTHBEARER".to_owned()];
    configs.extend(server.broker_settings("client").iter().map(|(key, value)| format!("{key}={value}")));
    let url = server.token_url();
    let client_configs = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.token.endpoint.url={url}\n\
         sasl.oauthbearer.client.id={ADMIN}\nsasl.oauthbearer.client.secret={CLIENT_SECRET}\n"
    );
    let variables = [("VALID_OIDC_URL", url.as_str())];
    run_secured_librdkafka("oidc", &configs.join("\n"), &Login::plain(ADMIN), &client_configs, &variables);
}

/// The runner of the transcripts in a directory of `clients`.
fn runner(directory: &str, bootstrap: &str) -> Command {
    let mut files: Vec<_> =
        fs::read_dir(script(directory)).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    let mut runner = java("Transcript");
    runner.args(files).env("HERE", script(directory)).env("BROKERS", bootstrap);
    runner
}

/// As [`runner`], with the variables of an open cluster.
fn transcripts(directory: &str, cluster: &mut Cluster) -> Command {
    let mut runner = runner(directory, &cluster.bootstrap());
    runner.current_dir(cluster.directory());
    runner.env("CONTROLLER", format!("127.0.0.1:{}", cluster.node(1).port() + 1));
    runner.env("DATA_1", cluster.node(1).data()).env("PID_3", cluster.node(3).pid().to_string());
    runner
}

#[test]
fn kafkas_tools_follow_their_transcripts() {
    let mut cluster = start_quorate(TOOL_CONFIGS);
    assert!(transcripts("tools", &mut cluster).status().unwrap().success());
}

fn run_secured_transcripts(bootstrap: &str, credentials: &Credentials) {
    let mut runner = runner("tools/secured", bootstrap);
    for user in ["admin", "alice", "bob", "carol", "erin"] {
        let config = credentials.client_files(&Login::scram(user)).java;
        let options = format!("--bootstrap-server {bootstrap} --command-config {}", config.display());
        runner.env(user.to_uppercase(), options);
    }
    let token = Login::DelegationToken { id: "TOKEN_ID".to_owned(), hmac: "TOKEN_HMAC".to_owned() };
    runner.env("TOKEN_CONFIG", credentials.client_files(&token).java);
    let directory = tempfile::tempdir().unwrap();
    assert!(runner.current_dir(&directory).status().unwrap().success());
}

#[test]
fn kafkas_security_tools_follow_their_transcripts() {
    let mut cluster = Cluster::start_secured(3, &Backend::Raftrs, TOOL_CONFIGS);
    cluster.wait_ready();
    run_secured_transcripts(&cluster.bootstrap(), cluster.credentials());
}

#[test]
fn kafkas_security_tools_follow_their_transcripts_on_kafka() {
    let kafka = Kafka::start_secured(1, TOOL_CONFIGS);
    run_secured_transcripts(&kafka.bootstrap(), kafka.credentials());
}

#[test]
fn a_migration_with_mirror_maker_follows_its_transcript() {
    let configs = format!("{TOOL_CONFIGS}\nauto.create.topics.enable=false\n");
    let kafka = start_kafka(1, &configs);
    let mut cluster = start_quorate(&configs);
    let (old, new) = (("kafka", kafka.bootstrap()), ("quorate", cluster.bootstrap()));
    for (topic, (from, source), (to, target)) in [("orders", &old, &new), ("returns", &new, &old)] {
        let mut runner = transcripts("mirror-maker", &mut cluster);
        runner.env("CLASSPATH", installed("mirror-maker").join("*"));
        runner.envs([("TOPIC", topic), ("FROM", from), ("SOURCE", source), ("TO", to), ("TARGET", target)]);
        assert!(runner.status().unwrap().success(), "from {from} to {to}");
    }
}

fn export_beside_transactions(bootstrap: &str, console_port: Option<u16>) {
    assert!(quorate(&["topic", "create", "ledger", "--partitions=3", "-b", bootstrap], "").ok);
    let mut exports = python("live_exports.py");
    exports.arg(binary()).args([bootstrap, "ledger"]).args(console_port.map(|port| port.to_string()));
    assert!(exports.status().unwrap().success());
}

#[test]
fn exports_divide_no_transaction_of_three_brokers() {
    let mut cluster = start_quorate(&format!("{EXPORT_CONFIGS}{ENABLE_CONSOLE}"));
    export_beside_transactions(&cluster.bootstrap(), Some(cluster.node(1).http_port()));
}

#[test]
fn exports_divide_no_transaction_on_kafka() {
    let kafka = start_kafka(3, EXPORT_CONFIGS);
    export_beside_transactions(&kafka.bootstrap(), None);
}
