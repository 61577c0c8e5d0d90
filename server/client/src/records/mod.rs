//! Reads and writes records, without a group.

pub(crate) mod append;
mod batches;
mod fetch;
mod outcome;
pub(crate) mod partitioner;
pub(crate) mod producer;
pub(crate) mod rotation;
mod snapshot;
mod topic_reader;

pub use self::{
    batches::{StoredRecord, decompress, records_of},
    fetch::{Chunk, FetchedBatches},
    outcome::Outcome,
    producer::{Header, Producer, Written, parse_header},
    snapshot::Snapshot,
    topic_reader::TopicReader,
};
pub(crate) use self::{
    batches::{visible_records, whole_batches},
    fetch::{Fetch, InFlight, invalid_records},
    outcome::marked_outcome,
    topic_reader::describe_again,
};
