//! Runs `clients/python/migration.py` on one cluster after the other, and checks that no record is lost, repeated or moved.

use std::{collections::BTreeSet, path::Path, process::Command};

use tempfile::TempDir;

use super::{Side, TIMEOUT};
use crate::{
    clients::python,
    cluster::{run, wait_for},
    process::Process,
};

/// With every codec, with transactions, compacted, without records above offset 0, and with batches of 5 MB.
pub const TOPICS: [&str; 5] = ["orders", "payments", "profiles", "emptied", "large"];

/// Producers and a group. A record is its topic, partition, offset and value.
pub struct Applications {
    directory: TempDir,
    running: Option<Process>,
    phases: usize,
    acknowledged: BTreeSet<String>,
    consumed: BTreeSet<String>,
}

impl Applications {
    /// Creates the [`TOPICS`].
    #[must_use]
    pub fn prepare(side: &Side) -> Self {
        let out = run(&mut program("prepare", side), "", TIMEOUT);
        assert!(out.ok, "{}", out.stderr);
        let (acknowledged, consumed) = Default::default();
        Self { directory: tempfile::tempdir().unwrap(), running: None, phases: 0, acknowledged, consumed }
    }

    pub fn start(&mut self, side: &Side) {
        self.phases += 1;
        let phase = self.phases.to_string();
        self.running =
            Some(Process::start(program("run", side).arg(&phase), self.directory.path().join(phase)));
        self.await_progress();
    }

    /// Waits until further records are produced and consumed.
    pub fn await_progress(&mut self) {
        let running = self.running.as_mut().unwrap();
        let counts =
            |output: String| ["acknowledged payments", "consumed"].map(|event| output.matches(event).count());
        let [acknowledged, consumed] = counts(running.stdout());
        wait_for("the progress of the applications", TIMEOUT, || {
            assert!(running.has_succeeded().is_none(), "{}", running.stderr());
            let now = counts(running.stdout());
            (now[0] >= acknowledged + 20 && now[1] >= consumed + 100).then_some(())
        });
    }

    /// Closes the clients cleanly.
    pub fn stop(&mut self) {
        let output = self.running.take().unwrap().finish();
        self.record(&output);
    }

    /// Consumes the rest, and compares the consumed records with the acknowledged ones.
    pub fn finish(mut self, side: &Side) {
        let out = run(&mut program("drain", side), "", TIMEOUT);
        assert!(out.ok && !out.stdout.is_empty(), "the group has read no rest: {}", out.stderr);
        self.record(&out.stdout);
        assert_eq!(self.acknowledged.symmetric_difference(&self.consumed).next(), None);
    }

    /// A consumer repeats records when its coordinator fails, but no later one does.
    fn record(&mut self, output: &str) {
        let events =
            |event| output.lines().filter_map(move |line| line.strip_prefix(event)).map(str::to_owned);
        self.acknowledged.extend(events("acknowledged "));
        let consumed: BTreeSet<String> = events("consumed ").collect();
        assert_eq!(consumed.intersection(&self.consumed).next(), None, "a record is consumed again");
        self.consumed.extend(consumed);
    }
}

fn program(command: &str, side: &Side) -> Command {
    let mut program = python("migration.py");
    program.args([command, &side.bootstrap]);
    program.arg(side.files.as_ref().map_or(Path::new("/dev/null"), |files| &files.librdkafka));
    program
}
