//! Replaces each kind of credential of the nodes under load, as `docs/authentication.md` and `docs/tls.md` describe.

use std::{fs, path::PathBuf, time::Duration};

use quorate_tests::{
    clients::Client,
    cluster::{Backend, Cluster, quorate, wait_for},
    security::{Credentials, Login, password},
    token_server::{CLIENT_SECRET, TokenServer},
};
use rustix::process::Signal;

use super::{
    load::{PARTITIONS, TOPIC, under_load},
    logins::oauth_settings,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const NODES: [u32; 3] = [1, 2, 3];
/// The nodes share this user.
const USER: &str = "dave";
const NEXT: &str = "the-next-secret";
const PACKAGE: &str = "org.apache.kafka.common.security";

/// Three nodes whose listeners `INTERNAL` and `CONTROLLER` have these protocols.
fn prepare([internal, controller]: [&str; 2], lines: &str) -> Cluster {
    let mut cluster = Cluster::prepare_with(3, &Backend::Raftrs, "min.insync.replicas=2\n").secured();
    let common = format!(
        "listener.security.protocol.map=CLIENT:SASL_SSL,MUTUAL:SSL,INTERNAL:{internal},CONTROLLER:{controller}\n\
         quorate.node.principal=\nsuper.users=User:admin;User:{USER};User:node-{{id}}\n"
    );
    NODES.into_iter().for_each(|id| cluster.node(id).configure(|text| format!("{text}{common}{lines}")));
    cluster
}

/// Runs `procedure` while every write must succeed, and reads all records afterwards.
fn in_service(mut cluster: Cluster, procedure: impl FnOnce(&mut Cluster) + Send) {
    NODES.into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    cluster.create_topic(TOPIC, PARTITIONS, 3);
    let acknowledged =
        under_load(cluster.client(Client::Go), &cluster.bootstrap(), || procedure(&mut cluster));
    assert_eq!(succeed(&cluster, &format!("consume {TOPIC}"), "").lines().count(), acknowledged);
    assert!(!cluster.logs().contains(NEXT));
}

#[track_caller]
fn succeed(cluster: &Cluster, arguments: &str, input: &str) -> String {
    let output = cluster.quorate(&arguments.split(' ').collect::<Vec<_>>(), input);
    assert!(output.ok, "{arguments}: {output:?}\n{}", cluster.logs());
    output.stdout
}

/// Checks that each broker fetches from each other one.
fn assert_replicates(cluster: &Cluster, topic: &str) {
    succeed(
        cluster,
        &format!("topic create {topic} --partitions 3 --replication-factor 3 --config min.insync.replicas=3"),
        "",
    );
    for partition in 0..3 {
        succeed(cluster, &format!("produce {topic} --partition {partition} --acks all --timeout 30"), "a\n");
    }
}

/// Restarts a node, so that its connections in both directions need new logins.
fn reconnect(cluster: &mut Cluster, id: u32) {
    assert_eq!(cluster.node(id).terminate(), Some(0));
    cluster.node(id).start();
    cluster.wait_ready();
    assert_replicates(cluster, &format!("after-restart-{id}"));
}

/// Edits the file of a node, and waits until it has logged the reload.
fn reload(cluster: &mut Cluster, id: u32, (old, new): (&str, &str), logged: &str) {
    let node = cluster.node(id);
    node.configure(|text| text.replace(old, new));
    node.signal(Signal::HUP);
    wait_for(logged, TIMEOUT, || node.log_tail().find(logged));
}

/// Gives the nodes the next secret, which replaces the end `old` of `setting`, and then lets `verify_next` put it in force.
fn rotate(cluster: Cluster, (setting, old): (&str, &str), verify_next: impl FnOnce(&mut Cluster) + Send) {
    let (old, new) = (format!("{setting}{old}"), format!("{setting}{NEXT}"));
    let give = |cluster: &mut Cluster, id| reload(cluster, id, (&old, &new), "reloaded the secret");
    in_service(cluster, |cluster| {
        give(cluster, 1);
        give(cluster, 2);
        reconnect(cluster, 3);
        give(cluster, 3);
        verify_next(cluster);
        reconnect(cluster, 1);
    });
}

fn with_scram(mechanism: &str) -> Cluster {
    let lines = format!(
        "sasl.mechanism.inter.broker.protocol={mechanism}\nlistener.name.internal.sasl.enabled.mechanisms={mechanism}\n\
         listener.name.internal.{}.sasl.jaas.config={PACKAGE}.scram.ScramLoginModule required username={USER} password={};\n",
        mechanism.to_lowercase(),
        password(USER)
    );
    prepare(["SASL_PLAINTEXT", "SSL"], &lines)
}

fn change_scram_password(cluster: &mut Cluster) {
    succeed(cluster, &format!("user password {USER}"), NEXT);
}

#[test]
fn a_scram_password_is_replaced_first_in_the_files() {
    rotate(with_scram("SCRAM-SHA-512"), (" password=", &password(USER)), change_scram_password);
}

#[test]
fn a_scram_password_is_replaced_first_in_the_cluster() {
    in_service(with_scram("SCRAM-SHA-256"), |cluster| {
        assert_replicates(cluster, "before");
        change_scram_password(cluster);
        assert_replicates(cluster, "between");
        let (old, new) = (format!(" password={}", password(USER)), format!(" password={NEXT}"));
        NODES.into_iter().for_each(|id| reload(cluster, id, (&old, &new), "reloaded the secret"));
        reconnect(cluster, 1);
    });
}

#[test]
fn a_plain_password_is_replaced() {
    let lines = [("internal", "inter.broker"), ("controller", "controller")].map(|(listener, role)| {
        format!(
            "sasl.mechanism.{role}.protocol=PLAIN\nlistener.name.{listener}.sasl.enabled.mechanisms=PLAIN\n\
             listener.name.{listener}.plain.sasl.jaas.config={PACKAGE}.plain.PlainLoginModule required \
             username={USER} password=first user_{USER}=first;\n"
        )
    });
    rotate(prepare(["SASL_PLAINTEXT"; 2], &lines.concat()), (" password=", "first"), |cluster| {
        let (old, new) = (format!("user_{USER}=first"), format!("user_{USER}={NEXT}"));
        NODES.into_iter().for_each(|id| reload(cluster, id, (&old, &new), "reloaded the users"));
    });
}

#[test]
fn a_client_secret_is_replaced() {
    let provider = TokenServer::start();
    let lines = format!(
        "sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
         sasl.oauthbearer.client.credentials.client.id={USER}\nsasl.oauthbearer.token.endpoint.url={}\n\
         sasl.oauthbearer.client.credentials.client.secret={CLIENT_SECRET}\n{}{}",
        provider.token_url(),
        oauth_settings(&provider, "internal"),
        oauth_settings(&provider, "controller"),
    );
    rotate(prepare(["SASL_SSL"; 2], &lines), ("client.secret=", CLIENT_SECRET), |_| {
        provider.set_client_secret(NEXT);
        // The tokens of the previous secret must not hide a failure.
        provider.rotate_key();
    });
}

/// Replaces a store of the listeners for nodes on each node.
fn replace_stores(cluster: &mut Cluster, store: &str, sources: impl Fn(u32) -> Vec<PathBuf>) {
    for id in NODES {
        let content: String = sources(id).iter().map(|file| fs::read_to_string(file).unwrap()).collect();
        let [path, new] = [&format!("{store}-{id}"), "new"].map(|name| cluster.directory().join(name));
        fs::write(&new, content).unwrap();
        fs::rename(new, &path).unwrap();
        let node = cluster.node(id);
        if node.is_running() {
            node.signal(Signal::HUP);
        } else {
            for listener in ["internal", "controller"] {
                node.set(&format!("listener.name.{listener}.ssl.{store}.location"), path.to_str().unwrap());
            }
        }
    }
}

/// Waits until each inter-broker listener serves or refuses a client with a certificate of `issuer` that trusts `trusted`.
fn await_verdict(cluster: &mut Cluster, issuer: &Credentials, trusted: &Credentials, is_served: bool) {
    let file = trusted.client_files(&Login::KeyStore(issuer.key_store("admin"))).java;
    for id in NODES {
        let address = format!("127.0.0.1:{}", cluster.node(id).port() + 3);
        let arguments = ["topic", "list", "-b", &address, "--command-config", file.to_str().unwrap()];
        wait_for("the reload", TIMEOUT, || (quorate(&arguments, "").ok == is_served).then_some(()));
    }
}

#[test]
fn the_certificates_and_their_authority_are_replaced() {
    let (mut cluster, old, new) = (prepare(["SSL"; 2], ""), Credentials::generate(), Credentials::generate());
    replace_stores(&mut cluster, "truststore", |_| vec![old.authority_file()]);
    replace_stores(&mut cluster, "keystore", |id| vec![old.key_store(&format!("node-{id}"))]);
    in_service(cluster, |cluster| {
        replace_stores(cluster, "truststore", |_| vec![old.authority_file(), new.authority_file()]);
        await_verdict(cluster, &new, &old, true);
        replace_stores(cluster, "keystore", |id| vec![new.key_store(&format!("node-{id}"))]);
        await_verdict(cluster, &old, &new, true);
        replace_stores(cluster, "truststore", |_| vec![new.authority_file()]);
        await_verdict(cluster, &old, &new, false);
        reconnect(cluster, 1);
    });
}
