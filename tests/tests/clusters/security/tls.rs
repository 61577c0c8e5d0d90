//! Records over TLS, and the key store of a running node.

use std::{fs, io::Write as _, net::TcpStream, os::unix::fs::symlink, time::Duration};

use quorate_tests::{
    clients::Client,
    cluster::{Backend, Cluster, http_get, program, run, wait_for},
    security::{ADMIN, password},
};
use quorate_tls::{Authority, Certificate, Validity};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn large_records_are_replicated_and_consumed_over_both_versions() {
    let mut cluster = Cluster::prepare_with(2, &Backend::Raftrs, "min.insync.replicas=2\n").secured();
    cluster.node(1).set("listener.name.client.ssl.enabled.protocols", "TLSv1.2");
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    cluster.create_topic("large", 2, 2);
    let lines: String = (1..=12).map(|number| format!("{number:07}").repeat(number * 9000) + "\n").collect();
    for partition in ["0", "1"] {
        let kcat = |options: &[&str], input: &str| {
            let mut kcat = cluster.client(Client::Kcat);
            kcat.args(["-b", &cluster.bootstrap(), "-t", "large", "-p", partition]);
            let output = run(kcat.args(options), input, TIMEOUT);
            assert!(output.ok, "{}\n{}", output.stderr, cluster.logs());
            output.stdout
        };
        kcat(&["-P", "-X", "enable.idempotence=true"], &lines);
        assert!(kcat(&["-C", "-c", "12"], "") == lines);
    }
}

#[test]
fn an_expired_certificate_is_a_warning_at_the_start_and_replaces_no_valid_one() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs).secured();
    let (authority, store) =
        (Authority::generate("ca", Validity::days(1)).unwrap(), cluster.directory().join("client.pem"));
    let issue = |not_after_ms| {
        let issued =
            authority.issue_node("broker", &["127.0.0.1"], Validity { not_before_ms: 0, not_after_ms });
        fs::write(&store, issued.unwrap().key_store().expose()).unwrap();
    };
    let [expired, first, renewed] = [1000, 6_000_000_000_000, 7_000_000_000_000];
    let node = cluster.node(1);
    node.set("listener.name.client.ssl.keystore.location", store.to_str().unwrap());
    issue(expired);
    node.start();
    node.wait_ready();
    node.kill();
    let logs = cluster.logs();
    assert!(logs.contains(r#"client.pem": the certificate "CN=broker" expired"#), "{logs}");

    let node = cluster.node(1);
    issue(first);
    node.start();
    node.wait_ready();
    for (written, served, failed) in [(expired, first, true), (renewed, renewed, false)] {
        issue(written);
        node.signal(Signal::HUP);
        wait_for("the reload", TIMEOUT, || {
            let (_, metrics) = http_get(node.http_port(), "/metrics").ok()?;
            let is_failure =
                |line: &str| line.starts_with("quorate_certificate_reload_failed") && line.ends_with(" 1");
            (metrics.lines().any(is_failure) == failed).then_some(())
        });
        for version in ["-tls1_2", "-tls1_3"] {
            let output =
                run(program("openssl").args(["s_client", version, "-connect", &node.address()]), "", TIMEOUT);
            assert_eq!(Certificate::from_pem(&output.stdout).unwrap().validity.not_after_ms, served);
        }
    }
}

/// Kubernetes replaces both files of a secret at once, through a link to their directory.
#[test]
fn a_key_and_a_certificate_from_a_config_provider_are_renewed_without_a_signal() {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs).secured();
    let (authority, secret) =
        (Authority::generate("ca", Validity::days(1)).unwrap(), cluster.directory().join("secret"));
    let publish = |not_after_ms: i64| {
        let issued = authority
            .issue_node("broker", &["127.0.0.1"], Validity { not_before_ms: 0, not_after_ms })
            .unwrap();
        let version = secret.join(not_after_ms.to_string());
        fs::create_dir_all(&version).unwrap();
        fs::write(version.join("tls.key"), issued.key.expose()).unwrap();
        fs::write(version.join("tls.crt"), issued.certificate).unwrap();
        symlink(version, secret.join("..next")).unwrap();
        fs::rename(secret.join("..next"), secret.join("..data")).unwrap();
    };
    let [first, renewed] = [6_000_000_000_000, 7_000_000_000_000];
    publish(first);
    let node = cluster.node(1);
    node.set("config.providers", "dir");
    node.set("config.providers.dir.class", "org.apache.kafka.common.config.provider.DirectoryConfigProvider");
    node.set("listener.name.client.ssl.keystore.location", "");
    for (key, file) in [("key", "tls.key"), ("certificate.chain", "tls.crt")] {
        symlink(format!("..data/{file}"), secret.join(file)).unwrap();
        node.set(
            &format!("listener.name.client.ssl.keystore.{key}"),
            &format!("${{dir:{}:{file}}}", secret.display()),
        );
    }
    node.start();
    node.wait_ready();
    let served = || {
        let output = run(program("openssl").args(["s_client", "-connect", &node.address()]), "", TIMEOUT);
        Certificate::from_pem(&output.stdout).unwrap().validity.not_after_ms
    };
    assert_eq!(served(), first);
    publish(renewed);
    wait_for("the reload", TIMEOUT, || node.log_tail().find("certificates reloaded"));
    assert_eq!(served(), renewed);
}

#[test]
fn a_sole_controller_admits_brokers_with_scram() {
    let login = format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{ADMIN}\" password=\"{}\";",
        password(ADMIN)
    );
    let configs = format!(
        "listener.security.protocol.map=CLIENT:SASL_SSL,MUTUAL:SSL,INTERNAL:SSL,CONTROLLER:SASL_SSL\n\
         listener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
         listener.name.controller.scram-sha-256.sasl.jaas.config={login}\nquorate.node.principal=\n"
    );
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, &configs).secured();
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    cluster.create_topic("first", 1, 1);
    cluster.node(1).kill();
    cluster.node(1).start();
    cluster.wait_ready();
    cluster.create_topic("second", 1, 1);
}

#[test]
fn a_handshake_that_trickles_is_closed() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, "");
    cluster.wait_ready();
    let mut slow = TcpStream::connect(cluster.bootstrap()).unwrap();
    // The header of a record of 16 KiB.
    slow.write_all(b"\x16\x03\x01\x40\0").unwrap();
    wait_for("the end of the connection", TIMEOUT, || slow.write_all(&[1]).err());
    wait_for("its reason", TIMEOUT, || cluster.logs().find("the TLS handshake was not complete"));
}
