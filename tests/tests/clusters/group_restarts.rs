//! Groups of franz-go consumers whose members are replaced while one node after the other is restarted.

use std::{
    io::{BufRead as _, BufReader, Lines, Write as _},
    process::{Child, ChildStdout, Command, Stdio},
};

use quorate_tests::cluster::{Backend, Cluster, installed};

/// With as many groups as partitions of `__consumer_offsets`, each node coordinates some at first.
const EXTRA: &str = "offsets.topic.num.partitions=6\ngroup.initial.rebalance.delay.ms=0\n";
const GROUPS: u32 = 6;
const PARTITIONS: u32 = 6;

/// The process with the producer and all members. It ends with an error if a command exceeds its deadline.
struct Groups {
    client: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Groups {
    fn start(cluster: &Cluster) -> Self {
        let mut client = Command::new(installed("bin/quorate-go-client"))
            .args(["churn", &cluster.bootstrap(), "events", &PARTITIONS.to_string(), &GROUPS.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(client.stdout.take().unwrap()).lines();
        Self { client, output }
    }

    /// Runs a command of `clients/go/churn.go`. No client may have got an error since the last one.
    fn run(&mut self, command: &str, cluster: &Cluster) {
        writeln!(self.client.stdin.as_ref().unwrap(), "{command}").unwrap();
        let line = self.output.next().map(Result::unwrap);
        assert_eq!(line.as_deref(), Some("done"), "{command}\n{}", cluster.logs());
    }
}

impl Drop for Groups {
    fn drop(&mut self) {
        let _ = self.client.kill();
        let _ = self.client.wait();
    }
}

#[test]
fn classic_groups_complete_their_rebalances_during_a_rolling_restart() {
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, EXTRA);
    cluster.wait_ready();
    cluster.create_topic("events", PARTITIONS, 3);
    let mut groups = Groups::start(&cluster);
    groups.run("settle", &cluster);
    for id in cluster.ids() {
        // The rebalances wait for the next heartbeats of the other members, so that the coordinators change within them.
        groups.run("replace", &cluster);
        assert_eq!(cluster.node(id).terminate(), Some(0));
        cluster.node(id).start();
        cluster.wait_ready();
        groups.run("settle", &cluster);
    }
}
