//! Every mechanism of authentication with five clients, each client on its own secured node.

use std::thread;

use quorate_tests::{
    clients::{Client, kafka_tool},
    cluster::{Backend, Cluster, http_get, run},
    security::{Credentials, Login, password},
    token_server::TokenServer,
};

use super::{Driver, FAILED, TIMEOUT, page, selected_drivers};

const COLUMNS: [&str; 7] =
    ["mTLS", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", TOKEN, REAUTHENTICATION];
const TOKEN: &str = "delegation token";
const REAUTHENTICATION: &str = "re-authentication";

/// The drivers with the command `logins`, and the columns that their clients lack.
const CLIENTS: [(&str, &[&str]); 5] = [
    ("confluent-kafka", &[TOKEN]),
    ("aiokafka", &[TOKEN, REAUTHENTICATION]),
    ("kafkajs", &[TOKEN]),
    ("Java", &[]),
    ("franz-go", &[]),
];

/// These take the error challenge of OAUTHBEARER for a success, and lose the connection with their next request.
const IGNORE_TOKEN_ERRORS: [&str; 2] = ["aiokafka", "kafkajs"];

const USER: &str = "alice";
const CONFIGS: &str = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER\n\
                       listener.name.client.plain.connections.max.reauth.ms=3000\n";
/// Drivers pause for 100 ms after a record, so these outlast a session of PLAIN.
const REAUTHENTICATION_RECORDS: usize = 40;

/// A producer that the driver starts.
struct Attempt {
    column: &'static str,
    login: Login,
    topic: &'static str,
    records: usize,
    expected: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Acknowledged,
    FailedLogin,
    DeniedTopic,
    ClosedConnection,
    OtherError,
}

impl Outcome {
    /// Classifies a line of a driver, which has the client's own words.
    fn of(line: &str) -> Self {
        let line = line.to_lowercase();
        if line == "ok" {
            Self::Acknowledged
        } else if line.contains("authoriz") && line.contains("topic") {
            Self::DeniedTopic
        } else if ["authenticat", "alert", "tls:"].iter().any(|word| line.contains(word)) {
            Self::FailedLogin
        } else if line.contains("connection") {
            Self::ClosedConnection
        } else {
            Self::OtherError
        }
    }
}

/// A node on which [`USER`] may write the topic `allowed`, and only describe the topic `denied`.
struct Setup {
    cluster: Cluster,
    token_server: TokenServer,
    other_authority: Credentials,
}

impl Setup {
    fn start() -> Self {
        let token_server = TokenServer::start();
        let mut cluster = Cluster::prepare_with(1, &Backend::Raftrs, CONFIGS).secured();
        for (key, value) in token_server.broker_settings("client") {
            cluster.node(1).set(&key, &value);
        }
        cluster.node(1).start();
        cluster.wait_ready();
        for (topic, operation) in [("allowed", "Write"), ("denied", "Describe")] {
            let added =
                cluster.quorate(&["acl", "add", USER, "--operation", operation, "--topic", topic], "");
            assert!(added.ok, "{added:?}");
            cluster.create_topic(topic, 1, 1);
        }
        Self { cluster, token_server, other_authority: Credentials::generate() }
    }

    fn attempts(&self, driver: &Driver, column: &'static str) -> Vec<Attempt> {
        let attempt = |login, topic, records, expected| Attempt { column, login, topic, records, expected };
        if column == REAUTHENTICATION {
            return vec![attempt(
                Login::plain(USER),
                "allowed",
                REAUTHENTICATION_RECORDS,
                Outcome::Acknowledged,
            )];
        }
        let ignores_error = column == "OAUTHBEARER" && IGNORE_TOKEN_ERRORS.contains(&driver.name);
        let refusal = if ignores_error { Outcome::ClosedConnection } else { Outcome::FailedLogin };
        let [valid, wrong] = self.logins(column);
        vec![
            attempt(valid.clone(), "allowed", 1, Outcome::Acknowledged),
            attempt(wrong, "allowed", 1, refusal),
            attempt(valid, "denied", 1, Outcome::DeniedTopic),
        ]
    }

    /// A valid and a wrong login of [`USER`].
    fn logins(&self, column: &'static str) -> [Login; 2] {
        match column {
            "mTLS" => [Login::certificate(USER), Login::KeyStore(self.other_authority.key_store(USER))],
            "OAUTHBEARER" => {
                let [own, other] = [USER, "bob"].map(|user| self.token_server.token(user));
                let forged =
                    format!("{}.{}", own.rsplit_once('.').unwrap().0, other.rsplit_once('.').unwrap().1);
                [own, forged].map(Login::Bearer)
            }
            TOKEN => {
                let (id, hmac) = self.delegation_token();
                [hmac, "d3Jvbmc=".to_owned()].map(|hmac| Login::DelegationToken { id: id.clone(), hmac })
            }
            mechanism => [USER, "bob"].map(|owner| Login::Password {
                mechanism,
                user: USER.to_owned(),
                password: password(owner),
            }),
        }
    }

    /// Returns id and HMAC of a new token.
    fn delegation_token(&self) -> (String, String) {
        let (bootstrap, files) =
            (self.cluster.bootstrap(), self.cluster.credentials().client_files(&Login::scram(USER)));
        let mut arguments =
            vec!["--create", "--max-life-time-period", "-1", "--bootstrap-server", &bootstrap];
        arguments.extend(["--command-config", files.java.to_str().unwrap()]);
        let created = kafka_tool("org.apache.kafka.tools.DelegationTokenCommand", &arguments, "");
        assert!(created.ok, "{created:?}");
        let row: Vec<&str> = created.stdout.trim().lines().last().unwrap().split_whitespace().collect();
        (row[0].to_owned(), row[1].to_owned())
    }

    /// Returns the columns with an unexpected outcome.
    fn play(&self, driver: &Driver, attempts: &[Attempt]) -> Vec<&'static str> {
        let line = |Attempt { login, topic, records, .. }: &Attempt| {
            let files = self.cluster.credentials().client_files(login);
            let file = if driver.name == "Java" { files.java } else { files.librdkafka };
            format!("{} {} {topic} {records}\n", self.cluster.bootstrap_for(login), file.display())
        };
        let input: String = attempts.iter().map(line).collect();
        let out = run((driver.command)().arg("logins"), &input, TIMEOUT * 2);
        assert!(out.ok && out.stdout.lines().count() == attempts.len(), "{}: {out:?}", driver.name);
        let mut failed = Vec::new();
        for (Attempt { column, expected, .. }, line) in attempts.iter().zip(out.stdout.lines()) {
            if Outcome::of(line) != *expected {
                eprintln!("{} with {column}: expected {expected:?}, got {line}", driver.name);
                failed.push(*column);
            }
        }
        failed
    }

    fn record_count(&self, topic: &str) -> usize {
        let mut kcat = self.cluster.client(Client::Kcat);
        let out =
            run(kcat.args(["-C", "-q", "-e", "-b", &self.cluster.bootstrap(), "-t", topic]), "", TIMEOUT);
        assert!(out.ok, "{out:?}");
        out.stdout.lines().count()
    }

    /// A client that only reconnects also gets its acknowledgements.
    fn has_reauthenticated(&mut self) -> bool {
        let (_, metrics) = http_get(self.cluster.node(1).http_port(), "/metrics").unwrap();
        let name = "kafka_server_socket_server_metrics_successful_reauthentication_total";
        metrics.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0"))
    }
}

/// Tests a client, and returns its row of the table.
fn row(driver: &Driver, lacks: &[&str]) -> String {
    let mut setup = Setup::start();
    let columns = COLUMNS.into_iter().filter(|column| !lacks.contains(column));
    let attempts: Vec<Attempt> = columns.flat_map(|column| setup.attempts(driver, column)).collect();
    let mut failed = setup.play(driver, &attempts);
    if failed.is_empty() {
        let acknowledged = attempts.iter().filter(|attempt| attempt.expected == Outcome::Acknowledged);
        let expected = [acknowledged.map(|attempt| attempt.records).sum(), 0];
        assert_eq!(["allowed", "denied"].map(|topic| setup.record_count(topic)), expected, "{}", driver.name);
    }
    if !setup.has_reauthenticated() {
        failed.push(REAUTHENTICATION);
    }
    let cells = COLUMNS.map(|column| match (lacks.contains(&column), failed.contains(&column)) {
        (true, _) => "–",
        (false, true) => FAILED,
        (false, false) => "✓",
    });
    page::row(driver, &cells)
}

#[test]
fn each_client_logs_in_with_each_of_its_mechanisms() {
    let rows: Vec<String> = thread::scope(|scope| {
        let start = |driver: &'static Driver| {
            let (_, lacks) = CLIENTS.into_iter().find(|(name, _)| *name == driver.name)?;
            Some(scope.spawn(move || row(driver, lacks)))
        };
        let threads: Vec<_> = selected_drivers().into_iter().filter_map(start).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let table = page::table(&COLUMNS, &rows.concat());
    if rows.len() == CLIENTS.len() {
        page::assert_table_is_current(&table);
    }
    assert!(!table.contains(FAILED), "\n{table}");
}
