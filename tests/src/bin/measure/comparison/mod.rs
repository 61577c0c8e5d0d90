//! Compares Quorate with a warmed-up Kafka. `docs/performance.md` describes the method.

mod brokers;
pub(crate) mod contender;
pub(crate) mod loads;
pub(crate) mod rounds;
mod runner;
pub(crate) mod workloads;

use std::time::{Duration, Instant};

use self::{
    contender::Contender,
    loads::{JIT, Job, SECONDS},
    rounds::{Measurement, Rounds},
    runner::Runner,
    workloads::{HEADLINE_STEPS, Setup, Workload},
};
use crate::{generator::Figures, machine, options::Options};

/// The measured rounds of each contender.
const PAIRS: usize = 3;
/// Kafka's further rounds while it improves.
const EXTRA_ROUNDS_MAX: usize = 2;
/// The time in a turn after which Kafka starts no optional round.
const TURN_TIME_MAX: Duration = Duration::from_secs(30);
/// Quorate has no compiler to wait for, but its buffers and WAL files grow at first.
const QUORATE_WARM_UP_SHARE: f64 = 0.05;

/// Runs the chosen workloads, and passes each result to `save`. Returns an error at the end if one is incomplete.
pub(crate) fn run(options: &Options, mut save: impl FnMut(&Workload, Measurement)) -> Result<(), String> {
    let mut workloads = workloads::all();
    workloads.retain(|Workload { step, .. }| {
        options.steps.is_empty()
            || options.has(step)
            || (options.has("quick") && HEADLINE_STEPS.contains(step))
    });
    let schedule = Schedule { options, begun: Instant::now() };
    let (machine, mut incomplete, mut finished) = (machine::describe(), Vec::new(), Vec::new());
    for shared in workloads.chunk_by(|one, next| one.setup == next.setup) {
        let order =
            [Contender::Synced, Contender::KafkaDefault, Contender::Replicated, Contender::KafkaTuned];
        let mut runners = Vec::from(order.map(|contender| Runner::new(contender, shared[0].setup)));
        // One warm Kafka is a harder contender than two that share the time for a warm-up.
        runners.retain(|runner| !options.has("quick") || runner.contender != Contender::KafkaDefault);
        for (at, workload) in shared.iter().enumerate() {
            if schedule.is_over() {
                incomplete.push(format!("{} (STEPS={}): no time left", workload.title, workload.step));
                continue;
            }
            println!("[{:4} s] {}", schedule.begun.elapsed().as_secs(), workload.title);
            let contenders = schedule.measure(workload, &mut runners, at + 1 == shared.len());
            for (contender, _) in contenders.iter().filter(|(_, rounds)| rounds.failure.is_some()) {
                incomplete.push(format!(
                    "{} (STEPS={}): {} failed",
                    workload.title,
                    workload.step,
                    contender.name()
                ));
            }
            let command = schedule.job(workload).command();
            save(
                workload,
                Measurement {
                    machine: machine.clone(),
                    command,
                    contenders: contenders.into_iter().collect(),
                },
            );
        }
        runners.iter_mut().for_each(Runner::kill);
        finished.extend(runners);
        machine::drain_disks();
    }
    if !finished.is_empty() {
        println!("[{:4} s] the results are saved; deleting the logs", schedule.begun.elapsed().as_secs());
    }
    if incomplete.is_empty() { Ok(()) } else { Err(format!("incomplete rows:\n{}", incomplete.join("\n"))) }
}

/// Determines the number and the order of the rounds.
struct Schedule<'a> {
    options: &'a Options,
    begun: Instant,
}

/// The parts of a contender's work on one workload.
#[derive(Clone, Copy)]
enum Phase {
    WarmUp,
    Round,
    /// Kafka's further rounds.
    Extension,
}

impl Schedule<'_> {
    fn measure(
        &self,
        workload: &Workload,
        brokers: &mut [Runner],
        is_last: bool,
    ) -> Vec<(Contender, Rounds)> {
        let mut limits: Vec<_> =
            workload.limits.iter().map(|limit| Runner::new(*limit, workload.setup)).collect();
        let mut all: Vec<_> =
            limits.iter_mut().chain(brokers).map(|runner| (runner, Rounds::default())).collect();
        let mut turns = vec![vec![Phase::WarmUp]];
        turns.extend(vec![vec![Phase::Round]; if self.options.is_smoke { 0 } else { PAIRS - 1 }]);
        turns.push(vec![Phase::Round, Phase::Extension]);
        if !workload.alternates() {
            turns = vec![turns.concat()];
        }
        for (at, phases) in turns.iter().enumerate() {
            for (runner, rounds) in all.iter_mut().filter(|(_, rounds)| rounds.failure.is_none()) {
                // Deleting thousands of partitions can take minutes, so their files remain until the results are saved.
                let keeps_files = is_last || workload.has_many_partitions();
                let clean_up = if keeps_files { Runner::abandon_topic } else { Runner::delete_topic };
                let turn = runner.turn(|runner| {
                    self.take_turn(workload, phases, runner, rounds);
                    if at + 1 == turns.len() {
                        clean_up(runner);
                    }
                });
                if let Err(failure) = turn {
                    rounds.failure = Some(failure + &runner.turn(clean_up).err().unwrap_or_default());
                }
            }
        }
        all.into_iter().map(|(runner, rounds)| (runner.contender, rounds)).collect()
    }

    fn take_turn(&self, workload: &Workload, phases: &[Phase], runner: &mut Runner, rounds: &mut Rounds) {
        let is_kafka = runner.contender.is_kafka();
        let seconds = workload.setup.warm_up_seconds()
            * f64::from(self.options.warm_up_factor.unwrap_or(1))
            * if is_kafka { 1.0 } else { QUORATE_WARM_UP_SHARE };
        runner.start(if self.options.is_smoke { seconds.min(0.1) } else { seconds });
        // Timeouts determine a failover, not compiled code.
        let warms_up = is_kafka && workload.setup != Setup::Failover && !self.options.is_smoke;
        let begun = Instant::now();
        let may_continue = || warms_up && begun.elapsed() < TURN_TIME_MAX;
        for phase in phases {
            match phase {
                Phase::WarmUp => {
                    rounds.earlier_load_seconds = runner.load_seconds.round();
                    while may_continue() && !rounds.is_warm(workload.rows[0].figure, workload.warm_up_seconds)
                    {
                        rounds.warm_up.push(self.round(workload, runner, rounds));
                    }
                }
                Phase::Round => rounds.measured.push(self.round(workload, runner, rounds)),
                Phase::Extension => {
                    while may_continue()
                        && rounds.measured.len() < PAIRS + EXTRA_ROUNDS_MAX
                        && workload.rows.iter().any(|row| rounds.is_improving(row.figure))
                    {
                        rounds.measured.push(self.round(workload, runner, rounds));
                    }
                }
            }
        }
    }

    fn round(&self, workload: &Workload, runner: &mut Runner, rounds: &Rounds) -> Figures {
        let figures = runner.round(self.job(workload), rounds.measured.last().or(rounds.warm_up.last()));
        let names = workload.rows.iter().map(|row| row.figure).chain([SECONDS, JIT]);
        let shown: Vec<_> =
            names.filter_map(|name| Some(format!("{name} {:.2}", figures.get(name)?))).collect();
        println!(
            "[{:6.1}]   {:<20} {}",
            self.begun.elapsed().as_secs_f64(),
            runner.contender.name(),
            shown.join("  ")
        );
        figures
    }

    fn job(&self, workload: &Workload) -> Job {
        let job = workload.job;
        if !self.options.is_smoke {
            return job;
        }
        Job { bytes: job.bytes / 20, seconds: job.seconds / 5.0, partitions: job.partitions.min(100), ..job }
    }

    fn is_over(&self) -> bool {
        self.options.time.is_some_and(|time| self.begun.elapsed() > time)
    }
}
