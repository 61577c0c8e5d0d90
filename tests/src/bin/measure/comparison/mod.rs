//! Compares Quorate with a warmed-up Kafka, or with another build. `docs/performance.md` describes the method.

mod brokers;
pub(crate) mod contender;
mod delay;
mod java_loads;
mod journal;
pub(crate) mod loads;
mod mixed_loads;
pub(crate) mod rounds;
mod runner;
mod share_loads;
pub(crate) mod workloads;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use self::{
    brokers::Brokers,
    contender::{Contender, Pair},
    loads::{JIT, Job, Load, SECONDS},
    rounds::{Measurement, Rounds},
    runner::Runner,
    workloads::{Setup, Workload},
};
use crate::{generator::Figures, machine, options::Options};

/// The time beyond a workload's least warm-up after which Kafka starts no further round of it.
const WARM_UP_EXTENSION: Duration = Duration::from_secs(25);

/// Runs the chosen workloads, and passes each result to `save`. Returns an error at the end if one is incomplete.
pub(crate) fn run(options: &Options, mut save: impl FnMut(&Workload, Measurement)) -> Result<(), String> {
    let workloads = chosen(options);
    let mut schedule = Schedule { options, begun: Instant::now(), kafka: BTreeMap::new() };
    let (machine, mut incomplete) = (machine::describe(), Vec::new());
    for (at, workload) in workloads.iter().enumerate() {
        let name = format!("{} (STEPS={})", workload.title, workload.step);
        if options.time.is_some_and(|time| schedule.begun.elapsed() > time) {
            incomplete.push(format!("{name}: no time left"));
            continue;
        }
        println!("[{:6.1}] {name}", schedule.begun.elapsed().as_secs_f64());
        let (runners, rounds): (Vec<_>, Vec<_>) = schedule.measure(workload).into_iter().unzip();
        let contenders: BTreeMap<_, _> = runners.iter().map(|runner| runner.contender).zip(rounds).collect();
        let failed = contenders.iter().filter(|(_, rounds)| rounds.failure.is_some());
        incomplete.extend(failed.map(|(contender, _)| format!("{name}: {} failed", contender.name())));
        save(workload, Measurement { machine: machine.clone(), command: workload.job.command(), contenders });
        if !needs_kafka(&workloads[at + 1..], workload.setup) {
            schedule.kafka.remove(&workload.setup);
        }
        for mut runner in runners {
            if !runner.contender.is_kafka() || schedule.kafka.contains_key(&workload.setup) {
                // After a failure, the next workload starts a new cluster.
                let _ = schedule.turn(&mut runner, Runner::discard_topic);
            }
        }
    }
    if incomplete.is_empty() { Ok(()) } else { Err(format!("incomplete rows:\n{}", incomplete.join("\n"))) }
}

fn needs_kafka(workloads: &[Workload], setup: Setup) -> bool {
    let on_setup = workloads.iter().filter(|workload| workload.setup == setup);
    on_setup.flat_map(Workload::contenders).any(Contender::is_kafka)
}

/// The workloads of the command line, with the sizes and contenders that its options select.
fn chosen(options: &Options) -> Vec<Workload> {
    let mut workloads = workloads::all();
    workloads.retain(|workload| {
        options.steps.is_empty()
            || options.has(workload.step)
            || (options.has(workloads::QUEUES) && workload.is_of_queues())
            || (options.has("quick") && workload.is_headline)
    });
    for workload in &mut workloads {
        if options.baseline.is_some() {
            let is_synced = !options.is_unsynced && workload.contenders().contains(&Contender::Synced);
            let ours = if is_synced { Contender::Synced } else { Contender::Replicated };
            workload.pairs = vec![Pair { name: ours.name(), ours, other: Some(Contender::Baseline) }];
            (workload.limits, workload.rounds) = (&[], workloads::ROUNDS);
            workload.job = workload.job.at_most(2_000_000_000 / u64::from(workload.setup.nodes()), 5.0);
        }
        if options.is_smoke {
            (workload.job, workload.rounds) = (workload.job.at_most(20_000_000, 0.3), 1);
            workload.job.partitions = workload.job.partitions.min(100);
        }
    }
    workloads
}

/// Determines the number and the order of the rounds.
struct Schedule<'a> {
    options: &'a Options,
    begun: Instant,
    /// Suspended clusters, which stay warm from one workload to the next.
    kafka: BTreeMap<Setup, Brokers>,
}

/// The parts of a contender's work on one workload.
#[derive(Clone, Copy, PartialEq)]
enum Phase {
    WarmUp,
    Round,
}

impl<'a> Schedule<'a> {
    fn measure(&mut self, workload: &'a Workload) -> Vec<(Runner<'a>, Rounds)> {
        let runner = |contender| (Runner::new(contender, workload, self.options), Rounds::default());
        let mut all: Vec<_> = workload.contenders().into_iter().map(runner).collect();
        let mut turns = vec![vec![Phase::WarmUp]];
        turns.extend(vec![vec![Phase::Round]; workload.rounds]);
        if !workload.alternates() {
            turns = vec![turns.concat()];
        }
        let begun = self.begun;
        for phases in &turns {
            for (runner, rounds) in all.iter_mut().filter(|(_, rounds)| rounds.failure.is_none()) {
                rounds.failure = self.turn(runner, |runner| take_turn(begun, phases, runner, rounds)).err();
                if rounds.failure.is_some() {
                    // Its topic may be large, or its cluster may still be busy.
                    let _ = self.turn(runner, Runner::discard_topic);
                }
            }
        }
        all
    }

    /// Both durabilities of Kafka use the same cluster.
    fn turn(&mut self, runner: &mut Runner<'a>, work: impl FnOnce(&mut Runner<'a>)) -> Result<(), String> {
        if !runner.contender.is_kafka() {
            return runner.turn(work);
        }
        let setup = runner.workload.setup;
        runner.brokers = self.kafka.remove(&setup);
        let result = runner.turn(work);
        self.kafka.extend(runner.brokers.take().map(|brokers| (setup, brokers)));
        result
    }
}

fn take_turn(begun: Instant, phases: &[Phase], runner: &mut Runner, rounds: &mut Rounds) {
    let workload = runner.workload;
    for phase in phases {
        match phase {
            Phase::WarmUp => warm_up(begun, runner, rounds),
            Phase::Round => rounds.measured.push(round(begun, *phase, workload.job, runner, rounds)),
        }
    }
}

/// Runs small rounds that do not count. Quorate has no compiler to wait for, but its buffers and WAL files grow at first.
fn warm_up(begun: Instant, runner: &mut Runner, rounds: &mut Rounds) {
    let Workload { job, setup, warm_up_seconds, figures, .. } = runner.workload;
    let is_kafka = runner.contender.is_kafka();
    if is_kafka {
        rounds.earlier_load_seconds = runner.start().load_seconds.round();
    }
    // Timeouts determine a failover, not compiled code.
    if *setup == Setup::Failover
        || (job.writes_bulk() && !is_kafka)
        || matches!(job.load, Load::Share(load) if !load.needs_warm_up())
    {
        return;
    }
    let deadline = Instant::now() + Duration::from_secs_f64(*warm_up_seconds) + WARM_UP_EXTENSION;
    // The start of a JVM would take most of a shorter round.
    let small = if job.load.is_kafkas_client() {
        job.at_most(job.bytes / 2, 4.0)
    } else {
        job.at_most(job.bytes / 8, 1.0)
    };
    loop {
        rounds.warm_up.push(round(begun, Phase::WarmUp, small, runner, rounds));
        if !is_kafka
            || runner.options.is_smoke
            || Instant::now() > deadline
            || rounds.is_warm(figures[0], *warm_up_seconds)
        {
            return;
        }
    }
}

fn round(begun: Instant, phase: Phase, job: Job, runner: &mut Runner, rounds: &Rounds) -> Figures {
    let figures = runner.round(job, rounds.measured.last().or(rounds.warm_up.last()), phase);
    let names = runner.workload.figures.iter().chain(&[SECONDS, JIT]);
    let shown: Vec<_> = names.filter_map(|name| Some(format!("{name} {:.2}", figures.get(*name)?))).collect();
    println!(
        "[{:6.1}]   {:<20} {}",
        begun.elapsed().as_secs_f64(),
        runner.contender.name(),
        shown.join("  ")
    );
    figures
}

#[cfg(test)]
mod tests {
    use super::{Contender::*, *};

    fn contenders(args: &str) -> Vec<Vec<Contender>> {
        let options = Options::parse(args.split(' ').map(str::to_owned), &["produce", "gzip"]).unwrap();
        chosen(&options).iter().map(Workload::contenders).collect()
    }

    #[test]
    fn quorate_and_kafka_alternate() {
        assert_eq!(contenders("produce"), [[Synced, KafkaSynced, Replicated, Kafka, BareDirect, BareCached]]);
    }

    #[test]
    fn a_baseline_replaces_kafka_and_the_bare_loops() {
        assert_eq!(contenders("produce --baseline=/bin/sh"), [[Synced, Baseline]]);
        assert_eq!(contenders("produce --baseline=/bin/sh --unsynced"), [[Replicated, Baseline]]);
        assert_eq!(contenders("gzip --baseline=/bin/sh"), [[Replicated, Baseline]]);
    }

    /// That cluster has Kafka's default delay of deletions, so it could not clean up in time.
    #[test]
    fn kafka_is_not_kept_after_its_failover() {
        let all = workloads::all();
        let at = all.iter().position(|workload| workload.step == "leader-failover").unwrap();
        assert!(needs_kafka(&all[at..], Setup::Failover));
        assert!(!needs_kafka(&all[at + 1..], Setup::Failover));
    }

    #[test]
    fn a_former_step_selects_its_successor() {
        assert_eq!(contenders("frames"), contenders("produce"));
    }
}
