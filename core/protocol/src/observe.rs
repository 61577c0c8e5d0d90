//! The request of observers, nodes that are not voters, for the metadata log (key 32001). Any voter returns the entries
//! after an index, or a snapshot in chunks if its log starts later.
//!
//! During an upgrade nodes of two releases exchange it. New fields must be tagged: a node ignores unknown ones.

use std::{collections::BTreeMap, time::Duration};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::{
    Chain, LogId, SNAPSHOT_CHUNK_BYTES, SnapshotMeta,
    ids::{Epoch, LogIndex, NodeId},
};
use uuid::Uuid;

use super::{
    errors::ErrorCode,
    primitives::{Malformed, Reader, Writer as _},
    response_errors::ResponseErrors,
};

/// Tagged field [`ObserveRequest::generation`]: UUID.
const TAG_GENERATION: u32 = 0;
/// Tagged field [`ObserveResponse::quorum_contact_age`]: milliseconds, INT64.
const TAG_QUORUM_CONTACT_AGE: u32 = 0;
/// Tagged field [`ObserveResponse::voters`]: an array of INT32 and COMPACT_STRING.
const TAG_VOTERS: u32 = 1;

/// Requests the entries after an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObserveRequest {
    /// The last entry in the observer's log.
    pub after: LogIndex,
    /// The approximate maximum size of the entries.
    pub max_bytes: u32,
    /// The maximum time to wait for an entry, in ms.
    pub wait_ms: u32,
    /// Requests a chunk of a snapshot instead: the snapshot's index and the chunk's number.
    pub chunk: Option<(LogIndex, u32)>,
    /// The id of the generation whose log is read; `None` for one without a record.
    pub generation: Option<Uuid>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObserveResponse {
    /// The id of the metadata log; zero before the bootstrap.
    pub log_id: LogId,
    /// The newest epoch known to the voter.
    pub epoch: Epoch,
    /// `None` if the voter does not know the leader.
    pub leader: Option<NodeId>,
    /// The last committed entry known to the voter.
    pub committed: LogIndex,
    /// The time since the voter's last contact with a quorum; `None` if there was none, or from an older release.
    pub quorum_contact_age: Option<Duration>,
    /// The current voters with their controller listeners. Empty if the voter does not know them, or from an older
    /// release.
    pub voters: BTreeMap<NodeId, String>,
    pub content: ObserveContent,
}

impl ResponseErrors for ObserveResponse {
    fn for_each_code(&self, _: &mut impl FnMut(ErrorCode)) {}
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObserveContent {
    /// The epoch and data of consecutive entries. The first one follows the index in the request. Empty after `wait_ms`.
    Entries(Vec<(Epoch, Bytes)>),
    /// The log starts later: the observer must load this snapshot, in this number of chunks.
    Snapshot(SnapshotMeta, u32),
    /// A chunk of a snapshot; empty if the voter has deleted it.
    Chunk(Bytes),
}

impl ObserveRequest {
    pub fn encode(&self, buffer: &mut BytesMut) {
        buffer.put_u64(self.after.0);
        buffer.put_u32(self.max_bytes);
        buffer.put_u32(self.wait_ms);
        buffer.bool(self.chunk.is_some());
        if let Some((index, chunk)) = self.chunk {
            buffer.put_u64(index.0);
            buffer.put_u32(chunk);
        }
        buffer.unsigned_varint(u32::from(self.generation.is_some()));
        if let Some(generation) = self.generation {
            buffer.tag(TAG_GENERATION, generation.as_bytes());
        }
    }

    pub fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(body);
        // Backends add to the index, so it must be far from an overflow.
        let after = LogIndex(u64::try_from(reader.i64()?).map_err(|_| Malformed::Value)?);
        let (max_bytes, wait_ms) = (u32_of(&mut reader)?, u32_of(&mut reader)?);
        let chunk = match reader.bool()? {
            true => Some((LogIndex(u64_of(&mut reader)?), u32_of(&mut reader)?)),
            false => None,
        };
        let mut generation = None;
        reader.tags(true, |tag, mut field| {
            if tag != TAG_GENERATION {
                return Ok(());
            }
            generation = Some(field.uuid()?);
            field.finish().map_err(|_| Malformed::TagLength)
        })?;
        reader.finish()?;
        Ok(Self { after, max_bytes, wait_ms, chunk, generation })
    }
}

impl ObserveResponse {
    pub fn encode(&self, buffer: &mut BytesMut) {
        buffer.put_slice(&self.log_id.0);
        buffer.put_u64(self.epoch.0);
        buffer.put_i32(self.leader.map_or(-1, |node| node.0));
        buffer.put_u64(self.committed.0);
        match &self.content {
            ObserveContent::Entries(entries) => {
                buffer.put_u8(0);
                buffer.count(true, Some(entries.len()));
                for (epoch, data) in entries {
                    buffer.put_u64(epoch.0);
                    buffer.nullable_bytes(true, Some(data));
                }
            }
            ObserveContent::Snapshot(meta, chunks) => {
                buffer.put_u8(1);
                buffer.put_u64(meta.index.0);
                buffer.put_u64(meta.epoch.0);
                buffer.put_slice(&meta.chain.0);
                buffer.put_u64(meta.bytes);
                buffer.put_u32(*chunks);
            }
            ObserveContent::Chunk(bytes) => {
                buffer.put_u8(2);
                buffer.nullable_bytes(true, Some(bytes));
            }
        }
        buffer.unsigned_varint(
            u32::from(self.quorum_contact_age.is_some()) + u32::from(!self.voters.is_empty()),
        );
        if let Some(age) = self.quorum_contact_age {
            let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            buffer.tag(TAG_QUORUM_CONTACT_AGE, &age.to_be_bytes());
        }
        if !self.voters.is_empty() {
            let mut voters = BytesMut::new();
            voters.count(true, Some(self.voters.len()));
            for (node, endpoint) in &self.voters {
                voters.put_i32(node.0);
                voters.nullable_string(true, Some(endpoint));
            }
            buffer.tag(TAG_VOTERS, &voters);
        }
    }

    /// Decodes a body. Entries and chunks are slices of it.
    pub fn decode(body: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(body);
        let log_id = LogId(*reader.uuid()?.as_bytes());
        let epoch = Epoch(u64_of(&mut reader)?);
        let leader = Some(NodeId(reader.i32()?)).filter(|node| node.0 >= 0);
        let committed = LogIndex(u64_of(&mut reader)?);
        let content = match reader.i8()? {
            0 => {
                // An entry has at least an epoch and a length.
                let count = reader.count(true, 9)?;
                let mut entries = Vec::with_capacity(count);
                for _ in 0..count {
                    let epoch = Epoch(u64_of(&mut reader)?);
                    entries.push((epoch, bytes_of(&mut reader, body)?));
                }
                ObserveContent::Entries(entries)
            }
            1 => {
                let (index, epoch) = (LogIndex(u64_of(&mut reader)?), Epoch(u64_of(&mut reader)?));
                let chain = Chain(*reader.uuid()?.as_bytes());
                let meta = SnapshotMeta { index, epoch, chain, bytes: u64_of(&mut reader)? };
                ObserveContent::Snapshot(meta, u32_of(&mut reader)?)
            }
            2 => {
                let chunk = bytes_of(&mut reader, body)?;
                if chunk.len() > SNAPSHOT_CHUNK_BYTES {
                    return Err(Malformed::Value);
                }
                ObserveContent::Chunk(chunk)
            }
            _ => return Err(Malformed::Value),
        };
        let (mut quorum_contact_age, mut voters) = (None, BTreeMap::new());
        reader.tags(true, |tag, mut field| {
            match tag {
                TAG_QUORUM_CONTACT_AGE => {
                    quorum_contact_age = u64::try_from(field.i64()?).ok().map(Duration::from_millis);
                }
                TAG_VOTERS => {
                    // A voter has at least a node id and a length.
                    for _ in 0..field.count(true, 5)? {
                        voters.insert(NodeId(field.i32()?), field.string(true)?.to_owned());
                    }
                }
                _ => return Ok(()),
            }
            field.finish().map_err(|_| Malformed::TagLength)
        })?;
        reader.finish()?;
        Ok(Self { log_id, epoch, leader, committed, quorum_contact_age, voters, content })
    }
}

fn u64_of(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    Ok(reader.i64()?.cast_unsigned())
}

fn u32_of(reader: &mut Reader<'_>) -> Result<u32, Malformed> {
    Ok(reader.i32()?.cast_unsigned())
}

fn bytes_of(reader: &mut Reader<'_>, body: &Bytes) -> Result<Bytes, Malformed> {
    let bytes = reader.nullable_bytes(true)?.ok_or(Malformed::Value)?;
    Ok(body.slice_ref(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_decoded_and_truncated_ones_rejected() {
        for (chunk, generation) in [(None, None), (Some((LogIndex(9), 3)), Some(Uuid::from_u128(5)))] {
            let request = ObserveRequest { after: LogIndex(7), max_bytes: 1, wait_ms: 2, chunk, generation };
            let mut buffer = BytesMut::new();
            request.encode(&mut buffer);
            assert_eq!(ObserveRequest::decode(&buffer), Ok(request));
            assert!((0..buffer.len()).all(|cut| ObserveRequest::decode(&buffer[..cut]).is_err()));
        }
        let meta = SnapshotMeta { index: LogIndex(4), epoch: Epoch(2), chain: Chain([5; 16]), bytes: 6 };
        for (content, age) in [
            (
                ObserveContent::Entries(vec![
                    (Epoch(1), Bytes::new()),
                    (Epoch(2), Bytes::from_static(b"data")),
                ]),
                None,
            ),
            (ObserveContent::Snapshot(meta, 2), Some(0)),
            (ObserveContent::Chunk(Bytes::from_static(b"chunk")), Some(70)),
        ] {
            let (log_id, epoch, committed) = (LogId([1; 16]), Epoch(3), LogIndex(8));
            let leader = Some(NodeId(0));
            let quorum_contact_age = age.map(Duration::from_millis);
            let voters = [(NodeId(0), "h:1".to_owned()), (NodeId(5), String::new())].into();
            let response =
                ObserveResponse { log_id, epoch, leader, committed, quorum_contact_age, voters, content };
            let mut buffer = BytesMut::new();
            response.encode(&mut buffer);
            let bytes = buffer.freeze();
            assert_eq!(ObserveResponse::decode(&bytes), Ok(response));
            assert!((0..bytes.len()).all(|cut| ObserveResponse::decode(&bytes.slice(..cut)).is_err()));
        }
    }

    /// An encoded response with the tagged fields `tags`.
    fn golden(tags: &[u8]) -> Bytes {
        let mut bytes = vec![1; 16];
        bytes.extend([0, 0, 0, 0, 0, 0, 0, 3]); // epoch
        bytes.extend([0, 0, 0, 2]); // leader
        bytes.extend([0, 0, 0, 0, 0, 0, 0, 8]); // committed
        bytes.extend([0, 2]); // entries, one
        bytes.extend([0, 0, 0, 0, 0, 0, 0, 3, 5, b'd', b'a', b't', b'a']);
        bytes.extend(tags);
        bytes.into()
    }

    #[test]
    fn the_encoding_is_compatible_with_other_releases() {
        let request =
            ObserveRequest { after: LogIndex(7), max_bytes: 1, wait_ms: 2, chunk: None, generation: None };
        let mut encoded = BytesMut::new();
        request.encode(&mut encoded);
        assert_eq!(encoded[..], [0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0]);
        let first = ObserveResponse {
            log_id: LogId([1; 16]),
            epoch: Epoch(3),
            leader: Some(NodeId(2)),
            committed: LogIndex(8),
            quorum_contact_age: None,
            voters: BTreeMap::new(),
            content: ObserveContent::Entries(vec![(Epoch(3), Bytes::from_static(b"data"))]),
        };
        let aged = ObserveResponse { quorum_contact_age: Some(Duration::from_millis(258)), ..first.clone() };
        let age = [1, 0, 8, 0, 0, 0, 0, 0, 0, 1, 2];
        let listing = ObserveResponse { voters: [(NodeId(7), "h:1".to_owned())].into(), ..first.clone() };
        let listed = [1, 1, 9, 2, 0, 0, 0, 7, 4, b'h', b':', b'1'];
        for (response, tags) in [(&first, &[0][..]), (&aged, &age), (&listing, &listed)] {
            let mut buffer = BytesMut::new();
            response.encode(&mut buffer);
            assert_eq!(buffer, golden(tags), "existing fields must not change");
            assert_eq!(ObserveResponse::decode(&golden(tags)).as_ref(), Ok(response));
        }
        assert_eq!(
            ObserveResponse::decode(&golden(&[1, 9, 1, 7])),
            Ok(first),
            "an unknown tagged field is ignored"
        );
        assert_eq!(ObserveResponse::decode(&golden(&[1, 0, 1, 7])), Err(Malformed::Truncated));
    }
}
