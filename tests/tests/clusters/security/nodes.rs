//! Nodes authenticate each other.

use std::{fs, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, http_get, quorate, wait_for},
    etcd::EtcdServer,
    security::Credentials,
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs node `id` without its own checks: without TLS, as a user, and as node 1. Each time, the refusal appears in its
/// state or in that of node 1. Then the node starts with its real file.
fn start_after_wrong_identities(cluster: &mut Cluster, id: u32, common: &str, refusals: [&str; 3]) {
    let real = fs::read_to_string(cluster.node(id).properties()).expect("the file");
    let key_store =
        |name| format!("ssl.keystore.location={}", cluster.credentials().key_store(name).display());
    let identities = ["quorate.tls.mode=allow".to_owned(), key_store("alice"), key_store("node-1")];
    for (identity, refusal) in identities.iter().zip(refusals) {
        let node = cluster.node(id);
        node.configure(|_| {
            format!("{real}\n{identity}\n{common}\nauthorizer.class.name=\nquorate.node.principal=\n")
        });
        node.start();
        let port = node.http_port();
        wait_for(refusal, TIMEOUT, || {
            let (status, state) = http_get(port, "/readyz").ok()?;
            assert!(status == 503 && !state.contains("\"cluster\""), "{state}");
            (state + &cluster.node(1).log_tail()).find(refusal)
        });
        cluster.node(id).kill();
        // If the cluster had recorded this directory, it would reject the real node.
        fs::remove_dir_all(cluster.node(id).data()).expect("the directory");
    }
    cluster.node(id).configure(|_| real);
    cluster.node(id).start();
    cluster.wait_ready();
}

#[test]
fn a_peer_without_the_principal_of_a_voter_does_not_affect_the_bootstrap() {
    for backend in [Backend::Raftrs, Backend::Openraft] {
        let mut cluster = Cluster::prepare_apart(2, 1, &backend, "").secured();
        cluster.node(1).start();
        let elsewhere = format!("listeners=CONTROLLER://127.0.0.1:{}", cluster.node(2).port());
        let refusals =
            ["a plaintext client", "a principal of super.users", "not quorate.node.principal of node 2"];
        start_after_wrong_identities(&mut cluster, 2, &elsewhere, refusals);
    }
}

#[test]
fn a_broker_without_its_principal_neither_reads_the_metadata_nor_registers() {
    let etcd = EtcdServer::start();
    for backend in [Backend::Raftrs, Backend::Openraft, Backend::etcd(&etcd.address())] {
        let mut cluster = Cluster::prepare_apart(1, 1, &backend, "").secured();
        cluster.node(1).start();
        cluster.wait_ready();
        start_after_wrong_identities(
            &mut cluster,
            2,
            "",
            ["set quorate.tls.mode=prefer on this node", "ClusterAction", "quorate.node.principal"],
        );
        cluster.create_topic("orders", 1, 1);
    }
}

#[test]
fn allowing_everyone_opens_the_metadata_log_to_nodes_but_not_to_users() {
    for admission in
        ["quorate.node.principal=User:node-{id}", "listener.name.controller.ssl.client.auth=none"]
    {
        let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "").secured();
        let lines = "allow.everyone.if.no.acl.found=true\nsuper.users=User:admin\nquorate.node.principal=\n";
        cluster.node(1).configure(|text| format!("{text}{lines}"));
        cluster.node(1).start();
        cluster.node(2).start();
        let port = cluster.node(2).http_port();
        wait_for("the refusal", TIMEOUT, || {
            let (status, state) = http_get(port, "/readyz").ok()?;
            assert!(status == 503 && !state.contains("\"cluster\""), "{state}");
            (state + &cluster.node(1).log_tail()).find("ClusterAction")
        });
        cluster.node(1).kill();
        cluster.node(1).configure(|text| format!("{text}{admission}\n"));
        cluster.node(1).start();
        cluster.wait_ready();
    }
}

#[test]
fn a_broker_reports_the_fault_of_its_handshake() {
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "").secured();
    cluster.node(1).start();
    let (other, node) = (Credentials::generate(), cluster.node(2));
    for (store, file, fault) in [
        ("keystore", other.key_store("node-2"), "has refused this side's certificate"),
        ("truststore", other.authority_file(), "signed by an unknown CA"),
    ] {
        node.set(&format!("listener.name.controller.ssl.{store}.location"), file.to_str().unwrap());
        node.start();
        wait_for(fault, TIMEOUT, || node.log_tail().find(fault));
        node.kill();
    }
}

#[test]
fn nodes_log_in_with_plain_to_controllers_and_with_scram_to_brokers() {
    let mut cluster = Cluster::prepare(3, &Backend::Raftrs).secured();
    let login = "required username=admin password=secret-of-admin";
    let lines = format!(
        "listener.security.protocol.map=CLIENT:SASL_SSL,MUTUAL:SSL,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_SSL\n\
         quorate.node.principal=\nmin.insync.replicas=3\n\
         sasl.mechanism.controller.protocol=PLAIN\nlistener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule {login} user_admin=secret-of-admin;\n\
         sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
         listener.name.internal.sasl.enabled.mechanisms=SCRAM-SHA-256\n\
         listener.name.internal.scram-sha-256.sasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule {login};\n"
    );
    for id in cluster.ids() {
        cluster.node(id).configure(|text| format!("{text}{lines}"));
        cluster.node(id).start();
    }
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 3);
    let produced = cluster.quorate(&["produce", "orders", "--acks", "all"], "a\n");
    assert!(produced.ok, "{produced:?}\n{}", cluster.logs());
}

#[test]
fn the_check_names_configs_that_cannot_work_or_leave_a_gap() {
    let mut cluster = Cluster::prepare(2, &Backend::Raftrs).secured();
    let file = cluster.node(1).properties().to_str().unwrap();
    let (exposed, map) = (
        "listeners=CLIENT://:1,INTERNAL://127.0.0.1:2,CONTROLLER://127.0.0.1:3,MUTUAL://:4",
        "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,MUTUAL:PLAINTEXT,INTERNAL:SSL,CONTROLLER:SSL",
    );
    let sasl = map.replace("CONTROLLER:SSL", "CONTROLLER:SASL_SSL");
    let scram =
        [&sasl, "sasl.enabled.mechanisms=SCRAM-SHA-256", "sasl.mechanism.controller.protocol=SCRAM-SHA-256"];
    for (overrides, starts, text) in [
        (&["super.users=User:admin"][..], false, "as User:node-1, and super.users lacks it"),
        (&["quorate.node.principal=User:n{id}"], false, "does not give it the id 1"),
        (&["ssl.client.auth=none"], false, "ssl.client.auth=required"),
        (&["authorizer.class.name=com.example.Authorizer"], false, "authorizer.class.name"),
        (&["ssl.engine.factory.class=com.example.Engine"], false, "ssl.engine.factory.class"),
        (&["sasl.enabled.mechanisms=GSSAPI"], false, "Kerberos"),
        (&scram, false, "SCRAM"),
        (&["quorate.tls.mode=prefer"], true, "also accepts connections without TLS"),
        (&[exposed, map], true, "CLIENT receives passwords or tokens without TLS"),
        (&[exposed, map, "authorizer.class.name="], true, "any client that can connect to MUTUAL://:4 can"),
    ] {
        let mut args = vec!["server", "--check", file];
        args.extend(overrides.iter().flat_map(|line| ["--override", line]));
        let checked = quorate(&args, "");
        assert!(checked.ok == starts && checked.stderr.contains(text), "{overrides:?}: {}", checked.stderr);
        assert!(!format!("{checked:?}").contains("secret-of"));
    }
}
