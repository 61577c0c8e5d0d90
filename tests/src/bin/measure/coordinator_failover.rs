//! Measures the time without a commit after a coordinator was killed.

use std::{
    io::{BufRead as _, BufReader, Read as _},
    process::{Command, Stdio},
    time::Duration,
};

use quorate_tests::{
    cluster::{Backend, Cluster},
    kafka::Kafka,
};

use super::{REPEATS, create_topic, first_acknowledged};

const TOPIC: &str = "commits";

/// `client` gets the bootstrap servers and a topic. Its program prints its coordinator, and at its end the longest gap.
pub(super) fn print(partitions: u16, client: impl Fn(&str, &str) -> Command) {
    println!("from SIGKILL of the coordinator to the next acknowledged commit, three nodes, ms");
    let ours = [(); REPEATS].map(|()| {
        let mut cluster = Cluster::start(3, &Backend::Raftrs);
        cluster.wait_ready();
        cluster.create_topic(TOPIC, partitions.into(), 3);
        gap(client(&cluster.bootstrap(), TOPIC), |node| cluster.node(node).kill())
    });
    let mut cluster = Kafka::start(3, "");
    first_acknowledged(&cluster.bootstrap());
    create_topic(&cluster.bootstrap(), TOPIC, partitions.into());
    let kafka =
        gap(client(&cluster.bootstrap(), TOPIC), |node| cluster.kill(u16::try_from(node).expect("an id")));
    println!("  quorate {ours:?}   kafka {kafka}");
}

/// Returns the longest time between two commits, in ms, while `kill` ends the coordinator.
fn gap(mut commits: Command, kill: impl FnOnce(u32)) -> f64 {
    let mut child = commits.stdout(Stdio::piped()).spawn().expect("the client");
    let mut output = BufReader::new(child.stdout.take().expect("a pipe"));
    let mut node = String::new();
    output.read_line(&mut node).expect("text");
    std::thread::sleep(Duration::from_secs(2));
    kill(node.trim().parse().expect("a node"));
    let mut longest = String::new();
    output.read_to_string(&mut longest).expect("text");
    assert!(child.wait().expect("the client").success());
    longest.trim().parse().expect("a number")
}
