//! The console's exports, as a proxy requests them.

use quorate_tests::{
    cluster::{program, run, wait_for},
    security::Credentials,
};

use crate::console_guards::{TIMEOUT, prepared};

#[test]
fn an_export_has_a_length_with_http_1_0_over_tls() {
    let credentials = Credentials::generate();
    let store = credentials.key_store("node-1");
    let tls = format!(
        "quorate.http.ssl.enable=true\nssl.keystore.type=PEM\nssl.keystore.location={}\n",
        store.display()
    );
    let mut cluster = prepared(&tls);
    cluster.node(1).start();
    let address = format!("127.0.0.1:{}", cluster.node(1).http_port());
    let get = |path: &str, version: &str| {
        let request = format!("GET {path} HTTP/{version}\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        let response =
            run(program("openssl").args(["s_client", "-quiet", "-connect", &address]), &request, TIMEOUT);
        let (head, body) = response.stdout.split_once("\r\n\r\n").unwrap_or_default();
        (format!("{head}\r\n"), body.to_owned())
    };
    wait_for("readiness", TIMEOUT, || get("/readyz", "1.0").0.contains("200 OK").then_some(()));
    for (topic, count) in [("small", 1), ("large", 3000)] {
        assert!(cluster.quorate(&["produce", topic], &format!("{}\n", "x".repeat(1000)).repeat(count)).ok);
        let (head, body) = get(&format!("/records/download?topic={topic}"), "1.0");
        assert!(head.contains(&format!("content-length: {}\r\n", body.len())), "{head}");
        assert!(
            body.lines().count() == count
                && body == cluster.quorate(&["consume", topic, "--json"], "").stdout
        );
    }
    assert!(get("/records/download?topic=large", "1.1").0.contains("transfer-encoding: chunked"));
}
