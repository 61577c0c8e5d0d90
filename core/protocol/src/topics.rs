//! Topics in Produce, Fetch, OffsetCommit and OffsetFetch: by name in old versions, by topic id in new ones (KIP-516).

use bytes::{Bytes, BytesMut};
use quorate_consensus::ids::TopicId;

use super::{
    bodies::StrBytes,
    primitives::{Malformed, Reader, Writer as _, no_tags},
    schema::{ELEMENTS_MAX, RESPONSE_ELEMENTS_MAX},
};

/// Maximum length of a topic name in bytes. A partition's directory name appends the partition index.
pub const NAME_LENGTH_MAX: usize = 249;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    Name(StrBytes),
    Id(TopicId),
}

impl TopicRef {
    /// Returns the elements that an overlong name adds to a request's count, one for each further [`NAME_LENGTH_MAX`] bytes:
    /// 0 for every topic that can exist.
    #[must_use]
    pub fn extra_elements(&self) -> usize {
        match self {
            Self::Name(name) => name.len().saturating_sub(1) / NAME_LENGTH_MAX,
            Self::Id(_) => 0,
        }
    }
}

/// The encoding of topics in one version.
#[derive(Clone, Copy)]
pub(super) struct TopicFormat {
    pub(super) flexible: bool,
    pub(super) ids: bool,
}

impl TopicFormat {
    /// The minimum size of a topic with an array of partitions.
    pub(super) fn element_min(self) -> usize {
        match (self.ids, self.flexible) {
            (true, _) => 18,
            (false, true) => 3,
            (false, false) => 6,
        }
    }

    pub(super) fn read(self, reader: &mut Reader<'_>, body: &Bytes) -> Result<TopicRef, Malformed> {
        if self.ids {
            return Ok(TopicRef::Id(TopicId(reader.uuid()?)));
        }
        let name = reader.string(self.flexible)?;
        Ok(TopicRef::Name(read_string(body, name)?))
    }

    /// Writes an array of topics. Consecutive partitions of a topic are one element.
    pub(super) fn write_partitions<T>(
        self,
        buffer: &mut BytesMut,
        partitions: &[T],
        topic: impl Fn(&T) -> &TopicRef,
        partition: impl Fn(&mut BytesMut, &T),
    ) {
        let groups = || partitions.chunk_by(|a, b| topic(a) == topic(b));
        buffer.count(self.flexible, Some(groups().count()));
        for group in groups() {
            self.write(buffer, group.first().map(&topic));
            buffer.count(self.flexible, Some(group.len()));
            group.iter().for_each(|one| partition(buffer, one));
            no_tags(buffer, self.flexible);
        }
    }

    /// Writes an array of topics with the partitions of each; `None` for null.
    pub(super) fn write_grouped<T>(
        self,
        buffer: &mut BytesMut,
        topics: Option<&[(TopicRef, Vec<T>)]>,
        partition: impl Fn(&mut BytesMut, &T),
    ) {
        buffer.count(self.flexible, topics.map(<[_]>::len));
        for (topic, partitions) in topics.unwrap_or_default() {
            self.write(buffer, Some(topic));
            buffer.count(self.flexible, Some(partitions.len()));
            partitions.iter().for_each(|one| partition(buffer, one));
            no_tags(buffer, self.flexible);
        }
    }

    /// Writes a topic. One without the name or id that the version needs becomes the empty name or the zero id.
    pub(super) fn write(self, buffer: &mut BytesMut, topic: Option<&TopicRef>) {
        match (self.ids, topic) {
            (true, Some(TopicRef::Id(id))) => buffer.uuid(id.0),
            (true, _) => buffer.uuid(uuid::Uuid::nil()),
            (false, Some(TopicRef::Name(name))) => buffer.nullable_string(self.flexible, Some(name)),
            (false, _) => buffer.nullable_string(self.flexible, Some("")),
        }
    }
}

/// Topics with the partitions of each.
pub(super) type Grouped<T> = Vec<(TopicRef, Vec<T>)>;

/// Reads the arrays of topics, each with an array of partitions, of one message.
pub(super) struct TopicArrays<'a> {
    body: &'a Bytes,
    format: TopicFormat,
    /// The number of topics and partitions that the message may still have.
    left: usize,
}

impl<'a> TopicArrays<'a> {
    pub(super) fn new(body: &'a Bytes, format: TopicFormat) -> Self {
        Self { body, format, left: ELEMENTS_MAX }
    }

    /// For a response that may have more partitions than its request.
    pub(super) fn of_response(body: &'a Bytes, format: TopicFormat) -> Self {
        Self { body, format, left: RESPONSE_ELEMENTS_MAX }
    }

    /// Counts further elements of the message.
    pub(super) fn reserve(&mut self, count: usize) -> Result<(), Malformed> {
        self.left = self.left.checked_sub(count).ok_or(Malformed::TooManyElements)?;
        Ok(())
    }

    /// Reads an array. Calls `partition` for each partition, whose minimum size is `partition_min`.
    pub(super) fn read<'r>(
        &mut self,
        reader: &mut Reader<'r>,
        partition_min: usize,
        mut partition: impl FnMut(&TopicRef, &mut Reader<'r>) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let flexible = self.format.flexible;
        for _ in 0..reader.count(flexible, self.format.element_min())? {
            let topic = self.format.read(reader, self.body)?;
            let count = self.partition_count(reader, partition_min)?;
            // The name is compared for each partition.
            self.reserve(count * topic.extra_elements())?;
            for _ in 0..count {
                partition(&topic, reader)?;
            }
            reader.skip_tags(flexible)?;
        }
        Ok(())
    }

    /// As [`TopicArrays::read`], with the partitions of each topic together. `None` for null.
    pub(super) fn read_grouped<'r, T>(
        &mut self,
        reader: &mut Reader<'r>,
        partition_min: usize,
        mut partition: impl FnMut(&mut Reader<'r>) -> Result<T, Malformed>,
    ) -> Result<Option<Grouped<T>>, Malformed> {
        let flexible = self.format.flexible;
        let Some(count) = reader.nullable_count(flexible, self.format.element_min())? else {
            return Ok(None);
        };
        let mut topics = Vec::new();
        for _ in 0..count {
            let topic = self.format.read(reader, self.body)?;
            let count = self.partition_count(reader, partition_min)?;
            let partitions: Result<Vec<T>, Malformed> = (0..count).map(|_| partition(reader)).collect();
            reader.skip_tags(flexible)?;
            topics.push((topic, partitions?));
        }
        Ok(Some(topics))
    }

    fn partition_count(&mut self, reader: &mut Reader<'_>, partition_min: usize) -> Result<usize, Malformed> {
        let count = reader.count(self.format.flexible, partition_min)?;
        self.reserve(count + 1)?;
        Ok(count)
    }
}

/// Returns `text`, a part of `body`, as a slice that shares its buffer.
pub(super) fn read_string(body: &Bytes, text: &str) -> Result<StrBytes, Malformed> {
    StrBytes::from_utf8(body.slice_ref(text.as_bytes())).map_err(|_| Malformed::NotUtf8)
}
