//! Feeds an application, injects faults, and checks the topic `output`.
//!
//! Round N of the input has one record for each key, with the value N. So a copy and a count by key have the same output:
//! 1, 2, 3 and so on for each key. A `read_committed` consumer runs throughout, and must receive exactly that.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use quorate_tests::{
    clients::{Client, kcat_produce},
    cluster::{quorate, run, wait_for},
    process::Process,
};

use super::postgres::Postgres;
use crate::brokers::Brokers;

pub(super) const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) const KEYS: usize = 12;
const PARTITIONS: usize = 3;
const FEED_INTERVAL: Duration = Duration::from_millis(100);
const ROUNDS_PER_FEED: usize = 5;
/// The input pauses while the output is this many rounds behind.
const LAG_MAX: usize = 300;
/// The number of rounds that must pass through the application after each fault.
const PROGRESS_ROUNDS: usize = 100;
/// The key of the last record in each partition of the output.
const END: &str = "end";

/// The input of an application: the topic or the table `input`.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Topic,
    Table(&'a Postgres),
}

pub(crate) struct Pipeline<'a> {
    instances: BTreeMap<&'static str, Process>,
    source: Source<'a>,
    writer: Process,
    rounds_written: usize,
    reader: Process,
    /// The length of the reader's output that has been checked.
    checked_bytes: usize,
    /// The last value of each key.
    values: [usize; KEYS],
    /// The offsets of the records with the key [`END`].
    end_offsets: Vec<usize>,
    brokers: Brokers,
    directory: PathBuf,
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(application: &str, source: Source<'a>) -> Self {
        Self::on(Brokers::start(""), application, source)
    }

    pub(crate) fn on(brokers: Brokers, application: &str, source: Source<'a>) -> Self {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("applications").join(application);
        let _ = fs::remove_dir_all(&directory);
        println!("logs in {}", directory.display());
        create_topic(&brokers, "input");
        create_topic(&brokers, "output");
        let (writer, reader) = start_clients(&brokers, source, &directory);
        Self {
            instances: BTreeMap::new(),
            source,
            writer,
            rounds_written: 0,
            reader,
            checked_bytes: 0,
            values: [0; KEYS],
            end_offsets: Vec::new(),
            brokers,
            directory,
        }
    }

    /// Starts an instance of the application. It keeps its working directory across restarts.
    pub(crate) fn start(&mut self, instance: &'static str, program: &mut Command) {
        program.env("BROKERS", self.brokers.bootstrap());
        self.instances.insert(instance, Process::start(program, self.directory.join(instance)));
    }

    pub(crate) fn kill(&mut self, instance: &str) {
        self.instances.remove(instance).unwrap();
    }

    /// Stops an instance that ends with its standard input.
    pub(super) fn stop(&mut self, instance: &str) {
        drop(self.instances.remove(instance).unwrap().finish());
    }

    pub(super) fn bootstrap(&self) -> String {
        self.brokers.bootstrap()
    }

    pub(super) fn stdout(&self, instance: &str) -> String {
        self.instances.get(instance).unwrap().stdout()
    }

    /// Kills and restarts the brokers in turn, so that every leader and every coordinator fails at least once.
    pub(super) fn kill_each_broker(&mut self) {
        self.await_progress("after the start");
        for id in 1..=3 {
            self.brokers.kill(id);
            self.await_progress(&format!("without broker {id}"));
            self.brokers.restart(id);
            self.feed_until("complete ISRs", Self::is_fully_replicated);
            self.await_progress("with all brokers");
        }
    }

    /// Ends the input, and waits until it is written.
    pub(crate) fn close_input(&mut self) {
        self.writer.close_stdin();
        assert!(wait_for("the end of the input", TIMEOUT, || self.writer.has_succeeded()));
    }

    pub(crate) fn await_last_round(&mut self) {
        self.read_until("the last round", |pipeline| pipeline.rounds_read() == pipeline.rounds_written);
    }

    /// Continues a closed input on other brokers, and checks their output from its start. Returns the previous brokers.
    pub(crate) fn move_to(&mut self, brokers: Brokers) -> Brokers {
        fs::remove_dir_all(self.directory.join("reader")).unwrap();
        (self.writer, self.reader) = start_clients(&brokers, self.source, &self.directory);
        (self.checked_bytes, self.values) = (0, [0; KEYS]);
        std::mem::replace(&mut self.brokers, brokers)
    }

    pub(crate) fn finish(mut self) {
        self.check_end();
    }

    /// Ends the input, and checks that the output is complete and has no open transaction.
    pub(super) fn check_end(&mut self) {
        self.await_progress("after the kill of the application");
        self.writer.close_stdin();
        self.await_last_round();
        for partition in 0..PARTITIONS {
            kcat_produce(&self.brokers.bootstrap(), "output", partition, &[], &format!("{END}:0\n"));
        }
        self.read_until("the end of all transactions", |pipeline| pipeline.end_offsets.len() == PARTITIONS);
        assert_eq!(self.values, [self.rounds_written; KEYS]);

        let committed = self.rounds_written * KEYS;
        let mut all =
            kcat(&self.brokers.bootstrap(), "-C -t output -q -e -X isolation.level=read_uncommitted");
        let records = run(&mut all, "", TIMEOUT).stdout.lines().count() - PARTITIONS;
        let markers = self.end_offsets.iter().sum::<usize>() - records;
        assert!(markers > 0, "the application has not used transactions");
        println!(
            "  {committed} records once and in order, {} aborted, {markers} markers",
            records - committed
        );
    }

    pub(super) fn feed_until(&mut self, event: &str, has_happened: impl Fn(&Self) -> bool) {
        self.read_until(event, |pipeline| {
            if pipeline.rounds_written < pipeline.rounds_read() + LAG_MAX {
                (0..ROUNDS_PER_FEED).for_each(|_| pipeline.write_round());
            }
            thread::sleep(FEED_INTERVAL);
            has_happened(pipeline)
        });
    }

    pub(crate) fn await_progress(&mut self, phase: &str) {
        let round = self.rounds_written + PROGRESS_ROUNDS;
        self.feed_until(&format!("output {phase}"), |pipeline| pipeline.rounds_read() >= round);
    }

    fn read_until(&mut self, event: &str, mut has_happened: impl FnMut(&mut Self) -> bool) {
        let start = Instant::now();
        wait_for(event, TIMEOUT, || {
            self.instances.values_mut().chain([&mut self.reader]).for_each(Process::assert_running);
            self.check_output();
            has_happened(self).then_some(())
        });
        println!("  {event}: {:.1} s", start.elapsed().as_secs_f64());
    }

    fn write_round(&mut self) {
        self.rounds_written += 1;
        let rows: Vec<_> = (0..KEYS).map(|key| format!("{key},{}", self.rounds_written)).collect();
        self.writer.write(&match self.source {
            Source::Topic => rows.join("\n") + "\n",
            Source::Table(_) => format!("INSERT INTO input VALUES ({});\n", rows.join("), (")),
        });
    }

    fn check_output(&mut self) {
        let lines = self.reader.stdout().split_off(self.checked_bytes);
        self.checked_bytes += lines.len();
        for line in lines.lines() {
            let [key, value, offset] = line.split(',').collect::<Vec<_>>().try_into().expect(line);
            let number = |field: &str| field.parse::<usize>().expect(line);
            if key == END {
                self.end_offsets.push(number(offset));
            } else {
                let expected = self.values.get_mut(number(key)).expect(line);
                *expected += 1;
                assert_eq!(number(value), *expected, "the value of key {key} at offset {offset}");
            }
        }
    }

    pub(super) fn rounds_read(&self) -> usize {
        self.values.into_iter().min().unwrap()
    }

    fn is_fully_replicated(&self) -> bool {
        let metadata = run(&mut kcat(&self.brokers.bootstrap(), "-L"), "", TIMEOUT);
        let mut isrs = metadata.stdout.lines().filter_map(|line| Some(line.split_once("isrs: ")?.1));
        metadata.ok && isrs.all(|isr| isr.len() == "1,2,3".len())
    }
}

/// Starts the writer of the input and the reader of the output.
fn start_clients(brokers: &Brokers, source: Source<'_>, directory: &Path) -> (Process, Process) {
    let mut writer = match source {
        Source::Topic => kcat(&brokers.bootstrap(), "-P -E -t input -K , -X enable.idempotence=true"),
        Source::Table(postgres) => postgres.program("psql"),
    };
    let mut reader =
        kcat(&brokers.bootstrap(), r"-C -E -t output -q -u -f %k,%s,%o\n -X isolation.level=read_committed");
    (
        Process::start(&mut writer, directory.join("writer")),
        Process::start(&mut reader, directory.join("reader")),
    )
}

/// Returns when every broker has the topic, because kcat exits on an unknown one.
fn create_topic(brokers: &Brokers, topic: &str) {
    let (bootstrap, partitions) = (brokers.bootstrap(), PARTITIONS.to_string());
    let created = quorate(&["topic", "create", topic, "--partitions", &partitions, "-b", &bootstrap], "");
    assert!(created.ok, "{created:?}");
    for broker in bootstrap.split(',') {
        wait_for(topic, TIMEOUT, || run(&mut kcat(broker, "-L"), "", TIMEOUT).stdout.find(topic));
    }
}

fn kcat(bootstrap: &str, arguments: &str) -> Command {
    let mut kcat = Client::Kcat.command();
    kcat.args(["-b", bootstrap]).args(arguments.split(' '));
    kcat
}
