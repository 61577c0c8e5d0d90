//! The handling of a Fetch response with `read_committed`.

use std::collections::BTreeSet;

use quorate_consensus::ids::PartitionId;
use quorate_core::protocol::{
    batch::{Batch, Batches},
    bodies::text,
    fetch_response::FetchedPartition,
    records::Records,
    transaction::{Marker, MarkerRecord, TransactionVersion},
    write_txn_markers::WriteTxnMarkersRequest,
};

use super::History;
use crate::topics::Topic;

/// Records the transactional values that Kafka's consumer would return.
pub(super) fn observe(history: &mut History, id: PartitionId, fetched: &FetchedPartition, bytes: &[u8]) {
    let stable = fetched.last_stable_offset;
    let mut last_offsets = Batches::of(bytes).map_while(Result::ok).map(|batch| batch.header().last_offset());
    if let Some(last) = last_offsets.find(|last| *last >= stable) {
        history.report(16, format!("offset {last} of {id} is served, the last stable offset is {stable}"));
    }
    for batch in committed_batches(fetched, bytes) {
        let header = batch.header();
        for record in Records::of(batch.payload(), header.count).map_while(Result::ok) {
            let offset = header.base_offset.0 + i64::from(record.offset_delta);
            let value = record.value.map(|value| String::from_utf8_lossy(value).into_owned());
            history.transactions.observed.extend(value.map(|value| (id, offset, value)));
        }
    }
}

/// Returns the transactional batches that Kafka's consumer would return. It skips the batches of a producer from the first
/// offset of an aborted transaction to the next abort marker.
pub(super) fn committed_batches<'a>(
    fetched: &FetchedPartition,
    bytes: &'a [u8],
) -> impl Iterator<Item = Batch<'a>> + use<'a> {
    let mut upcoming = fetched.aborted.clone().unwrap_or_default();
    let mut aborted = BTreeSet::new();
    Batches::of(bytes).map_while(Result::ok).filter(move |batch| {
        let header = batch.header();
        aborted
            .extend(upcoming.extract_if(.., |one| one.first <= header.last_offset()).map(|one| one.producer));
        if MarkerRecord::read(batch).is_some_and(|marker| !marker.result.is_commit()) {
            aborted.remove(&header.producer_id);
        }
        let is_data = header.attributes.is_transactional() && !header.attributes.is_control();
        is_data && !aborted.contains(&header.producer_id)
    })
}

/// Returns a duplicate of the request that has written the last marker in `bytes`. It has version 2, because a leader
/// cannot recognize a late marker of the older protocol.
pub(super) fn repeat_last_marker(topic: &Topic, index: i32, bytes: &[u8]) -> Option<WriteTxnMarkersRequest> {
    let batch =
        Batches::of(bytes).map_while(Result::ok).filter(|one| one.header().attributes.is_control()).last()?;
    let MarkerRecord { result, coordinator_epoch, .. } = MarkerRecord::read(&batch)?;
    let (producer, producer_epoch) = (batch.header().producer_id, batch.header().producer_epoch);
    let marker =
        Marker { producer, producer_epoch, coordinator_epoch, result, version: TransactionVersion::V2 };
    Some(WriteTxnMarkersRequest {
        markers: vec![(marker, vec![(text(topic.name), vec![index])])],
        fence: None,
    })
}
