//! Runs the rounds of one contender. Between its turns, it uses neither CPU nor disk.

use std::{
    io::{BufRead as _, BufReader},
    panic::{AssertUnwindSafe, catch_unwind},
    process::Stdio,
    thread,
    time::{Duration, Instant, SystemTime},
};

use quorate_tests::{cluster::free_ports, command::Background};

use super::{
    brokers::Brokers,
    contender::Contender,
    loads::{GAP, Job, Load, SECONDS, Target, named},
    workloads::Setup,
};
use crate::{
    Writer,
    generator::{self, Figures},
    machine::{self, ProcessCpu},
};

/// The part of a client's output, and of the logs, that the results keep.
const FAILURE_LINES: usize = 12;

pub(super) struct Runner {
    pub(super) contender: Contender,
    /// The time that the present processes have spent under load.
    pub(super) load_seconds: f64,
    setup: Setup,
    brokers: Option<Brokers>,
    topic: Option<String>,
    topics_created: u32,
}

impl Runner {
    pub(super) fn new(contender: Contender, setup: Setup) -> Self {
        Self { contender, load_seconds: 0.0, setup, brokers: None, topic: None, topics_created: 0 }
    }

    /// Gives the machine to this contender during `work`. The test harness reports errors by panics, which end here.
    pub(super) fn turn(&mut self, work: impl FnOnce(&mut Self)) -> Result<(), String> {
        self.brokers.iter_mut().for_each(Brokers::resume);
        let panic = catch_unwind(AssertUnwindSafe(|| work(self))).err();
        let message = panic.as_ref().map(|panic| {
            panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or(panic.downcast_ref().copied())
                .unwrap_or("failed")
        });
        let lost_node = self.brokers.as_mut().and_then(Brokers::lost_node);
        let mut failure: Vec<String> =
            lost_node.as_deref().into_iter().chain(message).map(last_lines).collect();
        if let Some(brokers) = self.brokers.as_ref().filter(|_| !failure.is_empty()) {
            failure.push(last_lines(&brokers.logs()));
        }
        if lost_node.is_some() {
            *self = Self::new(self.contender, self.setup);
        }
        self.brokers.iter_mut().for_each(Brokers::suspend);
        machine::drain_disks();
        if failure.is_empty() { Ok(()) } else { Err(failure.join("\n")) }
    }

    /// Starts the cluster unless it runs, and warms it up. A JVM compiles a method after a number of calls, so most of the
    /// mix is small requests.
    pub(super) fn start(&mut self, warm_up_seconds: f64) {
        if self.brokers.is_some() || self.contender.bare_writes().is_some() {
            return;
        }
        self.brokers = Some(Brokers::start(self.contender, self.setup));
        if warm_up_seconds == 0.0 {
            return;
        }
        // Ten passes at most, which limits the disk space.
        let seconds = (warm_up_seconds / 40.0).max(0.25);
        let mix = [
            (Load::Connections(24), seconds * 2.0),
            (Load::Steady { rate: 4000, record_bytes: 1000 }, seconds * 1.5),
            (Load::Produce, 0.0),
            (Load::OneRecordRequests, seconds / 8.0),
            (Load::Fetch, seconds / 8.0),
        ];
        let mix = mix.map(|(load, seconds)| Job { bytes: 40_000_000, seconds, ..Job::new(load, 6) });
        let (target, begun) = (self.target(mix[0]), Instant::now());
        while self.load_seconds < warm_up_seconds {
            let cpu = ProcessCpu::now(&target.pids);
            for job in mix {
                job.run(&target, None);
            }
            self.load_seconds = begun.elapsed().as_secs_f64();
            println!(
                "  {:<20} mixed load until {:.0} s, JIT {:.1} s",
                self.contender.name(),
                self.load_seconds,
                cpu.used().jit
            );
        }
        self.delete_topic();
    }

    pub(super) fn round(&mut self, job: Job, previous: Option<&Figures>) -> Figures {
        if let Some(writes) = self.contender.bare_writes() {
            return bare_round(writes, job);
        }
        let target = self.target(job);
        if job.load == Load::Failover {
            return self.kill_leader(&target);
        }
        let figures = measure(job, &target, previous);
        self.load_seconds += figures[SECONDS];
        if job.writes_bulk() {
            self.delete_topic();
        }
        figures
    }

    pub(super) fn delete_topic(&mut self) {
        if let Some(topic) = self.topic.take() {
            // A cluster that fails to delete is dropped with its files, and the next workload starts another.
            let mut brokers = self.brokers.take().expect("a running cluster");
            let load_seconds = std::mem::take(&mut self.load_seconds);
            brokers.delete_topic(&topic);
            (self.brokers, self.load_seconds) = (Some(brokers), load_seconds);
        }
    }

    /// Ends the processes. Their files are deleted on drop.
    pub(super) fn kill(&mut self) {
        if let Some(brokers) = &mut self.brokers {
            (1..=self.setup.nodes()).for_each(|id| brokers.kill(id));
        }
    }

    /// Leaves the topic to the deletion of the cluster.
    pub(super) fn abandon_topic(&mut self) {
        self.topic = None;
    }

    /// Creates and fills the topic unless it exists.
    fn target(&mut self, job: Job) -> Target {
        let brokers = self.brokers.as_mut().expect("a running cluster");
        if let Some(topic) = &self.topic {
            return brokers.target(topic);
        }
        self.topics_created += 1;
        let target = brokers.target(self.topic.insert(format!("load{}", self.topics_created)));
        job.create_topic(&target);
        brokers.wait_in_sync(&target.topic);
        job.fill(&target);
        rustix::fs::sync();
        target
    }

    fn kill_leader(&mut self, target: &Target) -> Figures {
        let brokers = self.brokers.as_mut().expect("a running cluster");
        let leader = brokers.wait_in_sync(&target.topic);
        let writer = Writer::start(&target.bootstrap, &target.topic, 2);
        thread::sleep(Duration::from_millis(1500));
        let killed = SystemTime::now();
        brokers.kill(leader);
        let gap = writer.gap_since(killed);
        brokers.run(leader);
        named([(GAP, gap)])
    }
}

fn bare_round(writes: &str, job: Job) -> Figures {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let bootstrap = format!("127.0.0.1:{}", free_ports(1));
    let mut command =
        generator::command(&format!("limit --writes {writes} --partitions {}", job.partitions), &bootstrap);
    command.arg("--directory").arg(directory.path()).stdout(Stdio::piped());
    let mut server = Background(command.spawn().expect("quorate-load"));
    let mut lines = BufReader::new(server.0.stdout.take().expect("a pipe")).lines();
    assert!(lines.next().is_some(), "the bare server has not started");
    let (pids, log_dir) = (vec![server.0.id()], directory.path().to_owned());
    let target = Target { bootstrap, topic: "load".to_owned(), pids, tls: None, log_dir };
    job.fill(&target);
    rustix::fs::sync();
    measure(job, &target, None)
}

fn measure(job: Job, target: &Target, previous: Option<&Figures>) -> Figures {
    if job.writes_bulk() {
        // The client's buffers take some of it.
        machine::touch_memory(job.bytes * target.pids.len() as u64 + job.bytes / 2);
    }
    let mut figures = job.measure(target, previous);
    assert!(figures.values().all(|value| value.is_finite()), "an incomplete report: {figures:?}");
    figures.values_mut().for_each(|value| *value = (*value * 1e4).round() / 1e4);
    figures
}

/// Omits the frames of Java's stack traces.
fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with("\tat ")).collect();
    lines[lines.len().saturating_sub(FAILURE_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_keeps_the_end_of_a_long_output() {
        let kept = last_lines(&("progress\n".repeat(1000) + "killed after a timeout"));
        assert_eq!(kept.lines().count(), FAILURE_LINES);
        assert!(kept.ends_with("killed after a timeout"));
    }
}
