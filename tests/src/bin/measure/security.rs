//! Measures the cost of TLS, of a permission check, and of connections that never log in.

use std::{
    hint::black_box,
    io::{BufRead as _, BufReader, ErrorKind},
    net::{Ipv4Addr, TcpStream},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use quorate_core::{
    metadata::security::{Acl, Acls, Host, Operation, PatternType, PermissionType, ResourceType},
    security::{Principal, authorizer::Authorizer},
};
use quorate_tests::{
    cluster::{Backend, Cluster, run, wait_for},
    command::Background,
    kafka::Kafka,
    security::{ADMIN, ClientFiles, Credentials, Login},
};

use super::{cpu_seconds, go_client, median, output, resident, samples};

const RECORDS: u32 = 1_000_000;
const RECORD_BYTES: u32 = 1000;
/// The first rounds are not counted, as the JVM compiles during them.
const WARM_UP_ROUNDS: usize = 2;
const COUNTED_ROUNDS: usize = 3;

const SILENT_CONNECTIONS: u32 = 10_000;
/// Shorter than the timeout of a login. The silent connections arrive during its first half.
const LATENCY_DURATION: Duration = Duration::from_secs(8);
/// Kafka's default backlog of 50 would drop connections.
const CONFIGS: &str = "num.partitions=1\nsocket.listen.backlog.size=4096\n";

const ACLS: usize = 100_000;

/// The node under measurement.
struct Broker {
    bootstrap: String,
    pid: u32,
    files: ClientFiles,
}

pub(super) fn table() {
    permission_checks();
    let [synced, replicated] = ["synced", "replicated"].map(|durability| {
        let configs = format!("{CONFIGS}quorate.durability={durability}\n");
        let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, &configs);
        cluster.wait_ready();
        Broker::new(cluster.bootstrap(), cluster.node(1).pid(), cluster.credentials()).measure()
    });
    let cluster = Kafka::start_secured(1, CONFIGS);
    let kafka = Broker::new(cluster.bootstrap(), cluster.pids()[0], cluster.credentials()).measure();
    println!("{:<54}     synced replicated      kafka", "one node, SASL_SSL, franz-go, acks=all");
    for (at, (name, kafka)) in kafka.into_iter().enumerate() {
        println!("  {name:<52} {:10.2} {:10.2} {kafka:10.2}", synced[at].1, replicated[at].1);
    }
}

impl Broker {
    fn new(bootstrap: String, pid: u32, credentials: &Credentials) -> Self {
        // Kafka 4 refuses the SCRAM nonce of the librdkafka in older kcat packages.
        Self { bootstrap, pid, files: credentials.client_files(&Login::plain(ADMIN)) }
    }

    fn measure(&self) -> [(&'static str, f64); 7] {
        // Memory comes first, because freed buffers of large requests would hide its growth.
        self.create_topic("latency");
        self.p99_ms_during("100000", || ());
        let ((quiet_ms, ()), quiet_mib) = (self.p99_ms_during("1000", || ()), resident(self.pid).0);
        let (crowded_ms, silent) = self.p99_ms_during("1000", || self.connect_silently());
        let (crowded_mib, open) = (resident(self.pid).0, silent.into_iter().filter(is_open).count());
        let rounds: Vec<_> =
            (0..WARM_UP_ROUNDS + COUNTED_ROUNDS).map(|round| self.cpu_per_gb(round)).collect();
        let [produce, consume] = [0, 1].map(|at| {
            let mut counted: Vec<_> = rounds[WARM_UP_ROUNDS..].iter().map(|round| round[at]).collect();
            counted.sort_by(f64::total_cmp);
            median(&counted)
        });
        [
            ("produce, CPU seconds per GB", produce),
            ("consume, CPU seconds per GB", consume),
            ("p99 of a producer of single records, ms", quiet_ms),
            ("  while 10,000 silent connections arrive and wait", crowded_ms),
            ("resident memory, MiB", quiet_mib),
            ("  with the silent connections", crowded_mib),
            ("silent connections that the broker keeps open", open as f64),
        ]
    }

    /// Returns the seconds for producing and for consuming.
    fn cpu_per_gb(&self, round: usize) -> [f64; 2] {
        let (topic, records, bytes) =
            (format!("bulk-{round}"), RECORDS.to_string(), RECORD_BYTES.to_string());
        self.create_topic(&topic);
        let clients = [
            self.client("fill-keys", &[&topic, &records, &bytes]),
            self.client("drain", &[&topic, "0", &records]),
        ];
        clients.map(|mut client| {
            let before = cpu_seconds(self.pid);
            output(&mut client);
            (cpu_seconds(self.pid) - before) * 1e9 / f64::from(RECORDS) / f64::from(RECORD_BYTES)
        })
    }

    /// Calls `meanwhile` when the producer has logged in.
    fn p99_ms_during<T>(&self, per_second: &str, meanwhile: impl FnOnce() -> T) -> (f64, T) {
        let mut client =
            self.client("latency", &["latency", per_second, &LATENCY_DURATION.as_secs().to_string()]);
        let mut producer = Background(client.stdout(Stdio::piped()).spawn().expect("the client"));
        let mut lines =
            BufReader::new(producer.0.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        lines.next().expect("a login");
        let result = meanwhile();
        (lines.next().and_then(|line| line.parse().ok()).expect("a percentile"), result)
    }

    fn connect_silently(&self) -> Vec<TcpStream> {
        let (begun, interval) = (Instant::now(), LATENCY_DURATION / 2 / SILENT_CONNECTIONS);
        let connect = |number: u32| {
            std::thread::sleep((interval * number).saturating_sub(begun.elapsed()));
            TcpStream::connect(&self.bootstrap).expect("a connection")
        };
        (0..SILENT_CONNECTIONS).map(connect).collect()
    }

    /// The first record creates the topic.
    fn create_topic(&self, topic: &str) {
        let (mut kcat, timeout) = (Command::new("kcat"), Duration::from_secs(180));
        self.files.apply(kcat.args(["-P", "-b", &self.bootstrap, "-t", topic]));
        wait_for("an acknowledged record", timeout, || run(&mut kcat, "first\n", timeout).ok.then_some(()));
    }

    fn client(&self, command: &str, args: &[&str]) -> Command {
        let mut client = go_client(&self.bootstrap, command, args);
        self.files.apply(&mut client);
        client
    }
}

fn is_open(socket: &TcpStream) -> bool {
    let peeked = socket.set_nonblocking(true).and_then(|()| socket.peek(&mut [0]));
    peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

/// The times include a loop that is not optimized. The body of `decide` is not generic, so it is.
fn permission_checks() {
    println!(
        "a permission check with {ACLS} ACLs, a tenth of them prefixed, on topics in scattered order, ns"
    );
    let (authorizer, address) = (Authorizer::new("User:admin", false), Ipv4Addr::LOCALHOST.into());
    for users in [1, 999] {
        let user = |number: usize| Principal::user(&format!("service-{}", number % users));
        let acl = |number: usize| {
            let (pattern_type, name) = match number % 10 {
                0 => (PatternType::Prefixed, format!("team-{number}.")),
                _ => (PatternType::Literal, format!("team-{number}.orders")),
            };
            let (resource_type, operation, permission) =
                (ResourceType::Topic, Operation::Write, PermissionType::Allow);
            let (principal, host) = (user(number).to_string(), Host::any());
            Acl { resource_type, name, pattern_type, principal, host, operation, permission }
        };
        let acls: Acls = (0..ACLS).map(acl).collect();
        let nanoseconds = |topics: usize, prefix: &str, expected: bool| {
            let numbers = (0..ACLS).map(|turn| turn % topics * 7919 % ACLS);
            let checks: Vec<_> =
                numbers.map(|number| (user(number), format!("{prefix}-{number}.orders"))).collect();
            median(&samples(|| {
                let begun = Instant::now();
                for (principal, topic) in &checks {
                    let topic = (ResourceType::Topic, topic.as_str());
                    let decision = authorizer.decide(&acls, principal, address, Operation::Write, topic);
                    assert_eq!(black_box(decision).is_allowed(), expected);
                }
                begun.elapsed().as_secs_f64() * 1e9 / ACLS as f64
            }))
        };
        for topics in [1000, ACLS] {
            let (allowed, denied) = (nanoseconds(topics, "team", true), nanoseconds(topics, "none", false));
            println!(
                "  {users:3} user(s), {topics:6} topics in use   allowed {allowed:6.0}   no ACL {denied:6.0}"
            );
        }
    }
}
