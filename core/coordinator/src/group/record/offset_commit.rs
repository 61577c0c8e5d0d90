//! Committed offsets: a record for each group and partition.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::TopicId;
use quorate_protocol::primitives::{Malformed, Reader, Writer as _};
use uuid::Uuid;

use super::fields::{RecordError, versioned, write_text};
use crate::group::offset_and_metadata::OffsetAndMetadata;

/// The only version with a time of expiry.
const WITH_EXPIRY: i16 = 1;
/// The newest version, and the first flexible one. It has the topic id as a tagged field.
const VERSION_MAX: i16 = 4;
const TAG_TOPIC_ID: u32 = 0;
/// Quorate's own fields, which Kafka's tools and earlier releases skip. The first has no content.
const TAG_IMPORT: u32 = 10_000;
const TAG_IMAGE_INDEX: u32 = 10_001;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetCommitKey {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetCommitValue {
    pub offset: OffsetAndMetadata,
    /// The nil id in records before version 4.
    pub topic_id: TopicId,
    /// The offset was copied from the source of a mirror.
    pub is_import: bool,
    /// The index of the coordinator's image at the commit, if the topic belongs to a mirror; otherwise 0.
    pub image_index: u64,
}

impl OffsetCommitKey {
    pub(super) fn encode(&self, buffer: &mut BytesMut) {
        write_text(buffer, &self.group);
        write_text(buffer, &self.topic);
        buffer.put_i32(self.partition);
    }

    pub(super) fn decode(mut reader: Reader<'_>) -> Result<Self, Malformed> {
        let (group, topic) = (reader.string(false)?.into(), reader.string(false)?.into());
        Ok(Self { group, topic, partition: reader.i32()? })
    }
}

impl OffsetCommitValue {
    /// Returns whether the offset is of this topic, and not of a deleted one with the same name.
    pub(crate) fn belongs_to(&self, topic: Option<TopicId>) -> bool {
        self.topic_id.0.is_nil() || topic.is_none_or(|topic| topic == self.topic_id)
    }

    pub(super) fn encode(&self) -> Bytes {
        let offset = &self.offset;
        let version = if offset.expire_time_ms.is_some() { WITH_EXPIRY } else { VERSION_MAX };
        let flexible = version >= VERSION_MAX;
        let mut buffer = BytesMut::new();
        buffer.put_i16(version);
        buffer.put_i64(offset.offset);
        if version >= 3 {
            buffer.put_i32(offset.leader_epoch);
        }
        buffer.nullable_string(flexible, Some(&offset.metadata));
        buffer.put_i64(offset.commit_time_ms);
        if let Some(expire_time_ms) = offset.expire_time_ms {
            buffer.put_i64(expire_time_ms);
        }
        if flexible {
            let (has_id, has_index) = (!self.topic_id.0.is_nil(), self.image_index > 0);
            buffer.unsigned_varint(u32::from(has_id) + u32::from(self.is_import) + u32::from(has_index));
            if has_id {
                buffer.tag(TAG_TOPIC_ID, self.topic_id.0.as_bytes());
            }
            if self.is_import {
                buffer.tag(TAG_IMPORT, &[]);
            }
            if has_index {
                buffer.tag(TAG_IMAGE_INDEX, &self.image_index.to_be_bytes());
            }
        }
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (version, mut reader) = versioned(value, key_type, VERSION_MAX)?;
        let flexible = version >= VERSION_MAX;
        let offset = reader.i64()?;
        let leader_epoch = if version >= 3 { reader.i32()? } else { -1 };
        let metadata = reader.string(flexible)?.into();
        let commit_time_ms = reader.i64()?;
        let expire_time_ms = if version == WITH_EXPIRY { Some(reader.i64()?) } else { None };
        let (mut topic_id, mut is_import, mut image_index) = (Uuid::nil(), false, 0);
        reader.tags(flexible, |tag, mut field| {
            match tag {
                TAG_TOPIC_ID => topic_id = field.uuid()?,
                TAG_IMPORT => is_import = true,
                TAG_IMAGE_INDEX => image_index = field.i64()?.cast_unsigned(),
                _ => {}
            }
            Ok(())
        })?;
        let expire_time_ms = expire_time_ms.filter(|time| *time >= 0);
        let offset = OffsetAndMetadata { offset, leader_epoch, metadata, commit_time_ms, expire_time_ms };
        Ok(Self { offset, topic_id: TopicId(topic_id), is_import, image_index })
    }
}
