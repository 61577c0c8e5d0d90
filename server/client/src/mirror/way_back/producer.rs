//! The producer of a return. Its ids are fixed, so that every run recognizes and continues the writes of earlier ones.
//!
//! Batches are idempotent, markers are not. So markers have ids of their own, whose epoch each new attempt raises, and
//! their coordinator epoch is the offset that they are meant for. A broker rejects a late marker after any newer one.

use quorate_consensus::ids::ProducerId;
use quorate_metadata::mirror::ReturnRecord;
use quorate_protocol::{
    batch::BatchHeader,
    transaction::{Marker, MarkerRecord, TransactionResult, TransactionVersion},
};

pub(super) const RECORDS_PRODUCER: ProducerId = ReturnRecord::PRODUCER;

/// The bits of an offset that fit in a coordinator epoch. The others select the producer id.
const EPOCH_BITS: u32 = 31;

pub(super) fn is_own(producer: ProducerId) -> bool {
    ReturnRecord::is_producer(producer)
}

pub(super) fn marker_producer(offset: i64) -> ProducerId {
    ProducerId(RECORDS_PRODUCER.0 + 1 + (offset >> EPOCH_BITS))
}

/// Returns the marker that fills `offset`. It ends no transaction, and no consumer returns it.
pub(super) fn filler(offset: i64, producer_epoch: i16) -> Marker {
    Marker {
        producer: marker_producer(offset),
        producer_epoch,
        coordinator_epoch: (offset & i64::from(i32::MAX)) as i32,
        result: TransactionResult::Abort,
        version: TransactionVersion::V0,
    }
}

/// As [`filler`], for the offset of a marker or an aborted record. No other replica has a committed record there, as it may have
/// where compaction or retention has left a gap.
pub(super) fn placeholder(offset: i64, producer_epoch: i16) -> Marker {
    Marker { result: TransactionResult::Commit, ..filler(offset, producer_epoch) }
}

/// Returns whether a stored marker is the [`filler`] of its offset.
pub(super) fn is_filler(header: &BatchHeader, marker: &MarkerRecord) -> bool {
    let expected = filler(header.base_offset.0, header.producer_epoch);
    (header.producer_id, marker.coordinator_epoch, marker.result)
        == (expected.producer, expected.coordinator_epoch, expected.result)
}
