//! Formats of stores, and the faults that are found at load.

use quorate_security::{Principal, Properties};
use quorate_tls::{Acceptor, Authentication, Authority, Certificate, Validity};

use crate::fixture::{EXPIRED, Fixture, HOSTS, assert_fails, connect};

/// Writes `node.pem` for the key in `node.key`.
fn sign(fixture: &Fixture, options: &str) {
    fixture.run(&format!(
        "openssl req -x509 -config /dev/null -key node.key -subj /CN=node -CA ca.pem -out node.crt \
         -addext subjectAltName=DNS:localhost {options}; cat node.crt node.key > node.pem"
    ));
}

#[test]
fn pem_is_read_inline_from_windows_and_with_the_keys_of_librdkafka() {
    let fixture = Fixture::new();
    let inline = [
        ("ssl.keystore.key", "node.key"),
        ("ssl.keystore.certificate.chain", "node.crt"),
        ("ssl.truststore.certificates", "ca.crt"),
    ];
    let inline =
        Properties::from_iter(inline.map(|(key, file)| (key, fixture.read(file).replace('\n', " "))));
    Acceptor::read_with_connector(&inline, Authentication::Certificate, None).unwrap();
    fixture.write("node.pem", format!("\u{feff}{}", fixture.read("node.pem").replace('\n', "\r\n")));
    fixture.peer("keystore.type=PEM").unwrap();
    fixture.run("mkdir certs; cp ca.crt certs");
    let separate =
        "keystore.location= truststore.location= key.location=node.key certificate.location=node.crt";
    for location in ["ca.crt", "certs"] {
        fixture.peer(&format!("{separate} ca.location={location}")).unwrap();
    }
}

#[test]
fn keys_are_read_as_pkcs1_sec1_and_encrypted_pkcs8() {
    let fixture = Fixture::new();
    for generate in [
        "genrsa -traditional 2048",
        "genpkey -algorithm ed448",
        "genpkey -algorithm ed25519",
        "ecparam -genkey -name secp384r1",
    ] {
        fixture.run(&format!("openssl {generate} > node.key"));
        sign(&fixture, "");
        fixture.peer("").expect(generate);
    }
    let encrypt = |command| {
        fixture.run(&format!(
            "openssl {command} -in node.key -passout pass:swordfish | cat - node.crt > node.pem"
        ))
    };
    for command in
        ["pkcs8 -topk8", "pkcs8 -topk8 -v1 PBE-SHA1-3DES", "pkcs8 -topk8 -v2 des3 -v2prf hmacWithSHA1"]
    {
        encrypt(command);
        fixture.peer("key.password=swordfish").expect(command);
        assert_fails(fixture.peer("key.password=swordfish2"), "ssl.key.password is missing or wrong");
    }
    encrypt("ec -aes128");
    assert_fails(fixture.peer("key.password=swordfish"), "openssl pkcs8 -topk8");
}

#[test]
fn stores_of_openssl_are_read() {
    let fixture = Fixture::new();
    let export =
        |options: &str| fixture.run(&format!("openssl pkcs12 -export -passout pass:swordfish {options}"));
    let stores = "keystore.location=keys keystore.password=swordfish truststore.location=trust";
    for scheme in ["-legacy", ""] {
        export(&format!("{scheme} -in node.pem -certfile ca.crt -out keys"));
        export(&format!("{scheme} -nokeys -in ca.crt -out trust"));
        fixture.peer(&format!("{stores} truststore.password=swordfish")).unwrap();
    }
    assert_fails(fixture.peer(stores), "ssl.truststore.password is missing or wrong");
    export("-nokeys -certpbe NONE -in ca.crt -out trust");
    fixture.peer(stores).unwrap();
    assert_fails(fixture.peer(&format!("{stores} truststore.password=other")), "missing or wrong");
    // The certificate of a key is trusted, but not its chain.
    let with_own_keys = || fixture.peer("truststore.location=keys truststore.password=swordfish");
    with_own_keys().unwrap();
    fixture.renew("node", &HOSTS, Validity::days(1));
    assert_fails(with_own_keys(), "unknown CA");
    fixture.run(
        "openssl pkcs12 -in keys -passin pass:swordfish -nodes -out node.pem; grep 'Bag Attributes' node.pem",
    );
    fixture.peer("").unwrap();
}

#[test]
fn stores_of_keytool_are_read_in_each_format() {
    let fixture = Fixture::new();
    fixture.run(
        "k() { keytool -noprompt -storepass swordfish \"$@\"; }
         k -genkeypair -keystore keys.jks -keyalg RSA -keysize 2048 -dname CN=node -ext san=dns:localhost
         k -certreq -keystore keys.jks -ext san=dns:localhost |
           openssl x509 -req -CA ca.pem -copy_extensions copy | cat - ca.crt > chain
         k -importcert -keystore keys.jks -file chain
         k -importcert -keystore trust.jks -file ca.crt
         for type in JKS JCEKS; do
           k -importcert -keystore trust.$type -file ca.crt -storetype $type
           k -importkeystore -srckeystore keys.jks -srcstorepass swordfish -srcalias mykey \\
             -destkeystore keys.$type -deststoretype $type -destkeypass swordfish2
         done",
    );
    let stores =
        "keystore.type=JKS keystore.location=keys.jks keystore.password=swordfish key.password=swordfish";
    fixture.peer(&format!("{stores} truststore.location=trust.jks truststore.password=swordfish")).unwrap();
    for kind in ["JKS", "JCEKS"] {
        let stores = format!(
            "keystore.type={kind} keystore.location=keys.{kind} keystore.password=swordfish key.password=swordfish2 \
             truststore.location=trust.{kind}"
        );
        fixture.peer(&stores).unwrap();
        for (pair, expected) in [
            ("key.password=", "ssl.key.password is missing or wrong"),
            ("keystore.password=other", "ssl.keystore.password is wrong"),
            ("truststore.password=other", "ssl.truststore.password is wrong"),
        ] {
            assert_fails(fixture.peer(&format!("{stores} {pair}")), expected);
        }
    }
}

#[tokio::test]
async fn a_store_may_have_several_keys_with_their_own_password() {
    let (fixture, other) = (Fixture::new(), Authority::generate("other", Validity::days(1)).unwrap());
    fixture.save("other", &other.issue_user("alice", Validity::days(1)).unwrap());
    fixture.write(
        "Merge.java",
        r#"class Merge {
            public static void main(String[] names) throws Exception {
                char[] password = "swordfish".toCharArray();
                var all = java.security.KeyStore.getInstance("PKCS12");
                all.load(null, null);
                for (String name : names) {
                    var one = java.security.KeyStore.getInstance(new java.io.File(name), password);
                    all.setKeyEntry(name, one.getKey("1", password), "key".toCharArray(), one.getCertificateChain("1"));
                }
                all.store(new java.io.FileOutputStream("all"), password);
            }
        }"#,
    );
    fixture.run(
        "for name in other node; do openssl pkcs12 -export -passout pass:swordfish -in $name.pem -out $name; done
         java -Dkeystore.pkcs12.keyPbeIterationCount=1 Merge.java other node",
    );
    let store = "keystore.location=all keystore.password=swordfish";
    assert_fails(fixture.peer(store), "set ssl.key.password");
    let (acceptor, connector) = fixture.peer(&format!("{store} key.password=key")).unwrap();
    assert_eq!(acceptor.own_principal(), Some(Principal::user("CN=node")));
    fixture.write("clients.crt", &other.pem().certificate);
    let outcome =
        connect(&connector, &fixture.acceptor("client.auth=required truststore.location=clients.crt")).await;
    assert_eq!(outcome.server.unwrap().0, Some(Principal::user("CN=alice")));
}

#[test]
fn a_chain_with_an_intermediate_authority_is_presented() {
    let fixture = Fixture::new();
    fixture.run(
        "ca() { openssl req -x509 -config /dev/null -addext basicConstraints=critical,CA:TRUE \"$@\"; }
         ca -key alice.key -subj /CN=root -out root.crt
         ca -key ca.key -subj /CN=ca -CA root.crt -CAkey alice.key | cat node.pem - > chain.pem",
    );
    assert_fails(fixture.peer("truststore.location=root.crt"), "unknown CA");
    fixture.peer("truststore.location=root.crt keystore.location=chain.pem").unwrap();
}

#[test]
fn a_certificate_that_peers_would_refuse_is_named_with_its_file() {
    let fixture = Fixture::new();
    let fails = |fault| {
        let file = fixture.path("node.pem");
        assert_fails(
            fixture.peer(""),
            &format!(r#"ssl.keystore.location: {file:?}: the certificate "CN=node" {fault}"#),
        );
    };
    for (extension, fault) in [
        ("keyUsage=keyEncipherment", "lacks the key usage digitalSignature"),
        ("extendedKeyUsage=clientAuth", "lacks the extended key usage serverAuth"),
        ("extendedKeyUsage=serverAuth", "lacks the extended key usage clientAuth"),
    ] {
        sign(&fixture, &format!("-addext {extension}"));
        fails(fault);
    }
    fixture.peer("client.auth=none").unwrap();
    fixture.run("cat alice.key node.crt > node.pem");
    fails("does not match the key");
    for (validity, fault) in [
        (EXPIRED, "expired on Jan  2 00:00:00 1970"),
        (Validity { not_before_ms: i64::MAX, not_after_ms: i64::MAX }, "is not valid before"),
    ] {
        fixture.renew("node", &HOSTS, validity);
        fails(fault);
    }
}

#[test]
fn a_fault_that_kafka_starts_with_is_a_warning_but_fails_a_reload() {
    let fixture = Fixture::new();
    let warns =
        |acceptor: Acceptor, fault| assert_fails(acceptor.warnings().pop().map_or(Ok(()), Err), fault);
    let (listener, peer) = (fixture.acceptor(""), fixture.peer("allow.san.changes=true").unwrap().0);
    assert_eq!((listener.warnings(), peer.warnings()), (vec![], vec![]));
    warns(fixture.acceptor("client.auth=required truststore.location="), "any public CA");
    fixture.renew("node", &HOSTS, EXPIRED);
    warns(fixture.acceptor(""), "expired on");
    assert_fails(listener.reload(), "expired on");
    fixture.renew("node", &["other"], Validity::days(1));
    warns(fixture.peer("").unwrap().0, r#"not valid for the host "localhost""#);
    assert_fails(peer.reload(), "not valid for the host");
    assert_eq!(fixture.peer("endpoint.identification.algorithm=").unwrap().0.warnings(), []);
}

#[test]
fn a_key_that_cannot_be_honoured_is_refused() {
    let fixture = Fixture::new();
    fixture.run("cat node.pem alice.pem > two; head -n 2 node.pem > cut; truncate -s 9M large");
    for (pairs, expected) in [
        ("keystore.location=", "needs a key store"),
        ("listener.name.in.ssl.keystore.location=absent", "listener.name.in.ssl.keystore.location: "),
        ("keystore.location=node.crt", "no private key"),
        ("keystore.location=node.key", "no certificate"),
        ("keystore.location=two", "several private keys"),
        ("keystore.location=cut", "no END line"),
        ("keystore.location=large", "too large"),
        ("keystore.key=swordfish", "ssl.keystore.key is set too"),
        ("keystore.location= keystore.key=swordfish", "its certificate is missing"),
        ("keystore.location= keystore.key=swordfish keystore.certificate.chain=x", "neither PEM nor PKCS12"),
        ("keystore.password=swordfish", "a PEM store has no password"),
        ("keystore.type=PKCS11", "use PEM or PKCS12 or JKS"),
        ("truststore.location=node.key", "no certificate"),
        ("client.auth=yes", "use none or requested or required"),
        ("enabled.protocols=TLSv1.1", "only TLSv1.2 and TLSv1.3"),
        ("cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", "choose from TLS_AES_"),
        ("cipher.suites=TLS_AES_128_GCM_SHA256 enabled.protocols=TLSv1.2", "no suite fits"),
        ("cipher.suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "type of key"),
        ("engine.factory.class=org.example.Engine", "is not supported"),
        ("crl.location=ca.crt", "remove the key"),
        ("principal.mapping.rules=RULE:CN=a/a/", "no rule"),
    ] {
        assert_fails(fixture.peer(pairs), expected);
    }
}

#[test]
fn a_truncated_store_is_refused_and_no_damaged_byte_causes_a_panic() {
    let fixture = Fixture::new();
    fixture.run(
        "openssl pkcs12 -export -in node.pem -passout pass: -keypbe NONE -certpbe NONE -nomac -out intact",
    );
    let intact = std::fs::read(fixture.path("intact")).unwrap();
    let is_read = |bytes: &[u8]| {
        fixture.write("node.pem", bytes);
        Acceptor::read(&fixture.node("truststore.location="), Authentication::Certificate).is_ok()
    };
    assert!(is_read(&intact));
    for at in 0..intact.len() {
        assert!(!is_read(&intact[..at]));
        is_read(&[&intact[..at], &[!intact[at]], &intact[at + 1..]].concat());
    }
}

#[test]
fn a_reopened_authority_issues_certificates_that_pass_strict_verification() {
    let fixture = Fixture::new();
    let open = |certificate, key| Authority::from_pem(&fixture.read(certificate), &fixture.read(key));
    assert_fails(open("ca.crt", "node.key"), "does not belong");
    assert_fails(open("node.crt", "node.key"), "not that of a CA");
    let authority = open("ca.crt", "ca.key").unwrap();
    assert_fails(authority.issue_node("n", &["a b"], Validity::days(1)), "neither a DNS name");
    fixture.save("node", &authority.issue_node("n", &HOSTS, Validity::days(1)).unwrap());
    assert_eq!(
        Certificate::from_pem(&fixture.read("node.pem")).unwrap().hosts,
        ["localhost", "127.0.0.1", "::1"]
    );
    fixture.run(
        "v() { openssl verify -x509_strict -CAfile ca.crt -purpose \"$@\"; }
         v sslserver node.crt; v sslclient node.crt alice.crt; ! v sslserver alice.crt",
    );
}
