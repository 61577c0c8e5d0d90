//! Compares the table of certificates with a broker and a client of Apache Kafka, and with a node of Quorate.

use std::{net::TcpListener, sync::Arc, thread, time::Duration};

use quorate_tests::{
    clients::{java, script},
    cluster::{Backend, Cluster, run},
    kafka::Kafka,
    security::{ADMIN, Login},
    verdicts::{VERSIONS, Verdicts},
};

/// Returns the lines of the table that differ from the results, and prints the counts.
fn compare(title: &str, results: impl Iterator<Item = (&'static str, bool, bool)>) -> Vec<String> {
    let (mut accepted, mut refused, mut differences) = (0, 0, Vec::new());
    for (line, is_expected, is_accepted) in results {
        *(if is_accepted { &mut accepted } else { &mut refused }) += 1;
        differences.extend((is_accepted != is_expected).then(|| format!("{title}: {line}")));
    }
    println!("{title}: {accepted} accepted, {refused} refused, {} differences", differences.len());
    differences
}

fn compare_logins(broker: &str, address: &str, verdicts: &Verdicts) -> Vec<String> {
    let of_version = |(version, name)| {
        let cases = verdicts.cases.iter().filter(|case| case.covers(version));
        let results =
            cases.map(|case| (case.line, case.client_refusal.is_none(), case.logs_in(address, version)));
        compare(&format!("clients of {broker} with {name}"), results)
    };
    VERSIONS.into_iter().zip(["TLS 1.2", "TLS 1.3"]).flat_map(of_version).collect()
}

fn compare_servers(verdicts: &Arc<Verdicts>) -> Vec<String> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = java(script("java/Handshakes.java").to_str().unwrap());
    client.arg(&verdicts.trust_store).arg(listener.local_addr().unwrap().port().to_string());
    client.args(verdicts.cases.iter().map(|case| case.host));
    let served = verdicts.clone();
    // Not joined: after a failure of the client it would wait forever.
    thread::spawn(move || served.cases.iter().for_each(|case| case.serve(&listener)));
    let output = run(&mut client, "", Duration::from_secs(300));
    assert!(output.ok && output.stdout.lines().count() == verdicts.cases.len(), "{output:?}");
    let results = verdicts.cases.iter().zip(output.stdout.lines());
    let results =
        results.map(|(case, found)| (case.line, case.server_refusal.is_none(), found == "accepted"));
    compare("servers of Kafka's client", results)
}

#[test]
fn the_table_has_the_verdicts_of_kafka_and_of_a_node() {
    let verdicts = Arc::new(Verdicts::generate());
    let configs =
        format!("listener.name.mutual.ssl.truststore.location={}\n", verdicts.trust_store.display());
    let mut differences = compare_servers(&verdicts);

    let kafka = Kafka::start_secured(1, &configs);
    kafka.wait_ready();
    differences.extend(compare_logins("Kafka", &kafka.mutual_tls_bootstrap(), &verdicts));
    drop(kafka);

    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, &configs);
    cluster.wait_ready();
    differences.extend(compare_logins(
        "Quorate",
        &cluster.bootstrap_for(&Login::certificate(ADMIN)),
        &verdicts,
    ));
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
