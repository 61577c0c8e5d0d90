//! Three producers with one transactional id copy records, one in each transaction.

use quorate_tests::{
    clients::{Client, kcat_produce},
    cluster::{run, wait_for},
};

use super::{Case, Process, TIMEOUT};

const TOPICS: [&str; 3] = ["original", "copy", "second-copy"];
/// The texts of the clients for a fenced producer. Old versions of EndTxn have the last one.
const FENCING_ERRORS: [&str; 4] =
    ["fenced by a newer instance", "newer producer", "ProducerFenced", "INVALID_PRODUCER_EPOCH"];

/// A driver that runs the command `transact`.
struct Copier<'a> {
    case: &'a Case<'a>,
    process: Process,
    target: &'a str,
    transactions: usize,
    /// The records in the target, including aborted ones.
    records: usize,
}

impl<'a> Copier<'a> {
    fn start(case: &'a Case, source: &str, target: &'a str, count: usize) -> Self {
        let records = values(case, target, "read_uncommitted").len();
        let process = case.start("transact", &[source, target, "copier", &count.to_string()]);
        Self { case, process, target, transactions: 0, records }
    }

    /// Waits until the next transaction has written its record.
    fn opens(&mut self, value: &str) -> &mut Self {
        let consumed =
            wait_for("a transaction", TIMEOUT, || self.process.lines().into_iter().nth(self.transactions));
        assert_eq!(consumed, value);
        self.transactions += 1;
        self.records += 1;
        let is_written =
            || (values(self.case, self.target, "read_uncommitted").len() == self.records).then_some(());
        wait_for("the record of a transaction", TIMEOUT, is_written);
        self
    }

    fn commit(&mut self) {
        self.process.write("commit\n");
    }

    fn abort(&mut self) {
        self.process.write("abort\n");
    }
}

fn values(case: &Case, topic: &str, isolation: &str) -> Vec<String> {
    let mut kcat = Client::Kcat.command();
    kcat.args(["-C", "-q", "-e", "-b", &case.cluster.bootstrap(), "-t", topic, "-X", "fetch.wait.max.ms=10"]);
    let output = run(kcat.arg(format!("-Xisolation.level={isolation}")), "", TIMEOUT);
    assert!(output.ok, "{output:?}");
    output.stdout.lines().map(str::to_owned).collect()
}

pub(super) fn commit_abort_and_fence(case: &Case) {
    for topic in TOPICS {
        case.cluster.create_topic(topic, 1, 3);
    }
    let [original, copy, second_copy] = TOPICS;
    let produce = |topic, lines| kcat_produce(&case.cluster.bootstrap(), topic, 0, &[], lines);
    let await_committed = |topic, expected: &[&str]| {
        let has_all =
            || Some(values(case, topic, "read_committed")).filter(|values| values.len() >= expected.len());
        assert_eq!(wait_for("committed records", TIMEOUT, has_all), expected);
    };
    produce(original, "a\nb\nc\n");

    let mut first = Copier::start(case, original, copy, 2);
    first.opens("a").commit();
    first.opens("b").abort();
    first.process.finish();

    // The offset of the committed transaction counts, that of the aborted one does not.
    let mut zombie = Copier::start(case, original, copy, 2);
    zombie.opens("b").commit();
    zombie.opens("c");
    produce(copy, "plain\n");
    await_committed(copy, &["a", "b"]);

    let mut successor = Copier::start(case, copy, second_copy, 3);
    successor.opens("a");
    zombie.commit();
    let error = zombie.process.failure();
    assert!(FENCING_ERRORS.iter().any(|text| error.contains(text)), "{error}");
    successor.commit();

    // The client's own consumer skips the records of the aborted and of the fenced transaction.
    successor.opens("b").commit();
    successor.opens("plain").commit();
    successor.process.finish();
    await_committed(second_copy, &["a", "b", "plain"]);
    assert_eq!(values(case, copy, "read_uncommitted"), ["a", "b", "b", "c", "plain"]);
}
