//! The object `cluster`, which names the cluster of a prefix. It is written once.

use bytes::Bytes;
use uuid::Uuid;

use crate::envelope::{self, FormatError, Kind};

const KIND: Kind = *b"QUORCLUS";

/// Leaves room for fields of later releases.
pub const BYTES_MAX: u64 = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterMarker {
    pub cluster: Uuid,
    /// The random id of the claim in the metadata. It distinguishes clusters with the same `cluster.id`.
    pub claim: Uuid,
}

#[derive(prost::Message)]
struct Stored {
    #[prost(bytes = "vec", tag = "1")]
    cluster: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    claim: Vec<u8>,
}

impl ClusterMarker {
    #[must_use]
    pub fn new(cluster: Uuid, claim: Uuid) -> Self {
        Self { cluster, claim }
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        envelope::encode(KIND, &Stored { cluster: self.cluster.into(), claim: self.claim.into() })
    }
}

/// Reverses [`ClusterMarker::encode`].
///
/// # Errors
/// [`FormatError`].
pub fn decode(object: &[u8]) -> Result<ClusterMarker, FormatError> {
    let stored: Stored = envelope::decode(KIND, object)?;
    let id = |bytes| Uuid::from_slice(bytes).map_err(|_| FormatError::Invalid("an id has not 16 bytes"));
    Ok(ClusterMarker { cluster: id(&stored.cluster)?, claim: id(&stored.claim)? })
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn the_bytes_of_the_first_format_stay_readable() {
        let marker = ClusterMarker::new(Uuid::from_bytes([1; 16]), Uuid::from_bytes([2; 16]));
        let golden =
            [&b"QUORCLUS\0\0\0\x01\x0a\x10"[..], &[1; 16], b"\x12\x10", &[2; 16], b"\x5a\xf2\x99\xe9"]
                .concat();
        assert_eq!((marker.encode(), decode(&golden)), (golden.into(), Ok(marker)));
    }

    #[test]
    fn only_ids_of_16_bytes_are_decoded() {
        let rng = Rng::seeded(1);
        for _ in 0..300 {
            let id = || rng.bytes::<17>()[..15 + rng.below(3) as usize].to_vec();
            let stored = Stored { cluster: id(), claim: id() };
            let object = envelope::encode(KIND, &stored);
            let is_valid = stored.cluster.len() == 16 && stored.claim.len() == 16;
            assert_eq!(decode(&object).ok().map(|marker| marker.encode()), is_valid.then_some(object));
        }
    }
}
