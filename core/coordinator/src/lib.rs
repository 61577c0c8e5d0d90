//! Coordinators: replicated state machines in the partitions of Kafka's internal topics.
//!
//! A [`Shard`] is the state of one partition, and pure: time, randomness and metadata are arguments, and the results are
//! records and responses. The driver in `broker::coordinator` appends the records and then applies them with
//! [`Shard::apply`], which is the only way to change the replicated state. Followers apply the same records, so that a new
//! leader has the state already. What is not replicated, such as sessions and waiting requests, begins with a leader epoch
//! and ends with it.
//!
//! The `LOGGER` of a file is its path in `quorate_core`, by which operators set the level.
#![forbid(unsafe_code)]

mod call;
pub mod group;
mod partitioning;
mod requests;
pub mod share;
mod timers;
pub mod transaction;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use quorate_consensus::{
    ids::{Offset, PartitionId, ProducerId, TopicId},
    runtime::{Moment, Rng},
};
use quorate_metadata::{Image, configs::Values};
use quorate_protocol::{
    errors::ErrorCode,
    transaction::{Marker, TransactionResult},
};

pub use call::Call;

/// Identifies a request until its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// A record of an internal topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
}

/// The reason why a record cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRecord(String);

/// The environment of a decision.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The time for sessions and timeouts. It stands still while the process does.
    pub now: Moment,
    /// The time for records, in ms since the Unix epoch.
    pub wall_ms: i64,
    pub image: &'a Image,
    pub rng: &'a Rng,
}

/// The results of a decision.
#[derive(Debug)]
pub struct Output<R> {
    /// Appended as one batch, all or none, unless `may_split` is set.
    pub records: Vec<Record>,
    /// The records may be appended in several batches, because each of them is correct alone.
    pub may_split: bool,
    /// The end of the records on which the responses depend, if there are no new ones; `None` for the whole log.
    pub depends_on: Option<Offset>,
    /// Responses that are sent once the records on which they depend are committed, `records` included. So no response is based
    /// on a record that may be lost.
    pub responses: Vec<(RequestId, Result<R, ErrorCode>)>,
    /// Responses that depend on committed records alone, and are sent at once.
    pub reads: Vec<(RequestId, Result<R, ErrorCode>)>,
}

impl<R> Default for Output<R> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            may_split: false,
            depends_on: None,
            responses: Vec::new(),
            reads: Vec::new(),
        }
    }
}

impl<R> Output<R> {
    /// Adds a response that waits for the records.
    pub fn respond(&mut self, request: RequestId, response: R) {
        self.responses.push((request, Ok(response)));
    }

    /// Adds an error that waits for the records.
    pub fn fail(&mut self, request: RequestId, error: ErrorCode) {
        self.responses.push((request, Err(error)));
    }
}

/// The markers that end a decided transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingMarkers {
    pub transactional_id: Arc<str>,
    /// The driver sets the coordinator epoch.
    pub marker: Marker,
    /// The partitions by topic.
    pub partitions: Vec<(Arc<str>, Vec<i32>)>,
}

/// The requests of a share group to the share coordinators.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareStateChanges {
    pub group: Arc<str>,
    pub state_epoch: i32,
    /// The share-partitions to initialize, with their start offsets.
    pub initializations: Vec<(PartitionId, i64)>,
    /// The topics whose states are deleted, with their numbers of partitions.
    pub deletions: Vec<(TopicId, i32)>,
}

/// The state of one partition of a coordinator's topic.
pub trait Shard: Send + 'static {
    type Request: Send + 'static;
    type Response: Send + 'static;

    /// Applies a record of the log.
    ///
    /// # Errors
    /// If the record is invalid or unknown; nothing has changed then. The driver skips it, because one record must not take
    /// the partition's other state out of service (KIP-915).
    fn apply(&mut self, offset: Offset, record: &Record) -> Result<(), InvalidRecord>;

    /// Counts records that the driver has skipped, for metrics.
    fn count_skipped(&mut self, records: u64);

    /// Called when the records below the high watermark are committed.
    fn commit(&mut self, high_watermark: Offset);

    /// Takes the configs of the broker, before [`Shard::become_leader`] and when dynamic ones change on the leader.
    fn configure(&mut self, _values: Values<'_>) {}

    /// Begins to serve requests with the replicated state.
    fn become_leader(&mut self, context: &Context<'_>) -> Output<Self::Response>;

    /// Drops everything that is not replicated. The driver responds to the waiting requests.
    fn resign(&mut self);

    /// Handles a request. It gets a response in this or a later output.
    fn handle(
        &mut self,
        id: RequestId,
        request: Self::Request,
        context: &Context<'_>,
    ) -> Output<Self::Response>;

    /// Returns whether the request's decision does not depend on the records of another such request, so that their records
    /// may share a batch.
    fn is_independent(request: &Self::Request) -> bool;

    /// Called when the client of a waiting request has disconnected. The request gets no response.
    fn cancel(&mut self, id: RequestId, context: &Context<'_>) -> Output<Self::Response>;

    /// Called when records of this shard were not appended. They are not applied.
    fn append_failed(&mut self, records: &[Record], context: &Context<'_>) -> Output<Self::Response>;

    /// Handles a change of the metadata since `before`.
    fn image_changed(&mut self, before: &Image, context: &Context<'_>) -> Output<Self::Response>;

    /// Removes the state of topics that the image lacks. Follows [`Shard::become_leader`], the deletion of topics and the
    /// end of a pause of the cleanup, once a restore of the metadata cannot bring them back.
    fn remove_deleted_topics(&mut self, context: &Context<'_>) -> Output<Self::Response>;

    /// The time of the next call of [`Shard::expire`].
    fn next_deadline(&self) -> Option<Moment>;

    /// Handles one timeout that has passed. The driver calls it until [`Shard::next_deadline`] lies ahead.
    fn expire(&mut self, context: &Context<'_>) -> Output<Self::Response>;

    /// Handles a request whose records are appended in a producer's transaction, as one batch. It gets its response in this
    /// output.
    fn handle_transactional(
        &mut self,
        id: RequestId,
        _request: Self::Request,
        _context: &Context<'_>,
    ) -> Output<Self::Response> {
        Output { reads: vec![(id, Err(ErrorCode::INVALID_REQUEST))], ..Output::default() }
    }

    /// Applies a record of a producer's open transaction.
    ///
    /// # Errors
    /// As [`Shard::apply`].
    fn apply_transactional(&mut self, _producer: ProducerId, _record: &Record) -> Result<(), InvalidRecord> {
        Err(InvalidRecord("the record must not be part of a transaction".to_owned()))
    }

    /// Applies a marker of the log. The producer may have no open transaction.
    fn apply_marker(&mut self, _offset: Offset, _producer: ProducerId, _result: TransactionResult) {}

    /// Returns the markers that have become due since the last call. The driver sends them once all applied records are
    /// committed, however long that takes, and only until [`Shard::resign`].
    fn take_markers(&mut self) -> Vec<PendingMarkers> {
        Vec::new()
    }

    /// Called once for each result of [`Shard::take_markers`], when all of its partitions have committed the marker.
    fn markers_written(
        &mut self,
        _markers: &PendingMarkers,
        _context: &Context<'_>,
    ) -> Output<Self::Response> {
        Output::default()
    }

    /// Returns the changes of share states that have become due since the last call. The driver sends them once all applied
    /// records are committed, and only until [`Shard::resign`].
    fn take_share_state_changes(&mut self, _image: &Image) -> Vec<ShareStateChanges> {
        Vec::new()
    }

    /// Called once for each result of [`Shard::take_share_state_changes`], with the errors of the partitions that have failed.
    fn share_states_changed(
        &mut self,
        _changes: &ShareStateChanges,
        _errors: &BTreeMap<PartitionId, ErrorCode>,
        _context: &Context<'_>,
    ) -> Output<Self::Response> {
        Output::default()
    }
}
