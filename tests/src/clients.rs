//! The Kafka clients that `tests/install.sh` installs, with a common interface to produce and consume records.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use crate::{
    cluster::{Cluster, Output, installed, program, run},
    security::{ADMIN, Login},
};

/// A record in the JSON format of the client programs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Set in consumed records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    pub key: Option<String>,
    /// `None` for a tombstone.
    pub value: Option<String>,
    /// In order. Names may occur more than once.
    pub headers: Vec<(String, Option<String>)>,
    /// In milliseconds since the Unix epoch.
    pub timestamp: i64,
}

/// A client program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// confluent-kafka with the current librdkafka.
    Python,
    /// Kafka's Java client.
    Java,
    /// franz-go.
    Go,
    /// kcat of Debian, with an old librdkafka.
    Kcat,
}

/// The timeout of a client program.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) const SHORT_RUN_OPTIONS: &[&str] = &["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"];

/// Kafka's compression codecs.
pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The path of a program in `clients`.
#[must_use]
pub fn script(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients").join(path)
}

/// A script of `clients/python`, in the Python environment with the client libraries.
#[must_use]
pub fn python(script: &str) -> Command {
    let mut python = Command::new(installed("python/bin/python"));
    python.arg(self::script("python").join(script));
    python
}

/// Runs transactions on partition 0 of a topic, as a super user. A step is `commit`, `abort`, or the value of a record. The
/// records after the last end stay in an open transaction.
///
/// # Panics
/// If the client fails.
pub fn transact(cluster: &Cluster, transactional_id: &str, topic: &str, steps: &[&str]) {
    let files = cluster.client_files(&Login::scram(ADMIN));
    let configs = files.map(|files| fs::read_to_string(files.librdkafka).expect("a client file"));
    let mut command = python("transact.py");
    command.args([&cluster.bootstrap(), transactional_id, topic]).args(steps);
    let out = run(&mut command, &configs.unwrap_or_default(), CLIENT_TIMEOUT);
    assert!(out.ok, "the transactions of {transactional_id:?} failed: {}", out.stderr);
}

impl Client {
    /// The client's driver, or kcat itself.
    #[must_use]
    pub fn command(self) -> Command {
        match self {
            Self::Python => python("confluent_driver.py"),
            Self::Java => java("Driver"),
            Self::Go => Command::new(installed("bin/quorate-go-client")),
            Self::Kcat => program("kcat"),
        }
    }

    /// Produces records with acks=all. Returns their offsets in the order of the acknowledgements.
    ///
    /// # Panics
    /// If the client fails.
    pub fn produce(
        self,
        bootstrap: &str,
        topic: &str,
        partition: usize,
        codec: &str,
        records: &[Record],
    ) -> Vec<i64> {
        assert_ne!(self, Self::Kcat, "use `kcat_produce` for kcat");
        let mut input = String::new();
        for record in records {
            let _ = writeln!(input, "{}", serde_json::to_string(record).expect("a record"));
        }
        let mut command = self.command();
        command.args(["produce", bootstrap, topic, &partition.to_string(), codec]);
        let out = run(&mut command, &input, CLIENT_TIMEOUT);
        assert!(out.ok, "{self:?} failed to produce: {}", out.stderr);
        #[derive(Deserialize)]
        struct Acknowledgement {
            offset: i64,
        }
        let lines = out.stdout.lines();
        lines.map(|line| serde_json::from_str::<Acknowledgement>(line).expect(line).offset).collect()
    }

    /// Consumes the first `count` records of a partition.
    ///
    /// # Panics
    /// If the client fails or receives fewer.
    #[must_use]
    pub fn consume(self, bootstrap: &str, topic: &str, partition: usize, count: usize) -> Vec<Record> {
        self.consume_with(self.command(), bootstrap, topic, partition, count)
    }

    /// As [`Client::consume`], with a `command` of this client that has further settings.
    #[must_use]
    pub fn consume_with(
        self,
        mut command: Command,
        bootstrap: &str,
        topic: &str,
        partition: usize,
        count: usize,
    ) -> Vec<Record> {
        let (partition, count) = (partition.to_string(), count.to_string());
        if self == Self::Kcat {
            command.args(["-C", "-q", "-J", "-e", "-b", bootstrap, "-t", topic, "-p", &partition]);
            command.args(["-o", "beginning", "-c", &count]);
        } else {
            command.args(["consume", bootstrap, topic, &partition, "0", &count]);
        }
        let out = run(&mut command, "", CLIENT_TIMEOUT);
        assert!(out.ok, "{self:?} failed to consume: {}", out.stderr);
        let parse = if self == Self::Kcat { from_kcat } else { from_program };
        out.stdout.lines().map(parse).collect()
    }
}

/// Consumes a topic of `partitions` with `records` records each, with random seeks, pauses and small fetch limits, once with
/// each client library. Returns the names of the libraries and the output of their programs.
///
/// # Panics
/// If a client receives a wrong record, or none in time.
#[must_use]
pub fn random_seeks(
    bootstrap: &str,
    topic: &str,
    partitions: usize,
    records: usize,
) -> Vec<(&'static str, String)> {
    let mut go = Command::new(installed("bin/quorate-go-client"));
    go.arg("seek");
    let with = |library| {
        let mut program = python("seek.py");
        program.arg(library);
        program
    };
    let programs = [
        ("Java", java("Seek")),
        ("franz-go", go),
        ("librdkafka", with("confluent-kafka")),
        ("kafka-python", with("kafka-python")),
    ];
    let read = |(library, mut program): (&'static str, Command)| {
        program.args([bootstrap, topic, &partitions.to_string(), &records.to_string()]);
        let out = run(&mut program, "", CLIENT_TIMEOUT);
        assert!(out.ok, "{library}: {}", out.stderr);
        (library, out.stdout)
    };
    programs.into_iter().map(read).collect()
}

/// A short Java program with Kafka's jars in its class path.
#[must_use]
pub fn java(class: &str) -> Command {
    jvm(SHORT_RUN_OPTIONS, class)
}

/// A Java program with options of the JVM.
#[must_use]
pub fn jvm(options: &[&str], class: &str) -> Command {
    let mut java = program("java");
    let jars: PathBuf = installed("java/jars").join("*");
    let path = format!("{}:{}", installed("java/classes").display(), jars.display());
    java.args(options).args(["-cp", &path, class]);
    java
}

/// Runs a command line tool of Kafka.
///
/// # Panics
/// If it cannot be started.
#[must_use]
pub fn kafka_tool(class: &str, args: &[&str], input: &str) -> Output {
    run(java(class).args(args), input, CLIENT_TIMEOUT)
}

/// Produces lines `key:value` with kcat.
///
/// # Panics
/// If kcat fails.
pub fn kcat_produce(bootstrap: &str, topic: &str, partition: usize, extra: &[&str], lines: &str) {
    let mut kcat = program("kcat");
    kcat.args(["-P", "-b", bootstrap, "-t", topic, "-p", &partition.to_string(), "-K:", "-X", "acks=all"]);
    let out = run(kcat.args(extra), lines, CLIENT_TIMEOUT);
    assert!(out.ok, "kcat failed to produce: {}", out.stderr);
}

fn from_program(line: &str) -> Record {
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))
}

fn from_kcat(line: &str) -> Record {
    #[derive(Deserialize)]
    struct Message {
        offset: i64,
        ts: i64,
        key: Option<String>,
        payload: Option<String>,
        #[serde(default)]
        headers: Vec<Option<String>>,
    }
    let message: Message = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
    let headers = message.headers.chunks(2).map(|pair| match pair {
        [Some(name), value] => (name.clone(), value.clone()),
        _ => panic!("headers come in pairs: {line}"),
    });
    Record {
        offset: Some(message.offset),
        key: message.key,
        value: message.payload,
        headers: headers.collect(),
        timestamp: message.ts,
    }
}
