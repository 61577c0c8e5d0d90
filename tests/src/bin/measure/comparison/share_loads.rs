//! The loads of share groups. Each round starts a new group, at the beginning of a topic that is filled once.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::Stdio,
    thread,
    time::Duration,
};

use quorate_tests::command::Background;

use super::{
    brokers::Brokers,
    loads::{Job, Load, Target, named},
};
use crate::{
    generator::{self, Figures, RECORDS},
    go_client, median, output,
    single_node::used_bytes,
};

pub(super) const ACCEPTED: &str = "accepted_records_per_second";
pub(super) const FIRST_RECORD: &str = "first_record_ms";
pub(super) const DELIVERY_GAP: &str = "delivery_gap_ms";
pub(super) const IDLE_BYTES: &str = "bytes_per_share_partition";

const STATE_TOPIC: &str = "__share_group_state";
const IDLE_GROUPS: u32 = 40;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ShareLoad {
    /// Members of the generator.
    Members(u32),
    GoMember,
    GoStart,
    JavaStart,
    Failover,
    IdlePartitions,
}

impl ShareLoad {
    /// Returns false if timers or the layout of data determine the result, and not compiled code.
    pub(super) fn needs_warm_up(self) -> bool {
        matches!(self, Self::Members(_) | Self::GoMember)
    }

    /// As [`Job::command`].
    pub(super) fn command(self, Job { partitions, seconds, .. }: Job) -> String {
        match self {
            Self::Members(members) => {
                format!(
                    "quorate-load share --partitions {partitions} --connections {members} --seconds {seconds}"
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
            Self::Members(_) => {
                let mut figures = generator::figures(&output());
                figures.insert(ACCEPTED.to_owned(), figures[RECORDS]);
                figures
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

/// Writes records of 100 bytes in batches of 100.
pub(super) fn fill(job: Job, target: &Target) {
    let Job { partitions, bytes, .. } = job;
    if bytes > 0 {
        let sizes = format!("--record-bytes 100 --batch-records 100 --max-bytes {bytes}");
        job.client(
            target,
            &format!("quorate-load produce --partitions {partitions} {sizes} --depth 30 --seconds 90"),
        );
    }
    // The first group has the internal topics created.
    Job { load: Load::Share(ShareLoad::Members(1)), seconds: 1.0, ..job }.run(target, None);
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
