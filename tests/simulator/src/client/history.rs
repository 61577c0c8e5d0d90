//! History of all clients. It must be consistent, whichever broker served a request.

use std::collections::{BTreeMap, BTreeSet};

use quorate_checker::{Outcome, ProduceResult, Transaction};
use quorate_consensus::{
    ids::{LeaderEpoch, NodeId, Offset, PartitionId, ProducerId, TopicId},
    runtime::Moment,
};

use super::{Identity, share::ShareHistory, streams::Holding, tiering::TieringHistory};
use crate::{
    Violation,
    invariants::asserts,
    topics::{self, Topic},
};

/// For a violation that counts whichever leader has served the request.
pub(super) const LATEST: LeaderEpoch = LeaderEpoch(i32::MAX);

#[derive(Default)]
pub(crate) struct History {
    /// Outcome of each produced value, by topic.
    pub(crate) outcomes: BTreeMap<TopicId, Vec<ProduceResult>>,
    pub(crate) reads: BTreeMap<(PartitionId, i64), String>,
    /// Offset below which all records were acknowledged with acks=all, or read by a consumer: a lower bound of the high
    /// watermark.
    pub(crate) visible: BTreeMap<PartitionId, i64>,
    /// Offset below which a leader has deleted the records.
    pub(crate) deleted: BTreeMap<PartitionId, i64>,
    pub(crate) violation: Option<Violation>,
    /// Violations that are real only if the broker was the current leader, and no permitted loss explains them.
    pub(crate) suspected: Vec<SuspectedViolation>,
    /// The time before which nothing was written for a producer id and epoch.
    pub(super) producers: BTreeMap<Identity, Moment>,
    /// Clients send no more records.
    pub(crate) finishing: bool,
    /// A run with a mirror has no faults for now.
    pub(crate) is_between_faults: bool,
    /// Topics with a partition that no complete replica can lead, and for which the admin client enables unclean
    /// elections.
    pub(crate) unclean_topics: Vec<String>,
    /// Topic and index of the partitions whose reassignment the admin client cancels, because it blocks that election.
    pub(crate) blocking_reassignments: Vec<(String, i32)>,
    /// The topic to which the idempotent producers send all new batches.
    pub(crate) hot_topic: Option<Topic>,
    /// Batches without an outcome.
    pub(crate) in_flight: u64,
    pub(crate) creating: bool,
    /// Owner of each partition of the group, by generation, and the time of its request.
    pub(crate) owners: BTreeMap<(i32, i32), (String, Moment)>,
    /// Highest acknowledged commit of each partition of the group, and the time of its request.
    pub(crate) committed: BTreeMap<i32, (i64, Moment)>,
    /// Number of acknowledged commits.
    pub(crate) commits: u64,
    /// Position of each consumer.
    pub(crate) consumed: BTreeMap<PartitionId, i64>,
    pub(crate) transactions: TransactionHistory,
    /// Groups whose configs were acknowledged since the last check.
    pub(crate) configured_groups: Vec<String>,
    pub(crate) switches: SwitchHistory,
    pub(crate) shares: ShareHistory,
    pub(crate) tiering: TieringHistory,
    /// Changes of the members of the streams group since the last check.
    pub(crate) holdings: Vec<Holding>,
}

/// History of the operator who switches the consensus backend.
#[derive(Default)]
pub(crate) struct SwitchHistory {
    /// The last switch is not finalized yet.
    pub(crate) is_running: bool,
    /// A node for which the operator does not wait.
    pub(crate) absent: Option<NodeId>,
    /// The nodes that a switch was asked to leave out.
    pub(crate) left_out: BTreeSet<NodeId>,
    /// Generations whose cancellation was acknowledged.
    pub(crate) cancelled: BTreeSet<u64>,
}

/// History of the transactional producers, and of the consumers with `read_committed`.
#[derive(Default)]
pub(crate) struct TransactionHistory {
    /// Producers that have not committed their last transaction.
    pub(crate) running: BTreeSet<String>,
    /// Transactions for which their producers send no more requests.
    pub(crate) ended: Vec<Transaction>,
    /// The beginning of each transaction, by its name.
    pub(crate) began: BTreeMap<String, Moment>,
    /// The partition of each value.
    pub(crate) sent: BTreeMap<String, (Topic, PartitionId)>,
    /// The epoch in the last successful response to each producer.
    pub(crate) epochs: BTreeMap<ProducerId, i16>,
    /// The transactional id of each of these producers.
    pub(crate) owners: BTreeMap<ProducerId, String>,
    /// Transactions whose commit was acknowledged after their producer was fenced.
    pub(crate) zombie_commits: Vec<String>,
    /// Transactions whose offsets OffsetFetch has returned.
    pub(crate) published: BTreeSet<String>,
    /// Transactions whose group had a stable position between their TxnOffsetCommit and their EndTxn.
    pub(crate) not_pending: BTreeSet<String>,
    /// The values that consumers have read, with their offsets.
    pub(crate) observed: BTreeSet<(PartitionId, i64, String)>,
    /// The highest position of each consumer.
    pub(crate) consumed: BTreeMap<PartitionId, Offset>,
}

impl TransactionHistory {
    pub(crate) fn committed(&self) -> usize {
        self.ended.iter().filter(|one| one.outcome == Outcome::Committed).count()
    }

    /// Returns offset and value of the first observed record at or after `from`.
    pub(crate) fn first_observed(&self, id: PartitionId, from: i64) -> Option<(i64, String)> {
        let (of, offset, value) = self.observed.range((id, from, String::new())..).next()?;
        (*of == id).then(|| (*offset, value.clone()))
    }
}

/// A violation that depends on who served the request.
pub(crate) struct SuspectedViolation {
    pub(crate) id: PartitionId,
    /// Leader epoch in the client's metadata.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) cause: Cause,
    pub(crate) violation: Violation,
}

/// The records whose loss would explain a violation.
#[derive(Clone, Copy)]
pub(crate) enum Cause {
    At(i64),
    /// Those that a request of this time has written.
    Sent(Moment),
    Of(Identity),
}

impl History {
    pub(crate) fn report(&mut self, invariant: u32, what: String) {
        if asserts(invariant) {
            self.violation.get_or_insert(Violation::new(invariant, what));
        }
    }

    /// Returns the time before which nothing was written for a producer. An epoch that no client has had follows one that it has.
    pub(crate) fn began(&self, producer: Identity) -> Moment {
        let known = self.producers.range((producer.0, i16::MIN)..=producer).next_back();
        known.map(|(_, began)| *began).unwrap_or_default()
    }

    /// Reports a violation for [`History::suspected`].
    pub(crate) fn suspect(
        &mut self,
        (id, epoch): (PartitionId, LeaderEpoch),
        cause: Cause,
        invariant: u32,
        what: String,
    ) {
        if asserts(invariant) {
            self.suspected.push(SuspectedViolation {
                id,
                epoch,
                cause,
                violation: Violation::new(invariant, what),
            });
        }
    }

    /// Records that all offsets below `end` are visible.
    pub(crate) fn record_visible(&mut self, id: PartitionId, end: i64) {
        let visible = self.visible.entry(id).or_default();
        *visible = end.max(*visible);
    }

    /// Records the log start that a leader has returned.
    pub(crate) fn record_log_start(&mut self, id: PartitionId, start: i64) {
        let deleted = self.deleted.entry(id).or_default();
        *deleted = start.max(*deleted);
    }

    /// Records a value that a consumer has read.
    pub(crate) fn record_read(&mut self, id: PartitionId, offset: i64, value: String) {
        let own = topics::value_suffix(id.topic);
        if !value.ends_with(&own) {
            self.report(
                25,
                format!("'{value}' is served at offset {offset} of {id}, whose values end with {own}"),
            );
        }
        let first = self.reads.entry((id, offset)).or_insert_with(|| value.clone()).clone();
        if first != value {
            // The record was visible before, so that even an old leader must not return another.
            self.suspect(
                (id, LATEST),
                Cause::At(offset),
                7,
                format!("offset {offset} of {id} is '{value}', and was '{first}'"),
            );
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ProduceResult> {
        self.outcomes.values().flatten()
    }

    pub(crate) fn is_calm(&self) -> bool {
        self.finishing || self.is_between_faults
    }

    /// Returns whether producers can stop.
    pub(crate) fn is_done(&self) -> bool {
        self.finishing && self.acked() > 0
    }

    pub(crate) fn acked(&self) -> usize {
        self.all().filter(|outcome| outcome.error.is_none()).count()
    }
}
