//! Logins that must get the same verdicts from Quorate and from Apache Kafka.

use std::fs;

use quorate_consensus::runtime::Rng;

use super::{
    Kdc, REALM, SERVICE, TIMEOUT,
    wire::{Peer, stand_in},
};
use crate::{
    clients::{Client, SHORT_RUN_OPTIONS, jvm},
    cluster::{binary, installed, program, run},
};

const TOPIC: &str = "logins";
const AUTHENTICATION_FAILED: Option<u8> = Some(58);
const INVALID_CREDENTIALS: &str =
    "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Served,
    /// The user is not among the super users.
    Denied,
    Rejected,
    /// The client retries until its timeout.
    Disconnected,
}

/// The client's principal, and the service of its ticket.
const LOGINS: [(&str, &str, Verdict); 8] = [
    ("alice", "kafka", Verdict::Served),
    ("alice/laptop", "kafka", Verdict::Served),
    ("ALICE", "kafka", Verdict::Denied),
    ("SVC-Orders", "kafka", Verdict::Served),
    ("job/a.b.c", "kafka", Verdict::Served),
    ("unmapped", "kafka", Verdict::Disconnected),
    ("alice/a/b", "kafka", Verdict::Disconnected),
    // The broker's keytab has the key of this service too.
    ("alice", "http", Verdict::Rejected),
];

/// The configs of a broker whose listener `PLAINTEXT` has `port`.
#[must_use]
pub fn configs(kdc: &Kdc, port: u16) -> String {
    let rules = [
        r"RULE:[1:$1@$0](SVC-.*@\\QQUORATE.TEST\\E$)s/SVC-(.*)@.*/$1/L",
        r"RULE:[2:$1.$2](job.*)s/[.]/-/g/U",
        "RULE:[1:$1@$0](unmapped.*)",
        "DEFAULT",
    ];
    format!(
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://localhost:{port}\nlistener.name.plaintext.gssapi.{}\
         sasl.kerberos.service.name=kafka\nsasl.kerberos.principal.to.local.rules={}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS;User:kafka;User:alice;User:orders;User:JOB-A-B-C\n",
        kdc.login(SERVICE),
        rules.join(","),
    )
}

/// Produces with Java and librdkafka as each of [`LOGINS`].
pub fn check_clients(kdc: &Kdc, port: u16) {
    let created = kdc.quorate(port, &kdc.login("alice"), &["topic", "create", TOPIC], "");
    assert!(created.ok, "{created:?}");
    kdc.admin(&["addprinc", "-nokey", "http/localhost"]);
    kdc.admin(&["ktadd", "-k", &kdc.keytab(SERVICE), "http/localhost"]);
    let (address, mut script) = (format!("localhost:{port}"), String::new());
    for (principal, service, expected) in LOGINS {
        if principal != "alice" {
            kdc.add(principal);
        }
        kdc.kinit(principal);
        let timeout_ms = if expected == Verdict::Disconnected { 2000 } else { 60_000 };
        let service = format!("sasl.kerberos.service.name={service}\n");
        let lines =
            format!("{service}sasl.kerberos.min.time.before.relogin=0\nmessage.timeout.ms={timeout_ms}");
        let mut kcat = Client::Kcat.command();
        kcat.args(["-P", "-b", &address, "-t", TOPIC, "-F", &kdc.client_file(&lines)]);
        let out =
            run(kdc.apply(&mut kcat).env("SASL_PATH", installed("kerberos/libraries/sasl2")), "a\n", TIMEOUT);
        assert_eq!(verdict(if out.ok { "ok" } else { &out.stderr }), expected, "{principal}: {out:?}");
        let file = kdc.client_file(&format!("{}{service}max.block.ms={timeout_ms}", kdc.login(principal)));
        script += &format!("{address} {file} {TOPIC} 1\n");
    }
    let results = produce_with_java(kdc, &script);
    assert_eq!(
        Vec::from_iter(results.lines().map(verdict)),
        LOGINS.map(|(.., expected)| expected),
        "{results}"
    );
}

/// Runs the driver's command `logins`.
#[must_use]
pub fn produce_with_java(kdc: &Kdc, script: &str) -> String {
    let mut java = jvm(&[SHORT_RUN_OPTIONS, &[&kdc.jvm_option()]].concat(), "Driver");
    let out = run(java.arg("logins"), script, TIMEOUT);
    assert!(out.ok, "{out:?}");
    out.stdout
}

fn verdict(output: &str) -> Verdict {
    let has = |text: &str| output.to_lowercase().contains(text);
    match output {
        "ok" => Verdict::Served,
        _ if output.contains(INVALID_CREDENTIALS) => Verdict::Rejected,
        _ if has("authorization") => Verdict::Denied,
        _ if has("timeoutexception") || has("timed out") || has("disconnected") => Verdict::Disconnected,
        _ => panic!("no verdict: {output}"),
    }
}

/// Sends damaged and repeated tokens, and a login without request headers.
pub fn check_tokens(kdc: &Kdc, port: u16) {
    let mut token = Vec::new();
    stand_in(kdc, |client| {
        token = client.receive_token();
        client.reject();
    });
    let (rng, first) = (Rng::seeded(1), |token: &[u8]| Peer::connect(port, 1).authenticate(token));
    for _ in 0..3 {
        // The encrypted authenticator is at the end.
        let (mut damaged, at) = (token.clone(), token.len() - 1 - rng.below(64) as usize);
        damaged[at] ^= 1;
        assert_eq!([first(&damaged), first(&token[..at])], [AUTHENTICATION_FAILED; 2], "byte {at}");
    }
    assert_eq!([first(b""), first(b"\0alice\0secret")], [AUTHENTICATION_FAILED; 2]);
    // A token does not suffice without the session key.
    let mut peer = Peer::connect(port, 1);
    let codes = [token.as_slice(), &[], &[1, 0, 0, 0]].map(|message| peer.authenticate(message));
    assert_eq!(codes, [Some(0), Some(0), AUTHENTICATION_FAILED]);
    assert_eq!(first(&token), AUTHENTICATION_FAILED, "a replay");

    let mut broker = Peer::connect(port, 0);
    stand_in(kdc, |client| {
        for _ in 0..2 {
            broker.send(&client.receive_token());
            client.respond(&broker.receive().unwrap());
        }
        broker.send(&client.receive_token());
        client.reject();
    });
    assert_eq!(broker.call(18, 0, &[]), Some(0), "ApiVersions after the login");
}

/// Moves the client's clock, and changes the key of the running broker.
pub fn check_clocks_and_keys(kdc: &Kdc, port: u16) {
    let list = |offset: &str, lines: &str| {
        let mut command = program("faketime");
        command.args(["-m", "--exclude-monotonic", "-f", offset]).arg(binary()).args(["topic", "list"]);
        let out = run(kdc.connect(&mut command, port, lines), "", TIMEOUT);
        verdict(if out.ok { "ok" } else { &out.stderr })
    };
    kdc.kinit("alice");
    assert_eq!([list("+2m", ""), list("+10m", "")], [Verdict::Served, Verdict::Rejected]);
    let (keytab, old_and_new_ticket) =
        (kdc.keytab(SERVICE), || [list("+0", ""), list("+0", &kdc.login("alice"))]);
    kdc.rotate(SERVICE);
    assert_eq!(old_and_new_ticket(), [Verdict::Served; 2]);
    kdc.admin(&["cpw", "-pw", "secret", SERVICE]);
    assert_eq!(old_and_new_ticket(), [Verdict::Served, Verdict::Rejected]);
    fs::remove_file(&keytab).unwrap();
    // As for an account of Active Directory: one key has several names, in another case and with a wrong version.
    let entries = ["HOST$", "kafka/LOCALHOST"].map(|name| {
        format!("addent -password -p {name} -k 77 -e aes256-cts -s {REALM}kafkalocalhost\nsecret\n")
    });
    kdc.tool("bin/ktutil", &[], &format!("{}wkt {keytab}\n", entries.concat()));
    assert_eq!(old_and_new_ticket(), [Verdict::Rejected, Verdict::Served]);
}
