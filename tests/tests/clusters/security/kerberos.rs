//! GSSAPI with a real KDC: for clients, between nodes, in the commands and at the source of a mirror.

use std::{fs, process::Command, thread, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, binary, http_get, run, wait_for},
    kerberos::{Kdc, MODULE, SERVICE, TIMEOUT, verdicts, wire::stand_in},
};
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    process::Signal,
};

/// Returns a broker with Kerberos for clients, and its port.
fn start(kdc: &Kdc, extra: &str) -> (Cluster, u16) {
    let mut cluster = Cluster::prepare(1, &Backend::Raftrs);
    let port = cluster.node(1).port();
    let internal = format!("advertised.listeners=INTERNAL://127.0.0.1:{},", port + 3);
    let configs = verdicts::configs(kdc, port).replace("advertised.listeners=", &internal);
    cluster.node(1).configure(|text| format!("{text}{configs}{extra}"));
    cluster.node(1).set_variable("KAFKA_OPTS", kdc.jvm_option());
    cluster.node(1).start();
    cluster.wait_ready();
    (cluster, port)
}

fn succeed(kdc: &Kdc, port: u16, lines: &str, command: &str, input: &str) -> String {
    let out = kdc.quorate(port, lines, &Vec::from_iter(command.split(' ')), input);
    assert!(out.ok, "{command}: {out:?}");
    out.stdout
}

fn await_log(cluster: &Cluster, text: &str) {
    wait_for(text, TIMEOUT, || cluster.logs().find(text));
}

#[test]
fn java_and_librdkafka_get_the_verdicts_of_kafka() {
    let kdc = Kdc::start();
    let (cluster, port) = start(&kdc, "");
    verdicts::check_clients(&kdc, port);
    await_log(&cluster, "sasl.kerberos.principal.to.local.rules leaves");
}

#[test]
fn java_reauthenticates() {
    let kdc = Kdc::start();
    let audit = kdc.path("audit");
    let (mut cluster, port) = start(
        &kdc,
        &format!(
            "listener.name.plaintext.gssapi.connections.max.reauth.ms=2000\nquorate.audit.log.file={audit}\n"
        ),
    );
    let script = format!("localhost:{port} {} orders 40\n", kdc.client_file(&kdc.login("alice")));
    assert_eq!(verdicts::produce_with_java(&kdc, &script), "ok\n");
    let (_, metrics) = http_get(cluster.node(1).http_port(), "/metrics").unwrap();
    let is_counted =
        |line: &str| line.contains("successful_reauthentication_total{") && !line.ends_with(" 0");
    assert!(metrics.lines().any(is_counted), "{metrics}");
    assert_eq!(cluster.node(1).terminate(), Some(0));
    assert!(fs::read_to_string(audit).unwrap().contains(r#""auth_protocol":"GSSAPI""#));
}

#[test]
fn a_damaged_or_replayed_token_is_refused() {
    let kdc = Kdc::start();
    let (cluster, port) = start(&kdc, "");
    verdicts::check_tokens(&kdc, port);
    await_log(&cluster, "Request is a replay");
}

#[test]
fn a_skewed_clock_and_a_wrong_keytab_are_refused_and_a_new_key_applies() {
    let kdc = Kdc::start();
    let (cluster, port) = start(&kdc, "");
    verdicts::check_clocks_and_keys(&kdc, port);
    await_log(&cluster, "Clock skew too great; synchronize");
    await_log(&cluster, "this node's principal and keytab");
}

#[test]
fn a_command_logs_in_with_each_notation_or_names_its_fault() {
    let kdc = Kdc::start();
    let (_cluster, port) = start(&kdc, "offsets.topic.replication.factor=1\n");
    let fails = |lines: &str, fault: &str| {
        let out = kdc.quorate(port, lines, &["topic", "list"], "");
        assert!(!out.ok && out.stderr.contains(fault), "{lines}: {out:?}");
    };
    fails("", "run kinit");
    let librdkafka = format!("sasl.kerberos.keytab={}\r\nsasl.kerberos.principal=alice", kdc.keytab("alice"));
    succeed(&kdc, port, &librdkafka, "topic create orders", "");
    assert!(succeed(&kdc, port, &kdc.login("alice"), "doctor", "").contains("GSSAPI"));
    kdc.kinit("alice");
    let cache = format!("sasl.jaas.config={MODULE} useTicketCache=true;");
    assert!(succeed(&kdc, port, &cache, "topic list", "").contains("orders"));
    succeed(
        &kdc,
        port,
        &cache.replace(';', " useKeyTab=true keyTab=absent principal=alice;"),
        "topic list",
        "",
    );
    fails("sasl.kerberos.service.name=other", "check sasl.kerberos.service.name");
    fails("sasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b", "only GSSAPI");
    fails(&kdc.login("bob"), "cannot read the keytab");
    fails(&librdkafka.replace("=alice", "=bob"), "has no key of bob@");

    // The KDC lacks the canonical name of the host.
    let config = fs::read_to_string(kdc.path("krb5.conf")).unwrap();
    fs::write(kdc.path("krb5.conf"), config.replace(r#"shortname = """#, "shortname = quorate.test"))
        .unwrap();
    succeed(&kdc, port, &librdkafka, "topic list", "");
    kdc.admin(&["cpw", "-randkey", "alice"]);
    fails(&librdkafka, "the current key of the principal");
}

#[test]
fn a_command_takes_its_user_and_realm_from_the_options_of_the_jvm() {
    let kdc = Kdc::start();
    let (_cluster, port) = start(&kdc, "");
    kdc.add("denied");
    kdc.kinit("denied");
    let config = fs::read_to_string(kdc.path("krb5.conf")).unwrap();
    let defaults = format!("default_keytab_name = FILE:{}\ndefault_realm = OTHER.", kdc.keytab("alice"));
    fs::create_dir(kdc.path("parts")).unwrap();
    for (name, text) in [
        ("jaas", format!("KafkaClient {{ {MODULE} useKeyTab=true principal=alice; }};")),
        ("own.conf", format!("includedir {}\r\n", kdc.path("parts"))),
        ("parts/a.conf", format!("\u{feff} {}", config.replace("default_realm = ", &defaults))),
        ("parts/a.conf~", "[invalid".to_owned()),
    ] {
        fs::write(kdc.path(name), text).unwrap();
    }
    let options = format!(
        "-Djava.security.krb5.conf={} -Djava.security.krb5.realm=QUORATE.TEST -Djava.security.auth.login.config={}",
        kdc.path("own.conf"),
        kdc.path("jaas")
    );
    let mut create = Command::new(binary());
    let placeholder = "sasl.mechanism=${env:MECHANISM}\nconfig.providers=env\n\
        config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider";
    create.args(["topic", "create", "orders"]).env("KAFKA_OPTS", options).env("MECHANISM", "GSSAPI");
    kdc.connect(&mut create, port, placeholder);
    let out = run(&mut create, "", TIMEOUT);
    assert!(out.ok, "{out:?}");
    fs::copy(kdc.path("own.conf"), kdc.path("parts/cycle")).unwrap();
    let out = run(&mut create, "", TIMEOUT);
    assert!(!out.ok && out.stderr.contains("more than 64 files"), "{out:?}");
}

#[test]
fn logins_outlast_a_locked_keytab_and_an_invalid_krb5_conf() {
    let kdc = Kdc::start();
    let (mut cluster, port) = start(&kdc, "");
    let (node, config) = (cluster.node(1), kdc.path("node.conf"));
    node.kill();
    fs::copy(kdc.path("krb5.conf"), &config).unwrap();
    node.set_variable("KAFKA_OPTS", format!("-Djava.security.krb5.conf={config}"));
    node.start();
    cluster.wait_ready();
    fs::write(&config, "[invalid").unwrap();
    let keytab = fs::File::options().write(true).open(kdc.keytab(SERVICE)).unwrap();
    fcntl_lock(&keytab, FlockOperation::LockExclusive).unwrap();
    succeed(&kdc, port, &kdc.login("alice"), "topic list", "");
    assert_eq!(cluster.node(1).terminate(), Some(0));
    fs::write(&config, "[libdefaults]\ndns_lookup_realm = false\n").unwrap();
    let mut check = Command::new(binary());
    check.args(["server", "--check"]).arg(cluster.node(1).properties()).env("KRB5_CONFIG", config);
    let out = run(check.args(["--override", "sasl.kerberos.principal.to.local.rules=DEFAULT"]), "", TIMEOUT);
    assert!(!out.ok && out.stderr.contains("DEFAULT needs a default realm"), "{out:?}");
}

#[test]
fn the_name_that_java_requests_precedes_that_of_the_library() {
    let kdc = Kdc::start();
    let (_cluster, port) = start(&kdc, "");
    kdc.add("kafka/127.0.0.1");
    succeed(
        &kdc,
        port,
        &format!("{}bootstrap.servers=127.0.0.1:{port}", kdc.login("alice")),
        "topic list",
        "",
    );
}

#[test]
fn doctor_retries_a_login_that_waits_for_the_kdc() {
    let kdc = Kdc::start();
    let trace = kdc.path("trace");
    let (_cluster, port) = start(&kdc, "");
    kdc.signal(Signal::KILL);
    let mut doctor = Command::new(binary());
    doctor.args(["doctor", "--timeout", "4"]).env("KRB5_TRACE", &trace);
    let out = run(kdc.connect(&mut doctor, port, &kdc.login("alice")), "", TIMEOUT);
    assert!(!out.ok && out.stdout.contains("check the KDC"), "{out:?}");
    let requests = fs::read_to_string(trace).unwrap().matches("Getting initial credentials").count();
    assert!(requests > 1, "{requests}");
}

#[test]
fn a_server_without_the_key_of_the_service_is_refused() {
    let kdc = Kdc::start();
    for proof in [b"".as_slice(), b"\x01\0\0\0"] {
        let out = stand_in(&kdc, |client| {
            for _ in 0..2 {
                client.receive_token();
                client.respond(proof);
            }
        });
        assert!(!out.ok && out.stderr.contains("the Kerberos login has failed"), "{out:?}");
    }
}

#[test]
fn a_config_that_cannot_work_is_refused() {
    let kdc = Kdc::start();
    let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, &verdicts::configs(&kdc, 1));
    let keytab = |path: &str| {
        format!(
            "listener.name.plaintext.gssapi.{}",
            kdc.login(SERVICE).trim().replace(&kdc.keytab(SERVICE), path)
        )
    };
    for (line, fault) in [
        (keytab(&kdc.keytab("alice")), "has no key of kafka/localhost@"),
        (keytab(&kdc.path("krb5.conf")), "has no key of kafka/localhost@"),
        (keytab(&kdc.path("absent")), "cannot read the keytab"),
        (keytab(&kdc.path("")), "not a regular file"),
        ("sasl.kerberos.principal.to.local.rules=RULE:a/b/".to_owned(), "expected DEFAULT or RULE:[N"),
        ("quorate.console.enable=true".to_owned(), "another mechanism than GSSAPI"),
    ] {
        let mut check = Command::new(binary());
        check.args(["server", "--check"]).arg(cluster.node(1).properties());
        check.args(["--override", &line, "--override", "advertised.listeners="]);
        let out = run(check.env("KAFKA_OPTS", kdc.jvm_option()), "", TIMEOUT);
        assert!(!out.ok && out.stderr.contains(fault), "{line}: {out:?}");
    }
}

#[test]
fn nodes_log_in_with_a_jaas_file_and_outlast_the_removal_of_their_key() {
    let kdc = Kdc::start();
    fs::write(kdc.path("jaas"), format!("\u{feff}KafkaServer {{\r\n{}\r\n}};\r\n", kdc.module(SERVICE)))
        .unwrap();
    let options = format!("{} -Djava.security.auth.login.config={}", kdc.jvm_option(), kdc.path("jaas"));
    let lines = "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,MUTUAL:SSL,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_SSL\n\
        sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512\nquorate.node.principal=\nsuper.users=User:kafka;User:alice\n\
        min.insync.replicas=3\n";
    let mut cluster = Cluster::prepare(3, &Backend::Raftrs).secured();
    for id in cluster.ids() {
        cluster.node(id).configure(|text| text.replace("127.0.0.1", "localhost") + lines);
        cluster.node(id).set_variable("KAFKA_OPTS", &options);
        cluster.node(id).start();
    }
    cluster.wait_ready();
    let (port, alice) = (cluster.node(1).port(), kdc.login("alice"));
    succeed(&kdc, port, &alice, "topic create before --partitions 1", "");
    succeed(&kdc, port, &alice, "produce before --acks all", "a\n");
    kdc.rotate(SERVICE);
    kdc.admin(&["ktremove", "-k", &kdc.keytab(SERVICE), SERVICE, "old"]);
    assert_eq!(cluster.node(3).terminate(), Some(0));
    cluster.node(3).start();
    cluster.wait_ready();
    // The two other nodes have tickets for the removed key, and must fetch from the restarted one.
    succeed(&kdc, port, &alice, "topic create after --partitions 3", "");
    for partition in 0..3 {
        succeed(&kdc, port, &alice, &format!("produce after --acks all --partition {partition}"), "a\n");
    }
}

#[test]
fn without_an_authorizer_a_controller_at_an_ip_address_admits_nodes_and_no_user() {
    let kdc = Kdc::start();
    kdc.admin(&["modprinc", "-maxlife", "4 seconds", SERVICE]);
    let lines = format!(
        "listener.security.protocol.map=CLIENT:SASL_SSL,MUTUAL:SSL,INTERNAL:SSL,CONTROLLER:SASL_PLAINTEXT\n\
         authorizer.class.name=\nquorate.node.principal=\nlistener.name.controller.sasl.enabled.mechanisms=GSSAPI,PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
         required username=node password=secret user_node=secret;\n\
         listener.name.controller.gssapi.{}",
        kdc.login(SERVICE)
    );
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "").secured();
    // The middle of a rolling change to Kerberos.
    cluster.node(1).configure(|text| format!("{text}sasl.mechanism.controller.protocol=PLAIN\n"));
    for id in cluster.ids() {
        cluster.node(id).configure(|text| format!("{text}{lines}"));
        cluster.node(id).set_variable("KRB5_CONFIG", kdc.path("krb5.conf"));
        cluster.node(id).start();
    }
    cluster.wait_ready();
    let requests = || fs::read_to_string(kdc.path("log")).unwrap().matches("TGS_REQ").count();
    let before = requests();
    wait_for("renewals without a new connection", TIMEOUT, || (requests() >= before + 2).then_some(()));
    kdc.admin(&["cpw", "-randkey", SERVICE]);
    wait_for("a failed renewal", TIMEOUT, || cluster.logs().find("cannot renew a Kerberos ticket"));
    let before = requests();
    kdc.admin(&["ktadd", "-k", &kdc.keytab(SERVICE), SERVICE]);
    wait_for("renewals with the new key", TIMEOUT, || (requests() >= before + 2).then_some(()));
    let broker = cluster.node(2);
    broker.kill();
    broker.set("listener.name.controller.gssapi.sasl.jaas.config", &kdc.module("alice"));
    broker.start();
    await_log(&cluster, "lacks ClusterAction");
}

#[test]
fn a_mirror_renews_its_tickets_and_a_stopped_kdc_delays_only_logins_without_one() {
    let kdc = Kdc::start();
    let (mut source, port) = start(&kdc, "");
    kdc.kinit("alice");
    fs::create_dir(kdc.path("sources")).unwrap();
    let lines = format!("quorate.mirror.sources.dir={}\nquorate.shards=1\n", kdc.path("sources"));
    let mut target = Cluster::prepare_with(1, &Backend::Raftrs, &lines);
    target.node(1).set_variable("KRB5_CONFIG", kdc.path("krb5.conf"));
    target.node(1).start();
    target.wait_ready();
    let log_in_as = |principal: &str| {
        let file = kdc.client_file(&format!("bootstrap.servers=localhost:{port}\n{}", kdc.login(principal)));
        fs::rename(file, kdc.path("sources/old.properties")).unwrap();
    };
    succeed(&kdc, port, "", "topic create orders", "");
    let mut reconnect_and_produce = |value: &str| {
        assert_eq!(source.node(1).terminate(), Some(0));
        source.node(1).start();
        source.wait_ready();
        succeed(&kdc, port, "", "produce orders", value);
    };
    let await_copy = |value: &str| {
        wait_for(value, TIMEOUT, || target.quorate(&["consume", "orders"], "").stdout.find(value));
    };
    log_in_as("alice");
    let created = target.quorate(&["mirror", "create", "old", "--accept", "access"], "");
    assert!(created.ok, "{created:?}");
    kdc.signal(Signal::STOP);
    reconnect_and_produce("with the cached ticket");
    await_copy("with the cached ticket");
    kdc.signal(Signal::CONT);

    kdc.add("alice/short");
    kdc.admin(&["modprinc", "-maxlife", "4 seconds", "alice/short"]);
    log_in_as("alice/short");
    reconnect_and_produce("with a short ticket");
    await_copy("with a short ticket");
    kdc.signal(Signal::STOP);
    thread::sleep(Duration::from_secs(4));
    reconnect_and_produce("with a renewed ticket");
    await_log(&target, "check the KDC");
    target.create_topic("meanwhile", 1, 1);
    kdc.signal(Signal::CONT);
    await_copy("with a renewed ticket");
}
