//! Reads and writes records, without a group.

mod batches;
mod fetch;
mod outcome;
pub(crate) mod partitioner;
pub(crate) mod producer;

pub(crate) use self::{
    batches::whole_batches,
    fetch::{describe_again, fetch, read_error},
    outcome::AbortedTransactions,
};
pub use self::{
    batches::{StoredRecord, decompress, records_of},
    fetch::{FetchedBatches, TopicReader},
    outcome::Outcome,
    producer::{Header, Producer, Written, parse_header},
};
