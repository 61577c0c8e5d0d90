//! Members of share groups, and the check of their history. `tests/clients/README.md` describes their modes and events.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::Command,
    time::Duration,
};

use crate::{
    clients::Client,
    cluster::{run, wait_for, wait_within},
    process::Process,
};

pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The settings of a single node of Kafka.
pub const ONE_KAFKA_NODE: &str =
    "share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Delivered,
    Renewed,
    /// The broker has confirmed an accept or a reject.
    Finished,
}

#[derive(Clone, Debug)]
pub struct Event {
    pub kind: Kind,
    /// Equal for the deliveries of one poll.
    pub microseconds: u64,
    pub partition: usize,
    pub offset: u64,
    pub delivery_count: u16,
    pub value: String,
}

impl Event {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(6, ' ');
        let kind = match words.next()? {
            "delivered" => Kind::Delivered,
            "renewed" => Kind::Renewed,
            "finished" => Kind::Finished,
            _ => return None,
        };
        Some(Self {
            kind,
            microseconds: words.next()?.parse().ok()?,
            partition: words.next()?.parse().ok()?,
            offset: words.next()?.parse().ok()?,
            delivery_count: words.next()?.parse().ok()?,
            value: words.next()?.to_owned(),
        })
    }
}

/// Parses the output of members.
#[must_use]
pub fn events(output: &str) -> Vec<Event> {
    output.lines().map(|line| Event::parse(line).expect(line)).collect()
}

/// The values of the events of one kind.
#[must_use]
pub fn values(events: &[Event], kind: Kind) -> BTreeSet<String> {
    events.iter().filter(|event| event.kind == kind).map(|event| event.value.clone()).collect()
}

/// The values that were lost, and the deliveries of finished records. `written` has the values that the group must deliver.
#[must_use]
pub fn violations(written: &BTreeSet<String>, events: &[Event]) -> Vec<String> {
    let mut found = Vec::new();
    let delivered = values(events, Kind::Delivered);
    found.extend(written.difference(&delivered).map(|value| format!("{value} was not delivered")));
    found
        .extend(delivered.difference(written).map(|value| format!("{value} was delivered, but not written")));
    let mut records: BTreeMap<_, Vec<&Event>> = BTreeMap::new();
    for event in events {
        records.entry((event.partition, event.offset)).or_default().push(event);
    }
    for events in records.values() {
        let times =
            |kind| events.iter().filter(move |event| event.kind == kind).map(|event| event.microseconds);
        if times(Kind::Finished).min().is_some_and(|finished| times(Kind::Delivered).max() > Some(finished)) {
            found.push(format!("a finished record was delivered again: {events:?}"));
        }
    }
    found
}

/// A share group that consumes one topic. A cluster of either broker serves it.
pub struct ShareGroup<'a> {
    pub bootstrap: &'a str,
    pub topic: &'a str,
    pub name: &'a str,
    /// For the output of the members.
    pub directory: &'a Path,
}

impl ShareGroup<'_> {
    /// Sets group configs. A broker has them before it learns of a topic that is created later.
    pub fn configure(&self, configs: &[(&str, &str)]) {
        for (key, value) in configs {
            let mut client = Client::Go.command();
            let output =
                run(client.args(["set-group-config", self.bootstrap, self.name, key, value]), "", TIMEOUT);
            assert!(output.ok, "{key}: {output:?}");
        }
    }

    /// Starts a driver as a member.
    #[must_use]
    pub fn join(&self, mut driver: Command, mode: &str) -> Process {
        driver.args(["share", self.bootstrap, self.topic, self.name, mode]);
        Process::start(&mut driver, tempfile::tempdir_in(self.directory).unwrap().keep())
    }

    /// The sum of the lags of all partitions, if they are known.
    #[must_use]
    pub fn lag(&self) -> Option<u64> {
        let output = run(Client::Go.command().args(["share-lag", self.bootstrap, self.name]), "", TIMEOUT);
        let is_known = output.ok && !output.stdout.is_empty();
        is_known.then(|| output.stdout.lines().map(|lag| lag.parse::<u64>().ok()).sum())?
    }

    pub fn wait_until_drained(&self) {
        let mut lag = None;
        let drained = wait_within(TIMEOUT, || {
            std::thread::sleep(Duration::from_millis(200));
            lag = self.lag();
            lag.filter(|lag| *lag == 0)
        });
        assert!(drained.is_some(), "the lag of {} stays at {lag:?}", self.name);
    }
}

/// An idempotent producer that writes a round of values at a time, to random partitions.
pub struct Feed {
    producer: Process,
    actions: &'static [&'static str],
    written: BTreeSet<String>,
}

impl Feed {
    /// A round has a value for each of `actions`.
    #[must_use]
    pub fn start(group: &ShareGroup, actions: &'static [&'static str]) -> Self {
        let mut kcat = Client::Kcat.command();
        kcat.args(["-P", "-E", "-b", group.bootstrap, "-t", group.topic, "-X", "enable.idempotence=true"]);
        kcat.args(["-X", "sticky.partitioning.linger.ms=0"]);
        let producer = Process::start(&mut kcat, group.directory.join("producer"));
        Self { producer, actions, written: BTreeSet::new() }
    }

    /// Writes rounds until the members have finished a new record in each of `partitions`.
    pub fn until_finished(&mut self, members: &mut [Process], partitions: usize) {
        let first_new = self.written.len();
        let is_new =
            |value: &str| value.rsplit('-').next().and_then(|number| number.parse().ok()) >= Some(first_new);
        let (mut read, mut served) = (vec![0; members.len()], BTreeSet::new());
        let mut polls = 0_u32;
        wait_for("a new record of each partition", TIMEOUT, || {
            polls += 1;
            // The rate drops after a burst, so that a slow member catches up with its backlog.
            let is_due = polls <= 20 || polls.is_multiple_of(10);
            for action in self.actions.iter().filter(|_| is_due) {
                let value = format!("{action}-{:08}", self.written.len());
                self.producer.write(&format!("{value}\n"));
                self.written.insert(value);
            }
            for (member, read) in members.iter_mut().zip(&mut read) {
                member.assert_running();
                let unread = member.stdout().split_off(*read);
                *read += unread.len();
                let finished = events(&unread).into_iter().filter(|event| event.kind == Kind::Finished);
                served.extend(finished.filter(|event| is_new(&event.value)).map(|event| event.partition));
            }
            (served.len() >= partitions).then_some(())
        });
    }

    /// Waits for the acknowledgements of all values, and returns them.
    #[must_use]
    pub fn finish(self) -> BTreeSet<String> {
        drop(self.producer.finish());
        self.written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_foreign_and_repeated_records_are_violations() {
        let count = |history| violations(&["a".to_owned()].into(), &events(history)).len();
        assert_eq!(count("delivered 1 0 0 1 a\ndelivered 2 0 0 2 a\nfinished 3 0 0 2 a"), 0);
        assert_eq!(count(""), 1);
        assert_eq!(count("delivered 1 0 0 1 a\ndelivered 1 0 1 1 b"), 1);
        assert_eq!(count("delivered 1 0 0 1 a\nfinished 2 0 0 1 a\ndelivered 3 0 0 1 a"), 1);
    }
}
