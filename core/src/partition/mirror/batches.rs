//! The headers of a source's batches: they give the next fetch position before the batches are checked and appended.

use quorate_protocol::batch::{Batch, BatchError, BatchHeader};

use crate::{
    ids::{LeaderEpoch, Offset},
    metadata::mirror::{Halt, HaltReason},
};

/// The largest response of a source. A follower accepts 256 MiB, so it can replicate each batch in one.
pub(crate) const RESPONSE_BYTES_MAX: usize = 255 << 20;

/// The whole batches at the beginning of a response's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Scanned {
    pub(crate) bytes: usize,
    pub(crate) records: u64,
    pub(crate) last: BatchHeader,
    /// The first offset from which on compaction has removed records.
    pub(crate) first_gap: Option<Offset>,
}

/// The state of the source's partition in a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetched {
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) high_watermark: Offset,
    /// No earlier partition of the response has records, so the first batch is whole (KIP-74).
    pub(crate) is_first: bool,
}

/// Returns the batches before the first invalid or incomplete one; `None` if there are none.
///
/// # Errors
/// The first batch is invalid.
pub(crate) fn scan(mut records: &[u8], fetched: Fetched) -> Result<Option<Scanned>, Halt> {
    let (mut scanned, mut next) = (None::<Scanned>, fetched.offset);
    while !records.is_empty() {
        let checked = match Batch::split_first(records) {
            Ok((batch, rest)) => {
                check(batch.header(), next, scanned.is_none(), fetched).map(|()| (batch, rest))
            }
            Err(BatchError::Incomplete { .. }) if !fetched.is_first => break,
            Err(BatchError::Magic(0 | 1)) => Err(old_format(next)),
            Err(error) => Err(damaged(next, &error.to_string())),
        };
        let (batch, rest) = match checked {
            Ok(split) => split,
            Err(halt) => return scanned.map(Some).ok_or(halt),
        };
        let last = *batch.header();
        let sum = scanned.get_or_insert(Scanned { bytes: 0, records: 0, last, first_gap: None });
        sum.bytes += last.size_bytes;
        sum.records += u64::try_from(last.count).unwrap_or(0);
        sum.last = last;
        sum.first_gap = sum.first_gap.or((last.base_offset > next || is_thinned(&last)).then_some(next));
        (records, next) = (rest, last.next_offset());
    }
    Ok(scanned)
}

/// Checks the fields that the checksum does not cover. The first batch may begin below `next`.
fn check(header: &BatchHeader, next: Offset, is_first: bool, fetched: Fetched) -> Result<(), Halt> {
    let (base, last, epoch) = (header.base_offset, header.last_offset(), header.leader_epoch);
    if last < next || (base < next && !is_first) || (base > next && last >= fetched.high_watermark) {
        let end = fetched.high_watermark;
        return Err(damaged(
            next,
            &format!("it has the offsets {base} to {last}, and the source ends at {end}"),
        ));
    }
    if epoch > fetched.leader_epoch {
        let current = fetched.leader_epoch;
        return Err(damaged(next, &format!("it has leader epoch {epoch}, and its leader has {current}")));
    }
    Ok(())
}

/// Returns whether both are the same batch, of which compaction may have removed different records.
pub(crate) fn is_same(own: &BatchHeader, source: &BatchHeader) -> bool {
    let identity = |header: &BatchHeader| {
        let producer = (header.producer_id, header.producer_epoch, header.base_sequence);
        (header.base_offset, header.last_offset_delta, header.leader_epoch, producer)
    };
    let is_rewritten = |header| is_thinned(header) || header.attributes.has_delete_horizon();
    identity(own) == identity(source) && (own.crc == source.crc || is_rewritten(own) || is_rewritten(source))
}

fn is_thinned(header: &BatchHeader) -> bool {
    header.count <= header.last_offset_delta
}

pub(crate) fn old_format(offset: Offset) -> Halt {
    let text = format!(
        "the records at offset {offset} have message format 0 or 1, and only format 2 is copied: begin behind them with \
         'quorate mirror create --from TIME'"
    );
    Halt::new(HaltReason::OldFormat, text, None)
}

pub(crate) fn damaged(offset: Offset, fault: &str) -> Halt {
    Halt::new(HaltReason::Damaged, format!("the source's batch at offset {offset} is damaged: {fault}"), None)
}

pub(crate) fn oversized(offset: Offset, bytes: usize) -> Halt {
    let text = format!(
        "the response with the source's batch at offset {offset} has {bytes} bytes, and the limit is {RESPONSE_BYTES_MAX}"
    );
    Halt::new(HaltReason::Oversized, text, None)
}
