//! Secured listeners: connections before the login, renewed certificates, and HTTP.

use std::{fs, net::TcpStream, time::Duration};

use quorate_tests::{
    clients::{Client, kafka_tool},
    cluster::{Backend, Cluster, api_versions, http_get, program, run, wait_for},
    security::{ADMIN, Login, password},
};
use rustix::process::Signal;

use super::load::{PARTITIONS, TOPIC, under_load};
use crate::procedures::wait_for_readiness;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The PEM of the certificate that a listener presents, without its first and last line.
fn presented(address: &str) -> String {
    let printed = run(program("openssl").args(["s_client", "-connect", address]), "", TIMEOUT).stdout;
    printed.split("-----").nth(2).expect(&printed).to_owned()
}

#[test]
fn silent_connections_do_not_use_up_a_limit_and_are_no_failed_logins() {
    for limit in ["max.connections=40\n", "listener.name.client.max.connections=40\n"] {
        let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, limit);
        cluster.wait_ready();
        let address = cluster.bootstrap();
        // Their timeouts alone would delay the next client by two minutes.
        let _silent: Vec<_> = (0..500).map(|_| TcpStream::connect(&address).unwrap()).collect();
        cluster.create_topic(TOPIC, 1, 1);
        assert!(!cluster.logs().contains("authentication failed"));
        assert!(api_versions(cluster.node(1).port()).is_err());
        wait_for("the failed login", TIMEOUT, || cluster.logs().find("authentication failed"));
    }
}

#[test]
fn certificates_are_renewed_under_load_and_a_broken_one_is_not_used() {
    let mut cluster = Cluster::start_secured(3, &Backend::Raftrs, "");
    cluster.wait_ready();
    cluster.create_topic(TOPIC, PARTITIONS, 3);
    under_load(cluster.client(Client::Go), &cluster.bootstrap(), || {
        fs::write(cluster.credentials().key_store("node-1"), "truncated").unwrap();
        cluster.node(1).signal(Signal::HUP);
        wait_for_readiness(&mut cluster, 1, "keeps its previous certificates");
        // The listeners reload one after the other.
        let metrics = wait_for("the failed reload of the clients' listener", TIMEOUT, || {
            let (status, metrics) = http_get(cluster.node(1).http_port(), "/metrics").unwrap();
            assert_eq!(status, 200);
            metrics.contains("quorate_certificate_reload_failed{listener=\"CLIENT\"} 1").then_some(metrics)
        });
        assert!(metrics.contains("expiry_timestamp_seconds{listener=\"CONTROLLER\",store=\"key\"}"));
        for id in cluster.ids() {
            let renewed = fs::read_to_string(cluster.credentials().key_store(&format!("node-{id}"))).unwrap();
            let node = cluster.node(id);
            // The last node finds the change without a signal.
            if id < 3 {
                node.signal(Signal::HUP);
            }
            wait_for("the new certificate", TIMEOUT, || renewed.find(&presented(&node.address())));
        }
        wait_for_readiness(&mut cluster, 1, "\"warnings\":[]");
    });
}

#[test]
fn a_request_can_reload_a_store_but_neither_change_it_nor_read_a_secret() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, "");
    cluster.wait_ready();
    let address = cluster.bootstrap();
    let configs = |user, args: &[&str]| {
        let file = cluster.credentials().client_files(&Login::plain(user)).java;
        let common =
            ["--bootstrap-server", &address, "--command-config", file.to_str().unwrap(), "--broker", "1"];
        kafka_tool("org.apache.kafka.tools.ConfigCommand", &[&common, args].concat(), "")
    };
    let store = cluster.credentials().key_store("node-1");
    let location = format!("listener.name.client.ssl.keystore.location={}", store.display());
    let reloaded = configs(ADMIN, &["--alter", "--add-config", &location]);
    assert!(reloaded.ok && fs::read_to_string(store).unwrap().contains(&presented(&address)), "{reloaded:?}");
    let moved = configs(ADMIN, &["--alter", "--add-config", &format!("{location}.new")]);
    assert!(format!("{moved:?}").contains("cannot be changed dynamically"), "{moved:?}");
    assert!(!configs("alice", &["--alter", "--add-config", &location]).ok);
    let described = configs(ADMIN, &["--describe", "--all"]).stdout;
    assert!(
        described.contains("listener.name.client.plain.sasl.jaas.config=null sensitive=true"),
        "{described}"
    );
    assert!(!described.contains("secret-of"));
}

#[test]
fn http_beyond_loopback_shows_only_the_status_of_probes_without_a_permitted_user() {
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, "quorate.http.ssl.enable=true\n").secured();
    let port = cluster.node(1).http_port();
    cluster.node(1).set("quorate.http.listener", &format!("0.0.0.0:{port}"));
    cluster.node(1).start();
    // Returns the body, followed by the status code.
    let get = |path: &str, login: Option<(&str, &str)>| {
        let header = login.map_or_else(String::new, |(user, owner)| {
            let encoded = run(
                program("openssl").args(["base64", "-A"]),
                &format!("{user}:{}", password(owner)),
                TIMEOUT,
            );
            format!("Authorization: Basic {}\r\n", encoded.stdout.trim())
        });
        let mut client = program("openssl");
        client.args(["s_client", "-quiet", "-connect", &format!("127.0.0.1:{port}")]);
        let response = run(&mut client, &format!("GET {path} HTTP/1.0\r\n{header}\r\n"), TIMEOUT).stdout;
        let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        format!("{body}{}", head.split(' ').nth(1).unwrap_or_default())
    };
    wait_for("readiness", TIMEOUT, || (get("/readyz", None) == "200").then_some(()));
    assert!(!http_get(port, "/livez").is_ok_and(|(status, _)| status == 200));
    assert!(get("/readyz", Some((ADMIN, ADMIN))).contains("\"cluster\""));
    let alice = Some(("alice", "alice"));
    assert_eq!([get("/livez", None), get("/readyz", alice)], ["200", "200"]);
    for (login, status) in
        [(None, "401"), (Some((ADMIN, "bob")), "401"), (Some(("x", "x")), "401"), (alice, "403")]
    {
        assert!(
            ["/metrics", "/metrics/clients"].iter().all(|path| get(path, login).ends_with(status)),
            "{login:?}"
        );
    }
    for (command, status) in
        [("acl add alice --operation Describe --cluster", "200"), ("user delete alice", "401")]
    {
        assert!(cluster.quorate(&command.split(' ').collect::<Vec<_>>(), "").ok);
        wait_for(command, TIMEOUT, || get("/metrics", alice).ends_with(status).then_some(()));
    }
}
