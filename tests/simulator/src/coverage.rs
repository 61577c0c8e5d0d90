//! The pairs of choices that have met in runs, and the recovery paths that those have reached.

use std::{collections::BTreeSet, fmt, fmt::Write as _, sync::Arc};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Moment};
use tracing::{Event, Level, Metadata, Subscriber, field::Field};
use tracing_subscriber::{Layer, layer::Context};

use crate::{Choice, Counts, Report};

/// The recovery paths of a node, each by a part of its log line.
const PATHS: [&str; 28] = [
    "unsynced bytes at position",
    "the write-ahead log is damaged",
    "the log is damaged, and this replica is out of service",
    "truncated the damaged log to offset",
    "this damaged replica has left",
    "from a kept segment",
    "may lack acknowledged records and has left ISR",
    "where the log diverges",
    "truncated fully",
    "truncated visible records",
    "elected after the loss of metadata lacks",
    "unclean elections:",
    "Its partitions move to their other",
    "the restart has cancelled the move",
    ": moved to ",
    "free space is above",
    "following a prepared generation",
    "the target of the switch has failed",
    "the local log starts at offset",
    "continues at the tiered end offset",
    "this cluster has taken over",
    "a resync has truncated",
    "transactions that were open in the copy",
    "the balancer demotes",
    "the balancer ends the demotion",
    ": lost-broker, ",
    ": disk-space, ",
    ": counts, ",
];

/// A command counts once a node has logged its effect.
pub(crate) const EFFECTS: [(Choice, &str); 5] = [
    (Choice::Reassignments, "reassignment to the brokers"),
    // Other clients delete topics with other names.
    (Choice::TopicChurn, "deleted topic created-"),
    (Choice::Switches, "a switch to generation"),
    (Choice::Cordons, "set cordoned.log.dirs"),
    (Choice::DirectoryMoves, ": moved to "),
];

/// The states, halts and other events of mirrors.
const MIRROR_EVENTS: [&str; 18] = [
    "mirroring",
    "stopped",
    "failing over",
    "promoted",
    "returning",
    "returned",
    "Diverged",
    "OtherCluster",
    "TopicRecreated",
    "TopicDeleted",
    "OldFormat",
    "Damaged",
    "MissedTombstones",
    "skipped",
    "raised epoch",
    "reused producer id",
    "copied ACLs",
    "killed operator",
];

/// Receives the log lines of all nodes of a run.
pub(crate) struct LogReader {
    pub(crate) paths: Arc<Mutex<BTreeSet<String>>>,
    /// Set if the lines are printed.
    pub(crate) clock: Option<Clock>,
}

impl<S: Subscriber> Layer<S> for LogReader {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        *metadata.level() <= if self.clock.is_some() { Level::DEBUG } else { Level::INFO }
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        let known = PATHS.into_iter().chain(EFFECTS.map(|(_, effect)| effect));
        self.paths.lock().extend(known.filter(|path| line.contains(path)).map(str::to_owned));
        if let Some(clock) = &self.clock {
            println!(
                "{} ms {}{line}",
                clock.now().since(Moment::default()).as_millis(),
                event.metadata().level()
            );
        }
    }
}

/// The choices, pairs and paths that none of some runs has had.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    pub choices: Vec<Choice>,
    pub pairs: Vec<(Choice, Choice)>,
    pub paths: Vec<&'static str>,
}

impl Gaps {
    #[must_use]
    pub fn of(reports: &[Report]) -> Self {
        let has_met = |one, other| {
            reports.iter().any(|report| report.met.contains(&one) && report.met.contains(&other))
        };
        let pairs = Choice::all().flat_map(|one| Choice::all().map(move |other| (one, other)));
        let paths =
            PATHS.into_iter().chain(MIRROR_EVENTS).chain(Counts::default().named().map(|(name, _)| name));
        Self {
            choices: Choice::all().filter(|choice| !has_met(*choice, *choice)).collect(),
            pairs: pairs
                .filter(|&(one, other)| one < other && one.fits(other) && !has_met(one, other))
                .collect(),
            paths: paths.filter(|path| !reports.iter().any(|report| report.paths.contains(*path))).collect(),
        }
    }

    /// Selects seeds one by one, each of which closes the most gaps. A choice or a path counts as much as all its pairs.
    #[must_use]
    pub fn cover(reports: &[Report], count: usize) -> BTreeSet<u64> {
        let (mut selected, mut rest) = (Vec::new(), reports.to_vec());
        for _ in 0..count {
            let Self { choices, pairs, paths } = Self::of(&selected);
            rest.sort_by_cached_key(|Report { met, paths: reached, options, .. }| {
                let singles = choices.iter().filter(|one| met.contains(one)).count()
                    + paths.iter().filter(|one| reached.contains(**one)).count();
                let gain = singles * met.len()
                    + pairs.iter().filter(|(one, other)| met.contains(one) && met.contains(other)).count();
                // A run with a mirror takes several times as long.
                (gain * if options.world.migration().is_some() { 1 } else { 5 }, options.seed)
            });
            selected.extend(rest.pop());
        }
        selected.iter().map(|report| report.options.seed).collect()
    }
}

impl fmt::Display for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pairs, paths, .. } = Self::of(&[]);
        writeln!(
            f,
            "{} of {} pairs have met; not {:?}",
            pairs.len() - self.pairs.len(),
            pairs.len(),
            self.pairs
        )?;
        write!(
            f,
            "{} of {} paths were reached; not {:?}",
            paths.len() - self.paths.len(),
            paths.len(),
            self.paths
        )
    }
}
