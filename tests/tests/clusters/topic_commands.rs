//! The changes of `quorate topic`, also if a response is lost.

use std::{
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    thread,
};

use quorate_core::protocol::{apis::ApiKey, header};
use quorate_tests::cluster::{Backend, Cluster, Output, quorate};

/// Reads a request or a response, with its length.
fn read_frame(connection: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    connection.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    connection.take(u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
    Ok(frame)
}

/// Relays requests and responses until a connection closes, or `is_lost` returns true after the broker has responded.
fn relay(mut client: TcpStream, broker: &str, is_lost: &mut impl FnMut(ApiKey) -> bool) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker)?;
    loop {
        let request = read_frame(&mut client)?;
        broker.write_all(&request)?;
        let response = read_frame(&mut broker)?;
        let prefix = header::read_prefix(request.split_at(4).1).expect("a request");
        if is_lost(prefix.key) {
            return Ok(());
        }
        client.write_all(&response)?;
    }
}

/// Runs a command that loses the response to its `nth` request of an API, counted from 1. `meanwhile` runs before it retries.
fn run_losing(
    cluster: &Cluster,
    arguments: &str,
    (api, nth): (ApiKey, usize),
    meanwhile: impl Fn() + Sync,
) -> Output {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (proxy, broker) = (listener.local_addr().expect("an address"), cluster.bootstrap());
    let mut count = 0;
    let mut is_lost = |key| {
        count += usize::from(key == api);
        (count == nth).then(&meanwhile).is_some()
    };
    let output = thread::scope(|scope| {
        // The retry uses the second bootstrap server.
        scope.spawn(|| relay(listener.accept()?.0, &broker, &mut is_lost));
        quorate(&format!("{arguments} -b {proxy},{broker}").split(' ').collect::<Vec<_>>(), "")
    });
    assert_eq!(count, nth, "no response was lost: {output:?}");
    output
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::start(1, &Backend::Raftrs);
    cluster.wait_ready();
    cluster
}

#[test]
fn a_retry_reports_a_topic_as_created_only_if_it_is_new() {
    let cluster = cluster();
    // The first request only validates.
    let new = run_losing(&cluster, "topic create orders", (ApiKey::CREATE_TOPICS, 2), || ());
    assert_eq!(new.stdout, "created topic 'orders'\n", "{new:?}");
    let old = run_losing(&cluster, "topic create orders", (ApiKey::CREATE_TOPICS, 1), || ());
    assert!(!old.ok && old.stderr.contains("topic 'orders' already exists"), "{old:?}");
}

#[test]
fn a_retry_does_not_delete_a_topic_that_was_created_again() {
    let cluster = cluster();
    let bootstrap = cluster.bootstrap();
    let create = || assert!(quorate(&["topic", "create", "orders", "-b", &bootstrap], "").ok);
    create();
    let deleted = run_losing(&cluster, "topic delete orders", (ApiKey::DELETE_TOPICS, 1), create);
    assert_eq!(deleted.stdout, "deleted topic 'orders'\n", "{deleted:?}");
    assert_eq!(quorate(&["topic", "list", "-b", &bootstrap], "").stdout, "orders\n");
}

#[test]
fn a_retry_reports_partitions_as_added_only_if_they_are_new() {
    let cluster = cluster();
    cluster.create_topic("orders", 1, 1);
    let more =
        run_losing(&cluster, "topic alter orders --partitions 3", (ApiKey::CREATE_PARTITIONS, 1), || ());
    assert_eq!(more.stdout, "topic 'orders' has 3 partitions\n", "{more:?}");
    let fewer =
        run_losing(&cluster, "topic alter orders --partitions 2", (ApiKey::CREATE_PARTITIONS, 1), || ());
    assert!(!fewer.ok && fewer.stderr.contains("2 would not be an increase"), "{fewer:?}");
}

#[test]
fn a_change_spends_its_quota_once_and_waits_for_it_only_within_the_timeout() {
    let cluster = cluster();
    let run = |line: &str| cluster.quorate(&Vec::from_iter(line.split(' ')), "");
    for line in [
        "quota set --user ANONYMOUS controller_mutation_rate=1",
        // The bucket holds 11 partitions, so this leaves a debt of 2 s.
        "topic create small --partitions 13",
        "topic alter small --partitions 100",
    ] {
        let output = run(line);
        assert!(output.ok, "{line}: {output:?}");
    }
    for line in ["topic create late", "topic alter small --partitions 101", "topic delete small"] {
        let output = run(line);
        let problem = "controller_mutation_rate is exceeded: retry in";
        assert!(!output.ok && output.stderr.contains(problem), "{line}: {output:?}");
    }
}

#[test]
fn configs_are_altered_together_and_listed_with_their_sources() {
    let cluster = cluster();
    // A command that retried would be killed before it prints its error.
    let run =
        |line: &str| cluster.quorate(&Vec::from_iter(format!("topic {line} --timeout 600").split(' ')), "");
    assert!(run("create t --partitions 1 --config retention.bytes=5").ok);
    let altered = run("alter t --config cleanup.policy=compact,delete --delete-config retention.bytes");
    assert_eq!(altered.stdout, "altered 2 configs of topic 't'\n", "{altered:?}");
    for (line, problem) in [
        ("alter t", "required arguments"),
        ("alter t --config retention.ms", "--config 'retention.ms' is not key=value"),
        ("alter t --partitions 2 --config retention.bytes=7 --config retention.ms=soon", "soon"),
        ("alter none --config retention.ms=1", "unknown topic 'none'"),
        ("alter none --partitions 2", "unknown topic 'none'"),
        ("configs none", "unknown topic 'none'"),
    ] {
        let output = run(line);
        assert!(!output.ok && output.stderr.contains(problem), "{line}: {output:?}");
    }
    assert!(run("describe t").stdout.contains(" 1 partition "));
    let listed = Vec::from_iter(run("configs t").stdout.split_whitespace()).join(" ");
    assert!(
        listed.starts_with("KEY VALUE SOURCE BROKER KEY cleanup.policy compact,delete topic "),
        "{listed}"
    );
    assert!(listed.contains(" retention.bytes -1 default log.retention.bytes "), "{listed}");
}
