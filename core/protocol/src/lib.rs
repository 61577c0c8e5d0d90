//! The Kafka protocol and record format: frames, requests, responses and record batches. Other modules see no protocol
//! versions.
//!
//! Message bodies come from the crate `kafka-protocol`, which has those of Kafka 4.1 and trusts their lengths, so a
//! body is checked first. Produce, Fetch, OffsetCommit and OffsetFetch have codecs of their own, and so do a few small
//! messages beyond the crate. Those of share groups and streams groups that it lacks are derived from their layouts, so the
//! build needs neither Kafka's schema files nor its jars. `make compare` checks the agreement with the schemas: Kafka's own
//! classes write every version of a request and read its response.
#![forbid(unsafe_code)]

pub mod accept_loss;
pub mod apis;
pub mod batch;
pub mod bodies;
pub mod builder;
mod byte_semaphore;
pub mod client;
pub mod compression;
pub mod consumer_protocol;
pub mod counts;
pub mod current_leader;
mod derived;
pub mod endpoint;
pub mod errors;
pub mod fetch;
pub mod fetch_response;
pub mod frame;
pub mod frame_buffers;
pub mod generations;
pub mod header;
pub mod history;
pub mod internal;
pub mod java_hash;
pub mod lost_topics;
pub mod memory_pool;
pub mod mirror;
pub mod newer_bodies;
pub mod observe;
pub mod offset_commit;
pub mod offset_fetch;
pub mod outgoing;
mod own_bodies;
pub mod primitives;
pub mod produce;
pub mod produced_batch;
pub mod re2;
pub mod record_filter;
pub mod records;
pub mod response_errors;
pub mod restore_topic;
pub mod schema;
pub mod schemas;
pub mod share;
pub mod status;
pub mod tags;
pub mod throttle_time;
pub mod tiers;
pub mod topics;
pub mod transaction;
pub mod txn_offset_commit;
pub mod unbuffered;
pub mod unfinished_transactions;
pub mod validate;
pub mod write_txn_markers;
