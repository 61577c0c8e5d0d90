//! The result of a run.

use std::{collections::BTreeSet, fmt};

use crate::{Aim, Choice, Options, Violation};

/// Result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub options: Options,
    /// The numbers of the events that have occurred.
    pub events: Vec<u64>,
    /// The choices of the world, without the faults and commands that have had no effect.
    pub met: BTreeSet<Choice>,
    /// Digest of all disk writes, network packets and changes of the bucket with their times.
    pub trace: u64,
    /// The first violation.
    pub violation: Option<Violation>,
    pub counts: Counts,
    /// Injected faults with their simulated time in milliseconds.
    pub faults: Vec<(u64, String)>,
    /// The faults that have occurred at their steps of a switch.
    pub hits: Vec<Aim>,
    /// The recovery paths that the run has reached, and the states and halts of its mirror.
    pub paths: BTreeSet<String>,
}

/// Number of events in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub faults: u64,
    pub crashes: u64,
    pub controllers: u64,
    /// Entries of the metadata log.
    pub entries: u64,
    /// Acknowledged records.
    pub acked: u64,
    /// Records whose outcome the producer does not know.
    pub unknown: u64,
    /// Acknowledged commits of the consumer group.
    pub commits: u64,
    /// Transactions whose commit was acknowledged.
    pub transactions: u64,
    /// Replicas that reassignments have removed.
    pub removed_replicas: u64,
    /// Metadata logs that have adopted an image.
    pub generations: u64,
    /// Acknowledged changes of configs in a run with switches.
    pub changes: u64,
    /// Commands that were committed after a barrier.
    pub late_commands: u64,
    /// Recoveries from a loss of the metadata log.
    pub recoveries: u64,
    /// Nodes that have rejoined after one.
    pub rejoins: u64,
    /// Generations that have served with the image of a backup.
    pub restores: u64,
    /// Runs of `accept-restore` that have prepared a generation.
    pub acceptances: u64,
    /// Commands that have failed, or were interrupted.
    pub failed_commands: u64,
    /// Nodes that a later generation has rejected.
    pub rejections: u64,
    /// Confirmed ACCEPTs of share groups.
    pub accepted: u64,
    /// Records in the dead-letter topic, without duplicates.
    pub dead_letters: u64,
    /// Start offsets of share groups that the operator has altered.
    pub share_resets: u64,
    /// Deletions of a share group, or of its offsets in a topic.
    pub share_deletions: u64,
    /// The highest log start offset of a share coordinator.
    pub pruned_states: u64,
    /// Active tasks that members of the streams group have got.
    pub assigned_tasks: u64,
    /// Segments that manifests have committed.
    pub segments: u64,
    /// Objects that leaders have deleted.
    pub deleted_objects: u64,
    /// Objects that controllers have deleted with their prefix.
    pub removed_objects: u64,
    /// Checked responses with batches that are only in the bucket.
    pub remote_reads: u64,
    /// Checked searches by time that have found such a batch.
    pub remote_searches: u64,
    /// Checks of a replica that has copied only the end of its log.
    pub copied_tails: u64,
    /// Partitions that have returned from the bucket after the deletion of their topic.
    pub restored_partitions: u64,
}

impl Counts {
    /// The rare ones, which count as paths.
    pub(crate) fn named(&self) -> [(&'static str, u64); 16] {
        [
            ("accepted", self.accepted),
            ("dead letters", self.dead_letters),
            ("share resets", self.share_resets),
            ("share deletions", self.share_deletions),
            ("pruned states", self.pruned_states),
            ("assigned tasks", self.assigned_tasks),
            ("segments", self.segments),
            ("deleted objects", self.deleted_objects),
            ("removed objects", self.removed_objects),
            ("remote reads", self.remote_reads),
            ("remote searches", self.remote_searches),
            ("copied tails", self.copied_tails),
            ("restored partitions", self.restored_partitions),
            ("restores", self.restores),
            ("recoveries", self.recoveries),
            ("rejoins", self.rejoins),
        ]
    }
}

impl Report {
    /// Reads the options and the coverage of the runs without a violation from their printed reports.
    #[must_use]
    pub fn read_passed(printed: &str) -> Vec<Self> {
        let lines = Vec::from_iter(printed.lines().chain([""]));
        let read = |lines: &[&str]| {
            let [first, coverage, next] = lines else { return None };
            let (idle, paths) = coverage.strip_prefix("  without effect: [")?.split_once("]; paths: ")?;
            let options: Options = first.rsplit("... ").next()?.split_once(':')?.0.parse().ok()?;
            let has_effect = |choice: &Choice| !idle.split(", ").any(|name| name == format!("{choice:?}"));
            let has_passed =
                paths.ends_with('}') && !next.starts_with("  ") && !next.starts_with("invariant");
            has_passed.then(|| Self {
                met: options.world.choices().filter(has_effect).collect(),
                paths: paths.split('"').skip(1).step_by(2).map(str::to_owned).collect(),
                options,
                events: Vec::new(),
                trace: 0,
                violation: None,
                counts: Counts::default(),
                faults: Vec::new(),
                hits: Vec::new(),
            })
        };
        lines.windows(3).filter_map(read).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts {
            crashes,
            controllers,
            entries,
            acked,
            unknown,
            commits,
            transactions,
            removed_replicas,
            generations,
            ..
        } = self.counts;
        write!(
            f,
            "{}: {} events, {crashes} crashes, {controllers} controllers, ",
            self.options,
            self.events.len()
        )?;
        write!(
            f,
            "{entries} entries, {acked} acked, {unknown} unknown, {commits} commits, {transactions} transactions, \
             {removed_replicas} replicas removed, {generations} new generations, trace {:016x}",
            self.trace
        )?;
        let idle = Vec::from_iter(self.options.world.choices().filter(|choice| !self.met.contains(choice)));
        write!(f, "\n  without effect: {idle:?}; paths: {:?}", self.paths)?;
        if let Some(violation) = &self.violation {
            for (at_ms, fault) in &self.faults {
                write!(f, "\n  {at_ms} ms: {fault}")?;
            }
            write!(f, "\n{violation}\nREPRODUCE: SIMULATION='{}'", self.options)?;
        }
        Ok(())
    }
}
