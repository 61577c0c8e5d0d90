//! The client commands on a secured cluster: `user`, `acl`, `quota`, `doctor`, and the messages of refusals.

use std::{fs, time::Duration};

use quorate_tests::cluster::{Background, http_get, wait_for};
use quorate_tls::{Authority, Validity};

use super::generated::{ADMIN, Shell, TIMEOUT};

/// A command that retried would be killed before it prints its error.
const NO_RETRY: &str = "--timeout 600";

#[test]
fn the_commands_in_a_denial_are_enough_to_succeed() {
    let shell = Shell::started("");
    let commands = [
        "topic create t",
        "topic describe t",
        "topic configs t",
        "topic alter t --partitions 7 --config retention.ms=-1",
        "produce t --value v",
        "consume t --group='-it'\\''s $(exit 1)'",
        "group reset-offsets g --topic t --to-earliest --execute",
        "group describe g",
        "group delete g",
        "config set --group workers errors.deadletterqueue.topic.name=dlq.jobs",
        "consensus status",
        "rebalance",
        "doctor",
        "user create u --generate",
        "acl why u read t",
        "quota set --default-ip connection_creation_rate=1000",
        "quota list",
        "topic delete t",
    ];
    shell.ok("quorate user create 'a b' --generate --output user");
    shell.ok(
        "quorate acl add 'a b' --producer --topic own; quorate produce own --value v --command-config user",
    );
    shell.ok("quorate topic describe --command-config user; quorate acl remove 'a b' --all");
    let metrics = http_get(shell.port + 2, "/metrics").unwrap().1;
    assert!(metrics.contains("denials_total 0\n"), "optional requests were denied: {metrics}");
    shell.prints("quorate group list --command-config user", "");
    for command in commands {
        let line = format!("quorate {command} --command-config user {NO_RETRY}");
        let denial = shell.fails(&line, "quorate acl add 'User:a b'");
        shell.ok(denial.split_once("allow it: ").unwrap().1.lines().next().unwrap());
        let output = shell.ok(&format!("{line}; quorate acl remove 'a b' --all"));
        assert!(!output.contains("-1 partitions"), "{output}");
    }
}

#[test]
fn users_are_created_changed_and_deleted() {
    let shell = Shell::started("");
    shell.ok("echo first | quorate user create alice --output first");
    shell.prints("quorate user create bob --generate --mechanism scram-sha-256", "…password: …");
    shell.prints("quorate user list", "…alice  SCRAM-SHA-256,SCRAM-SHA-512\nbob    SCRAM-SHA-256");
    shell.fails("quorate user create alice --generate", "already exists");
    shell.fails("quorate user password carol --generate", "unknown user");
    shell.fails("quorate user create carol", "the password is empty");
    shell.fails("quorate user password alice --generate --output first", "cannot create first");
    shell.ok(
        "quorate topic list --command-config first; quorate user password alice --generate --output second",
    );
    shell.fails("quorate topic list --command-config first", "login rejected");
    shell.ok("quorate acl add alice --operation describe --cluster");
    shell.fails("quorate user create carol --generate --output third --command-config second", "denied");
    assert!(!shell.path("third").exists());
    shell.prints("quorate user delete alice", "…1 ACL: quorate acl remove User:alice --all");
    shell.fails("quorate topic list --command-config second", "login rejected");
    shell.ok("quorate user password admin --generate --output own; quorate user list --command-config own");
}

#[test]
fn why_names_the_deciding_rule() {
    let shell = Shell::started("--override allow.everyone.if.no.acl.found=true");
    shell.ok("quorate acl add '*' --operation read --topic t --prefixed; quorate acl add a --operation create --cluster");
    let denial = "a --deny --operation all --topic t1 --host 10.0.0.0/8";
    shell.ok(&format!("quorate acl add {denial}"));
    for (question, rule) in [
        ("admin write t2", "allowed: User:admin is in super.users"),
        ("CN=node-7 cluster-action cluster", "allowed: …super.users"),
        ("a read group:t1", "allowed: …allow.everyone.if.no.acl.found is true"),
        ("a describe t1", r#"allowed by the ACL: Allow "User:*" to Read Topic prefix "t"…--host"#),
        ("a read t1 --host 10.1.2.3", r#"denied by the ACL: Deny "User:a" to All …"#),
        ("a create t2", "allowed by the ACL: …Create Cluster…"),
        ("a write t2", "denied: …quorate acl add User:a --operation Write --topic t2"),
    ] {
        shell.prints(&format!("quorate acl why {question}"), rule);
    }
    shell.fails("quorate acl remove a --deny --operation all --topic t1", "no such ACL");
    shell.fails("quorate acl remove a --all --topic t1", "cannot be used with");
    shell.ok(&format!("quorate acl remove {denial}"));
    shell
        .prints("quorate acl list a | wc -l; quorate acl list b", "3 …User:*…Allow…Read…Topic…t…Prefixed  *");
}

#[test]
fn quotas_are_set_listed_and_deleted() {
    let shell = Shell::started("");
    let list = "quorate quota list | tail -n +2 | tr -s ' '";
    shell.ok("quorate quota set --user a --default-client-id producer_byte_rate=1000 request_percentage=2.5");
    shell.fails("quorate quota set --user a producer_byte_rate=1MB", "without a unit");
    shell.fails("quorate quota set --user a connection_creation_rate=1", "connection_creation_rate");
    shell.fails("quorate quota delete --user a", "no such quota");
    shell.ok("quorate quota delete --user a --default-client-id producer_byte_rate");
    shell.prints(list, "a <default> - request_percentage 2.5");
    shell.ok("quorate quota delete --user a --default-client-id");
    shell.prints(list, "");
}

#[test]
fn wrong_client_settings_end_a_command_and_fail_a_check_of_doctor() {
    let shell = Shell::started("--days 10");
    shell.prints("quorate doctor", "…warning  tls…expires in 9 days…cleanup…");
    for (edit, offset, check, fault) in [
        ("s|ssl.ca.location=.*|ssl.ca.location=node/users-ca.pem|", 0, "tls", "unknown CA"),
        ("s/password=/&x/", 0, "login", "login rejected…password"),
        ("s/SCRAM-SHA-512/PLAIN/", 0, "login", "SCRAM-SHA-256…sasl.mechanism"),
        ("s/SASL_SSL/SSL/", 0, "login", "requires a login with SCRAM…security.protocol=SASL_SSL"),
        ("s/SASL_SSL/SSL/", 6, "tls", "requires a client certificate"),
        ("s/SASL_SSL/SASL_PLAINTEXT/", 0, "tls", "requires TLS"),
        ("d", 0, "tls", "requires TLS…--command-config"),
    ] {
        shell.ok(&format!("sed '{edit}' cluster/users/admin/librdkafka.properties > wrong"));
        let arguments = format!("127.0.0.1:{} --command-config wrong {NO_RETRY}", shell.port + offset);
        shell.fails(&format!("quorate produce t -b {arguments}"), fault);
        shell.fails(&format!("quorate doctor {arguments}"), &format!("FAILED   {check}…{fault}"));
    }
}

#[test]
fn a_secured_client_reports_an_open_listener() {
    let mut shell = Shell::generated("");
    shell.start(1, "quorate dev --port $PORT > /dev/null");
    shell.wait_ready();
    shell.fails(&format!("quorate topic list {NO_RETRY}"), "does not use TLS");
    shell.ok(&format!("sed s/SASL_SSL/SASL_PLAINTEXT/ {ADMIN} > sasl"));
    shell.fails(&format!("quorate topic list --command-config sasl {NO_RETRY}"), "does not use SASL");
    shell.fails("quorate acl list --command-config= -b 127.0.0.1:$PORT", "no authorizer");
}

/// A node does not start with such certificates, so the listener is OpenSSL's.
#[test]
fn doctor_names_an_expired_certificate_and_one_of_another_host() {
    let shell = Shell::generated("");
    let authority =
        Authority::from_pem(&shell.ok("cat cluster/ca.pem"), &shell.ok("cat cluster/secrets/ca.key"))
            .unwrap();
    let past = Validity { not_before_ms: 1_000_000_000_000, not_after_ms: 1_100_000_000_000 };
    for (host, validity, fault) in
        [("127.0.0.1", past, "has expired"), ("a.invalid", Validity::days(1), "not valid for the host")]
    {
        fs::write(
            shell.path("store"),
            authority.issue_node("node", &[host], validity).unwrap().key_store().expose(),
        )
        .unwrap();
        let line = "exec openssl s_server -www -cert store -accept 127.0.0.1:$PORT > /dev/null 2>&1";
        let _server = Background(shell.command(line).spawn().unwrap());
        wait_for("openssl", TIMEOUT, || std::net::TcpStream::connect(("127.0.0.1", shell.port)).ok());
        shell.fails("quorate doctor", &format!("FAILED   tls…{fault}…remedy"));
    }
}

#[test]
fn produce_and_consume_outlast_their_sessions() {
    const SESSION: Duration = Duration::from_secs(1);
    let shell = Shell::started(&format!("--override connections.max.reauth.ms={}", SESSION.as_millis()));
    let producer = format!(
        "for n in 1 2 3; do echo $n; sleep {}.2; done | quorate produce t --acks 1",
        SESSION.as_secs()
    );
    shell.ok("quorate topic create t");
    shell.prints(
        &format!("{producer} > /dev/null & quorate consume t --group g --follow --max 3; wait $!"),
        "1\n2\n3",
    );
}
