//! The objects `owner` and `challenge`. A restore and a copy of the disks have the claim of their original, so these decide which
//! of such clusters writes.
//!
//! The active controller commits a random token to its metadata, and then writes it into `owner`. A controller that cannot rule
//! out another cluster first writes `challenge`. A running owner answers within its timeout by rewriting `owner`.

use bytes::Bytes;
use prost::Message;

use crate::envelope::{self, FormatError, Kind};

const OWNER: Kind = *b"QUOROWNR";
const CHALLENGE: Kind = *b"QUORCHAL";

/// The object `owner`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Ownership {
    #[prost(fixed64, tag = "1")]
    pub token: u64,
    /// The controller epoch of the writer.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// The most losses of metadata in the history of an owner, or of a cluster whose claim an owner has answered.
    #[prost(uint64, tag = "3")]
    pub losses: u64,
    /// The token with which a cluster has last taken the bucket from one with other records; 0 if none has.
    #[prost(fixed64, tag = "4")]
    pub takeover: u64,
    /// The [`Challenge::nonce`] that was answered last.
    #[prost(fixed64, tag = "5")]
    pub answered: u64,
    /// The time within which the owner answers.
    #[prost(uint64, tag = "6")]
    pub timeout_ms: u64,
    /// Another cluster is configured with this bucket, and runs.
    #[prost(bool, tag = "7")]
    pub has_rival: bool,
    /// The [`Ownership::takeover`] under which the cluster of the last takeover had owned the bucket before.
    #[prost(fixed64, tag = "8")]
    pub continues: u64,
}

/// The object `challenge`. The default is the question of a command, which only needs an answer.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Challenge {
    #[prost(fixed64, tag = "1")]
    pub nonce: u64,
    /// The writer is a running cluster.
    #[prost(bool, tag = "2")]
    pub is_rival: bool,
    /// The token with which the writer takes the bucket unless it gets an answer; 0 if it only reports itself.
    #[prost(fixed64, tag = "3")]
    pub claim: u64,
    /// The losses of metadata in the history of a writer with a claim.
    #[prost(uint64, tag = "4")]
    pub losses: u64,
}

impl Ownership {
    #[must_use]
    pub fn to_object(&self) -> Bytes {
        envelope::encode(OWNER, self)
    }

    /// Reverses [`Ownership::to_object`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn from_object(object: &[u8]) -> Result<Self, FormatError> {
        envelope::decode(OWNER, object)
    }
}

impl Challenge {
    #[must_use]
    pub fn to_object(&self) -> Bytes {
        envelope::encode(CHALLENGE, self)
    }

    /// Reverses [`Challenge::to_object`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn from_object(object: &[u8]) -> Result<Self, FormatError> {
        envelope::decode(CHALLENGE, object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_keep_their_numbers() {
        let content = |object: Bytes| object[..object.len() - 4].to_vec();
        let owner = Ownership {
            token: 1,
            epoch: 2,
            losses: 3,
            takeover: 4,
            answered: 5,
            timeout_ms: 6,
            has_rival: true,
            continues: 8,
        };
        let fixed = |tag: u8, value: u64| [&[tag][..], &value.to_le_bytes()].concat();
        let head = b"QUOROWNR\0\0\0\x01".to_vec();
        let fields = [
            head,
            fixed(9, 1),
            vec![16, 2, 24, 3],
            fixed(33, 4),
            fixed(41, 5),
            vec![48, 6, 56, 1],
            fixed(65, 8),
        ];
        assert_eq!(
            (content(owner.to_object()), Ownership::from_object(&owner.to_object())),
            (fields.concat(), Ok(owner))
        );
        let challenge = Challenge { nonce: 1, is_rival: true, claim: 3, losses: 4 };
        let fields = [b"QUORCHAL\0\0\0\x01".to_vec(), fixed(9, 1), vec![16, 1], fixed(25, 3), vec![32, 4]];
        assert_eq!(content(challenge.to_object()), fields.concat());
    }
}
