//! Plants a mark in every kind of secret, and searches for it in all that a node and a command write.

use std::{fs, net::TcpListener};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_tests::{
    clients::kafka_tool,
    cluster::{http_get, wait_for},
    token_server::TokenServer,
};

use super::generated::{ADMIN, Shell, TIMEOUT};

const MARK: &str = "qzxmarkxzq";
const FILE: &str = "cluster/node-1/server.properties";
const JAAS: &str = "listener.name.client.plain.sasl.jaas.config";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// Writes a node with a marked secret of each kind. Returns the text of its file.
fn plant(shell: &Shell, tokens: &TokenServer) -> String {
    shell.ok(&format!(
        "openssl pkcs12 -export -in cluster/node-1/node.pem -out store.p12 -passout pass:store{MARK}
        openssl pkcs8 -topk8 -in cluster/node-1/node.pem -out key.pem -passout pass:key{MARK}
        openssl x509 -in cluster/node-1/node.pem >> key.pem
        echo 'SCRAM-SHA-256=[name=first,password=first{MARK}]' >> cluster/node-1/first-users"
    ));
    let inline =
        |part: &str| shell.ok(&format!("openssl {part} -in cluster/node-1/node.pem")).replace('\n', "\\n");
    let mut text = shell.ok(&format!("cat {FILE}"));
    text += &format!(
        "listener.name.client.ssl.keystore.type=PKCS12
        listener.name.client.ssl.keystore.location=store.p12
        listener.name.client.ssl.keystore.password=store{MARK}
        listener.name.internal.ssl.keystore.location=key.pem
        listener.name.internal.ssl.key.password=key{MARK}
        listener.name.mutual.ssl.keystore.location=
        listener.name.mutual.ssl.keystore.key={}
        listener.name.mutual.ssl.keystore.certificate.chain={}
        sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
        {JAAS}={PLAIN} user_plain=\"plain{MARK}\";
        delegation.token.secret.key=token{MARK}\n",
        inline("pkey"),
        inline("x509")
    );
    text.extend(tokens.broker_settings("client").iter().map(|(key, value)| format!("{key}={value}\n")));
    fs::write(shell.path(FILE), &text).unwrap();
    text
}

/// Returns the first line with a secret as it is, in hexadecimal or Base64, or as `Debug` prints bytes.
fn find(secret: &[u8], content: &[u8]) -> Option<String> {
    let mut forms = vec![
        String::from_utf8_lossy(secret).into_owned(),
        secret.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat(),
        format!("{secret:?}").replace(['[', ']'], ""),
    ];
    forms.extend(
        (0..3).map(|skipped| BASE64_STANDARD.encode(secret.split_at(skipped).1.as_chunks::<3>().0.concat())),
    );
    let content = String::from_utf8_lossy(content);
    let at = forms.iter().find_map(|form| content.find(form))?;
    let start = content.get(..at)?.rfind('\n').map_or(0, |end| end + 1);
    content.get(start..)?.lines().next().map(str::to_owned)
}

/// Logs in with each mechanism, with right and wrong secrets. Returns the output of the commands.
fn log_in(shell: &Shell, bearer: &str) -> String {
    let password =
        |mechanism, user, start| format!("{mechanism}\nsasl.username={user}\nsasl.password={start}{MARK}");
    let token = |name, token: &str| {
        fs::write(shell.path(name), token).unwrap();
        format!("OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{}", shell.path(name).display())
    };
    let common = shell.ok(&format!("grep -v '^sasl' {ADMIN}"));
    let logins = [
        (password("PLAIN", "plain", "plain"), "permission denied"),
        (password("SCRAM-SHA-256", "first", "first"), "permission denied"),
        (password("SCRAM-SHA-512", "later", "later"), "permission denied"),
        (token("valid", bearer), "permission denied"),
        (password("PLAIN", "plain", "wrong"), "login rejected"),
        (password("SCRAM-SHA-256", "first", "wrong"), "login rejected"),
        (token("invalid", &format!("{bearer}{MARK}")), "login rejected"),
        (token("malformed", MARK), ""),
        (format!("PLAIN\nsasl.jaas.config={PLAIN} username=a password=\"a\"{MARK}\";"), "sasl.jaas.config"),
        (format!("PLAIN\\\nsasl.password={MARK}"), "sasl.mechanism"),
    ];
    let outputs = logins.map(|(login, result)| {
        fs::write(shell.path("login"), format!("{common}sasl.mechanism={login}")).unwrap();
        shell.fails("quorate topic create t --command-config login", result)
    });
    outputs.concat()
}

fn java_tool(shell: &Shell, tool: &str, arguments: &str) -> String {
    let line = format!(
        "--bootstrap-server 127.0.0.1:{} --command-config {} {arguments}",
        shell.port,
        shell.path(ADMIN).display()
    );
    let output =
        kafka_tool(&format!("org.apache.kafka.tools.{tool}"), &line.split(' ').collect::<Vec<_>>(), "");
    output.stdout + &output.stderr
}

#[test]
fn a_node_at_trace_level_discloses_no_secret() {
    let (mut shell, tokens) = (Shell::generated(""), TokenServer::start());
    plant(&shell, &tokens);
    shell.start(1, &format!("env RUST_LOG=trace quorate server {FILE}"));
    shell.wait_ready();
    let bearer = tokens.token("bearer");
    fs::write(shell.path("refused"), format!("listener.name.client.ssl.key.password={MARK}")).unwrap();
    let mut outputs = vec![
        shell
            .ok(&format!("echo later{MARK} | quorate user create later; quorate server --check {FILE} 2>&1")),
        log_in(&shell, &bearer),
        java_tool(
            &shell,
            "ConfigCommand",
            &format!("--alter --broker 1 --add-config-file {}", shell.path("refused").display()),
        ),
        java_tool(&shell, "ConfigCommand", "--describe --all --broker 1"),
    ];
    assert!(outputs.last().unwrap().contains("delegation.token.secret.key=null"), "{outputs:#?}");
    let created = java_tool(&shell, "DelegationTokenCommand", "--create --max-life-time-period -1");
    let hmac = created.split_whitespace().find(|word| word.len() == 88).expect(&created);
    outputs.extend(
        ["/livez", "/readyz", "/metrics", "/metrics/clients"]
            .map(|path| http_get(shell.port + 2, path).unwrap().1),
    );
    wait_for("the audit log", TIMEOUT, || {
        shell.ok("cat cluster/node-1/audit.log").find("CREATE_DELEGATION_TOKEN")
    });
    fs::write(shell.path("outputs"), outputs.concat()).unwrap();

    let salted = shell.ok(r#"sed -n '1s/.*saltedpassword="\([^"]*\).*/\1/p' cluster/node-1/first-users"#);
    let key = shell.ok("openssl pkey -in cluster/node-1/node.pem | sed -n 3p | cut -c 1-24");
    let admin = shell.ok("cat cluster/secrets/admin.password");
    let texts = [MARK, &admin, bearer.rsplit('.').next().unwrap()].map(Vec::from);
    let binary = [hmac, salted.trim(), key.trim()].map(|text| BASE64_STANDARD.decode(text).unwrap());
    for path in shell.ok("find outputs 1.log cluster/node-1/audit.log cluster/node-1/data -type f").lines() {
        let content = fs::read(shell.path(path)).unwrap_or_default();
        texts.iter().chain(&binary).for_each(|secret| assert_eq!(find(secret, &content), None, "{path}"));
    }
}

#[test]
fn the_error_of_a_start_repeats_no_refused_secret() {
    let (shell, tokens) = (Shell::generated(""), TokenServer::start());
    let valid = plant(&shell, &tokens);
    // A node that accepts a line ends too.
    let _taken = TcpListener::bind(("127.0.0.1", shell.port)).unwrap();
    fs::write(shell.path("users"), format!("SCRAM-SHA-256=[name=a,password=a,{MARK}]")).unwrap();
    let jaas = ["\"a\"#\";", "\"#", "a #;", "\"a\"; #", "a\n  user_b=\"#\";"]
        .map(|end| format!("{JAAS}={PLAIN} user_a={end}"));
    let others = [
        "listener.name.client.ssl.keystore.password=#",
        "listener.name.internal.ssl.key.password=#",
        "listener.name.mutual.ssl.keystore.key=#",
        "listener.name.mutual.ssl.keystore.key=-----BEGIN PRIVATE KEY-----\n#",
        "listener.name.other.ssl.key.password=#",
        "ssl.truststore.password=#",
        "ssl.key.pasword=#",
        "ssl.key.password=${#:#}",
        "ssl.client.auth=none\\\nssl.key.password=#",
        "sasl.jaas.config=#",
        "listener.name.client.plain.sasl.jaas.config=# required;",
        "listener.name.client.oauthbearer.sasl.oauthbearer.jwks.endpoint.url=ftp://a:#@127.0.0.1",
        "quorate.first.users.file=users",
    ];
    let mut disclosed = Vec::new();
    for line in jaas.iter().map(String::as_str).chain(others) {
        fs::write(shell.path(FILE), valid.clone() + &line.replace('#', MARK)).unwrap();
        let output = shell.fails(
            &format!("quorate server --check {FILE} || true; RUST_LOG=trace quorate server {FILE}"),
            "quorate: ",
        );
        disclosed.extend(find(MARK.as_bytes(), output.as_bytes()));
    }
    assert!(disclosed.is_empty(), "{disclosed:#?}");
}

#[test]
fn the_search_finds_an_encoded_secret() {
    for text in ["", "a", "ab"].map(|start| format!("{start}{MARK}!")) {
        for form in [BASE64_STANDARD.encode(&text), format!("{:?}", text.as_bytes()), text] {
            assert_eq!(find(MARK.as_bytes(), format!("a\n{form}\nb").as_bytes()), Some(form));
        }
    }
}
