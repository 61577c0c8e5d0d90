//! The loads of share groups. Each round starts a new group, at the beginning of a topic that is filled once.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::Stdio,
    thread,
    time::Duration,
};

use quorate_tests::{cluster::quorate, command::Background};

use super::{
    brokers::Brokers,
    loads::{BYTES, Job, Target, named},
    runner::new_name,
};
use crate::{generator::Figures, go_client, median, output, single_node::used_bytes};

pub(super) const ACCEPTED: &str = "accepted_records_per_second";
pub(super) const FIRST_RECORD: &str = "first_record_ms";
pub(super) const DELIVERY_GAP: &str = "delivery_gap_ms";
pub(super) const IDLE_BYTES: &str = "bytes_per_share_partition";

const STATE_TOPIC: &str = "__share_group_state";
const IDLE_GROUPS: u32 = 40;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ShareLoad {
    /// Members of Kafka's own tool.
    JavaMembers(u32),
    GoMember,
    GoStart,
    JavaStart,
    Failover,
    IdlePartitions,
}

impl ShareLoad {
    /// Returns false if timers or the layout of data determine the result, and not compiled code.
    pub(super) fn needs_warm_up(self) -> bool {
        matches!(self, Self::JavaMembers(_) | Self::GoMember)
    }

    /// As [`Job::command`].
    pub(super) fn command(self, Job { partitions, seconds, bytes, .. }: Job) -> String {
        match self {
            Self::JavaMembers(members) => {
                format!(
                    "kafka-share-consumer-perf-test --threads {members} --num-records {} --timeout 30000",
                    bytes / 1000
                )
            }
            Self::GoMember => format!("quorate-go-client share-rate {}", seconds.ceil()),
            Self::GoStart => "quorate-go-client share-start".to_owned(),
            Self::JavaStart => "ShareStart 3".to_owned(),
            Self::Failover => "quorate-go-client share-gap".to_owned(),
            Self::IdlePartitions => format!("quorate-load share --partitions {partitions} --seconds 60"),
        }
    }

    pub(super) fn run(self, job: Job, target: &Target) -> Figures {
        let output = || job.client(target, &self.command(job));
        let number = || {
            let mut numbers: Vec<f64> =
                output().lines().map(|line| line.parse().expect("a number")).collect();
            numbers.sort_by(f64::total_cmp);
            median(&numbers)
        };
        match self {
            Self::JavaMembers(_) => {
                let group = new_name();
                let reset = "share.auto.offset.reset=earliest";
                let out = quorate(&["config", "set", "--group", &group, reset, "-b", &target.bootstrap], "");
                assert!(out.ok, "{}", out.stderr);
                let report = job.client(target, &format!("{} --group {group}", self.command(job)));
                let bytes = consumed_bytes(&report).filter(|bytes| *bytes >= job.bytes as f64 * 0.99);
                named([(BYTES, bytes.expect(&report))])
            }
            Self::GoMember => named([(ACCEPTED, number())]),
            Self::GoStart | Self::JavaStart => named([(FIRST_RECORD, number())]),
            Self::Failover => unreachable!("a failover needs the brokers"),
            Self::IdlePartitions => {
                let after = |groups: u32| {
                    (0..groups).for_each(|_| drop(output()));
                    used_bytes(target.pids[0])
                };
                // The first groups load every partition of the state topic, and let the buffers grow.
                let before = after(IDLE_GROUPS / 8);
                named([(IDLE_BYTES, (after(IDLE_GROUPS) - before) / f64::from(IDLE_GROUPS * job.partitions))])
            }
        }
    }
}

/// Reads the summary of Kafka's tool. Its rate is left out, because that includes the wait for the first assignment.
fn consumed_bytes(report: &str) -> Option<f64> {
    let mebibytes: f64 = report.lines().next_back()?.split(", ").nth(2)?.parse().ok()?;
    Some(mebibytes * f64::from(1 << 20))
}

/// Writes batches of about 16 KB, as a default Java producer does. Kafka's tool gets records of 1,000 bytes, and the others of 100.
pub(super) fn fill(job: Job, target: &Target) {
    let Job { partitions, bytes, .. } = job;
    if bytes > 0 {
        let (size, count) = if job.load.is_kafkas_client() { (1000, 16) } else { (100, 150) };
        // The addition covers the headers.
        let sizes =
            format!("--record-bytes {size} --batch-records {count} --max-bytes {}", bytes + bytes / 20);
        job.client(
            target,
            &format!("quorate-load produce --partitions {partitions} {sizes} --depth 30 --seconds 90"),
        );
    }
    // The first group has the internal topics created.
    job.client(target, &format!("quorate-load share --partitions {partitions} --connections 1 --seconds 1"));
}

/// Selects the durability of Kafka's acknowledgements. Its contenders have one state topic in common.
pub(super) fn set_state_flushes(target: &Target, flushes: bool) {
    let messages = if flushes { 1 } else { i64::MAX }.to_string();
    output(&mut go_client(&target.bootstrap, "set-config", &[STATE_TOPIC, "flush.messages", &messages]));
    // The broker applies the config after the response.
    thread::sleep(Duration::from_millis(200));
}

pub(super) fn kill_leader(job: Job, brokers: &mut Brokers, target: &Target) -> Figures {
    brokers.wait_in_sync(STATE_TOPIC);
    let leader = brokers.wait_in_sync(&target.topic);
    let mut member = job.program(target, &job.command());
    let mut member =
        Background(member.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the client"));
    let mut lines = BufReader::new(member.0.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    lines.next().expect("a first record");
    thread::sleep(Duration::from_millis(500));
    brokers.kill(leader);
    writeln!(member.0.stdin.as_ref().expect("a pipe")).expect("a running client");
    let gap = lines.next().expect("a record after the failover").parse().expect("a number");
    brokers.run(leader);
    named([(DELIVERY_GAP, gap)])
}
