//! The oracle: sees every node's log, leader events and proposals, and checks the invariants.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use quorate_consensus::{Epoch, Leader, LeaderEvent, LogIndex, NodeId, ProposeError};

use super::cluster;

#[derive(Default)]
pub(super) struct Oracle {
    /// The log, as the first reader of each index has read it.
    log: BTreeMap<LogIndex, (Epoch, Bytes)>,
    leaders: BTreeMap<Epoch, (NodeId, LogIndex)>,
    results: BTreeMap<Bytes, Result<LogIndex, ProposeError>>,
    pub(super) violation: Option<String>,
    pub(super) digest: u64,
    pub(super) committed: usize,
    pub(super) unknown: usize,
    pub(super) installed: usize,
}

impl Oracle {
    fn check(&mut self, holds: bool, reason: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(reason());
        }
    }

    pub(super) fn leaderships(&self) -> usize {
        self.leaders.len()
    }

    /// Adds an event to the digest (FNV-1a), which compares two runs.
    fn trace(&mut self, what: &str) {
        let start = if self.digest == 0 { 0xcbf2_9ce4_8422_2325 } else { self.digest };
        self.digest =
            what.bytes().fold(start, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    }

    pub(super) fn announced(&mut self, node: NodeId, event: LeaderEvent) {
        self.trace(&format!("{node} {event:?}"));
        let Leader::Me { opened_at } = event.leader else { return };
        let first = *self.leaders.entry(event.epoch).or_insert((node, opened_at));
        let epoch = event.epoch;
        self.check(first == (node, opened_at), || {
            format!("epoch {epoch} has the leaders {first:?} and {:?}", (node, opened_at))
        });
    }

    /// A node has read an entry after the one at `position`.
    pub(super) fn read(&mut self, node: NodeId, position: LogIndex, index: LogIndex, entry: (Epoch, Bytes)) {
        self.trace(&format!("{node} {index}"));
        self.check(index == position.next(), || format!("node {node} reads {index} after {position}"));
        let first = self.log.entry(index).or_insert_with(|| entry.clone()).clone();
        self.check(first == entry, || format!("entry {index} is {first:?}, and {entry:?} on node {node}"));
        let before = self.log.range(..index).next_back().map(|(_, (epoch, _))| *epoch);
        self.check(before.is_none_or(|before| before <= entry.0), || {
            format!("the epoch decreases at {index}")
        });
    }

    /// A node has installed a snapshot.
    pub(super) fn installed(&mut self, node: NodeId, index: LogIndex, state: &[u8]) {
        self.trace(&format!("{node} installs {index}"));
        self.installed += 1;
        self.check(state == cluster::state(index), || {
            format!("node {node} has installed a different state for the snapshot at {index}")
        });
    }

    pub(super) fn proposed(&mut self, data: Bytes, result: Result<LogIndex, ProposeError>, took: Duration) {
        self.trace(&format!("{data:?} {result:?}"));
        self.check(took <= cluster::PROPOSE_TIMEOUT, || {
            format!("{data:?} completed with {result:?} after {took:?}")
        });
        match result {
            Ok(_) => self.committed += 1,
            Err(ProposeError::Unknown) => self.unknown += 1,
            Err(_) => {}
        }
        self.results.insert(data, result);
    }

    /// Checks the results of the proposals against the whole log.
    pub(super) fn settle(&mut self) {
        let mut places: BTreeMap<&Bytes, Vec<LogIndex>> = BTreeMap::new();
        for (index, (_, data)) in &self.log {
            places.entry(data).or_default().push(*index);
        }
        let incorrect = self.results.iter().find_map(|(data, result)| {
            let places = places.get(data).cloned().unwrap_or_default();
            let is_correct = match result {
                Ok(index) => places == [*index],
                Err(ProposeError::Unknown) => places.len() <= 1,
                Err(_) => places.is_empty(),
            };
            (!is_correct).then(|| format!("{data:?} completed with {result:?} and is at {places:?}"))
        });
        let openings = self.leaders.iter().find_map(|(epoch, (node, opened_at))| {
            let (found, data) = self.log.get(opened_at)?;
            (found != epoch || !data.is_empty())
                .then(|| format!("epoch {epoch} of {node} opens at {opened_at}"))
        });
        if let Some(reason) = incorrect.or(openings) {
            self.check(false, || reason);
        }
    }
}
