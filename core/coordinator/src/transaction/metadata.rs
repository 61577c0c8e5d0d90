//! The replicated state of one transactional id, and its transitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_consensus::ids::ProducerId;
use quorate_protocol::transaction::{TransactionResult, TransactionVersion};

pub type TransactionalId = Arc<str>;

/// The last epoch that a producer gets. The one above it is for the markers that fence this producer.
pub(super) const EPOCH_MAX: i16 = i16::MAX - 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: i16,
}

/// Kafka's states, with their numbers in records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionState {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
    /// Only valid as a filter: no transactional id has this state.
    Dead = 6,
    /// As [`Self::Dead`].
    PrepareEpochFence = 7,
}

impl TransactionState {
    pub(super) const STORED: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name of the state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
            Self::Dead => "Dead",
            Self::PrepareEpochFence => "PrepareEpochFence",
        }
    }

    /// Returns `None` for an unknown name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        Self::STORED
            .into_iter()
            .chain([Self::Dead, Self::PrepareEpochFence])
            .find(|state| state.name() == name)
    }

    /// The result of a transaction that waits for its markers.
    pub(super) fn prepared(self) -> Option<TransactionResult> {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
            .then(|| TransactionResult::from_committed(self == Self::PrepareCommit))
    }

    /// The result of a transaction whose markers are written.
    pub(super) fn completed(self) -> Option<TransactionResult> {
        matches!(self, Self::CompleteCommit | Self::CompleteAbort)
            .then(|| TransactionResult::from_committed(self == Self::CompleteCommit))
    }

    pub(super) fn is_open(self) -> bool {
        self == Self::Ongoing || self.prepared().is_some()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TransactionMetadata {
    pub(super) producer: Producer,
    /// The producer id before this transition. It differs only after an overflow of the epoch.
    pub(super) previous_id: Option<ProducerId>,
    /// The epoch before the last bump, while its producer may not have received the new one.
    pub(super) last_epoch: Option<i16>,
    /// Replaces the producer id when the markers are written.
    pub(super) next_id: Option<ProducerId>,
    pub(super) timeout_ms: i32,
    pub(super) state: TransactionState,
    pub(super) partitions: BTreeMap<Arc<str>, BTreeSet<i32>>,
    pub(super) update_time_ms: i64,
    /// -1 in the state Empty.
    pub(super) start_time_ms: i64,
    pub(super) version: TransactionVersion,
}

impl TransactionMetadata {
    pub(super) fn empty(producer: Producer, timeout_ms: i32, wall_ms: i64) -> Self {
        Self {
            producer,
            previous_id: Some(producer.id),
            last_epoch: None,
            next_id: None,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeMap::new(),
            update_time_ms: wall_ms,
            start_time_ms: -1,
            version: TransactionVersion::V0,
        }
    }

    pub(super) fn ongoing(
        &self,
        added: &[(Arc<str>, i32)],
        version: TransactionVersion,
        wall_ms: i64,
    ) -> Self {
        let mut next =
            Self { version, last_epoch: None, ..self.transition(TransactionState::Ongoing, wall_ms) };
        for (topic, index) in added {
            next.partitions.entry(topic.clone()).or_default().insert(*index);
        }
        next
    }

    /// Decides the result. Version 2 bumps the epoch, so that the markers fence the late requests of this transaction.
    pub(super) fn prepare(
        &self,
        result: TransactionResult,
        version: TransactionVersion,
        next_id: Option<ProducerId>,
        wall_ms: i64,
    ) -> Self {
        let state =
            if result.is_commit() { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort };
        let mut next = Self { version, next_id, ..self.transition(state, wall_ms) };
        if version == TransactionVersion::V2 {
            next.last_epoch = Some(self.producer.epoch);
            next.producer.epoch = self.producer.epoch.saturating_add(1);
        }
        next
    }

    /// The state after the markers; `None` unless the transaction waits for them.
    pub(super) fn complete(&self, wall_ms: i64) -> Option<Self> {
        let state = match self.state.prepared()? {
            TransactionResult::Commit => TransactionState::CompleteCommit,
            TransactionResult::Abort => TransactionState::CompleteAbort,
        };
        Some(Self {
            producer: self.next_producer(),
            previous_id: Some(self.producer.id),
            next_id: None,
            state,
            partitions: BTreeMap::new(),
            update_time_ms: wall_ms,
            ..*self
        })
    }

    /// The id and epoch for the transaction after a prepared one.
    pub(super) fn next_producer(&self) -> Producer {
        self.next_id.map_or(self.producer, |id| Producer { id, epoch: 0 })
    }

    /// Returns whether a request has the id and epoch from before the last bump, as the retry of that bump does.
    pub(super) fn is_retry(&self, producer: Producer) -> bool {
        self.previous_id == Some(producer.id) && self.last_epoch == Some(producer.epoch)
    }

    pub(super) fn is_epoch_exhausted(&self) -> bool {
        self.producer.epoch >= EPOCH_MAX
    }

    pub(super) fn contains(&self, (topic, index): &(Arc<str>, i32)) -> bool {
        self.partitions.get(topic).is_some_and(|indexes| indexes.contains(index))
    }

    pub(super) fn partitions_by_topic(&self) -> Vec<(Arc<str>, Vec<i32>)> {
        self.partitions
            .iter()
            .map(|(topic, indexes)| (topic.clone(), indexes.iter().copied().collect()))
            .collect()
    }

    /// The time since the start of the transaction.
    pub(super) fn age(&self, wall_ms: i64) -> Duration {
        duration(wall_ms.saturating_sub(self.start_time_ms))
    }

    /// The time until the timeout. It is at most the timeout, also if the wall clock was set back.
    pub(super) fn time_left(&self, wall_ms: i64) -> Duration {
        duration(self.timeout_ms.into()).saturating_sub(self.age(wall_ms))
    }

    pub(super) fn is_expired(&self, expiration: Duration, wall_ms: i64) -> bool {
        !self.state.is_open() && duration(wall_ms.saturating_sub(self.update_time_ms)) >= expiration
    }

    fn transition(&self, state: TransactionState, wall_ms: i64) -> Self {
        Self {
            state,
            previous_id: Some(self.producer.id),
            update_time_ms: wall_ms,
            start_time_ms: if self.state.is_open() { self.start_time_ms } else { wall_ms },
            ..self.clone()
        }
    }
}

/// Converts milliseconds. A negative number is no time.
pub(super) fn duration(milliseconds: i64) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0))
}
