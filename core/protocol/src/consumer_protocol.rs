//! The messages that consumers of the classic protocol exchange through the coordinator: Kafka's ConsumerProtocolSubscription
//! and ConsumerProtocolAssignment. Each new version only appends fields.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use bytes::{BufMut as _, Bytes, BytesMut};

use super::primitives::{Malformed, Reader, Writer as _};

/// The newest version.
const VERSION_MAX: i16 = 3;

/// Partitions by the name of their topic.
pub type TopicPartitions = BTreeMap<String, Vec<i32>>;

/// Divides the partitions of a topic among its subscribers as the assignor `range` does. The first ones get one partition
/// more if the number is not divisible.
pub fn ranges(partitions: i32, subscribers: usize) -> impl Iterator<Item = Range<i32>> {
    let count = i32::try_from(subscribers).unwrap_or(0);
    let start = move |number: i32| partitions / count * number + number.min(partitions % count);
    (0..count).map(move |number| start(number)..start(number + 1))
}

/// The subscription of a consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub version: i16,
    pub topics: BTreeSet<Arc<str>>,
    /// The partitions that the consumer has.
    pub owned: TopicPartitions,
    pub rack: Option<Arc<str>>,
}

/// The assignment of a consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    pub partitions: TopicPartitions,
    /// The assignment contains data that only its assignor can read.
    pub has_user_data: bool,
}

impl Subscription {
    /// # Errors
    /// If the message is malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let (version, topics) = read_version_and_topics(&mut reader)?;
        let mut subscription = Self { version, topics, ..Self::default() };
        reader.nullable_bytes(false)?;
        if version >= 1 {
            subscription.owned = read_partitions(&mut reader)?;
        }
        if version >= 2 {
            reader.i32()?;
        }
        if version >= 3 {
            subscription.rack = reader.nullable_string(false)?.map(Arc::from);
        }
        Ok(subscription)
    }

    /// Decodes the topics alone. Some clients send a version without all of its later fields.
    ///
    /// # Errors
    /// If the message is malformed.
    pub fn decode_topics(bytes: &[u8]) -> Result<BTreeSet<Arc<str>>, Malformed> {
        read_version_and_topics(&mut Reader::new(bytes)).map(|(_, topics)| topics)
    }

    /// Encodes the topics in version 0.
    #[must_use]
    pub fn encode_topics(topics: &[&str]) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.count(false, Some(topics.len()));
        topics.iter().for_each(|topic| buffer.nullable_string(false, Some(topic)));
        buffer.nullable_bytes(false, None);
        buffer.freeze()
    }
}

impl Assignment {
    /// Decodes an assignment. No bytes are the assignment of a member that has not received one yet.
    ///
    /// # Errors
    /// If the message is malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let mut reader = Reader::new(bytes);
        reader.i16()?;
        let partitions = read_partitions(&mut reader)?;
        let has_user_data = reader.nullable_bytes(false)?.is_some_and(|data| !data.is_empty());
        Ok(Self { partitions, has_user_data })
    }

    /// Encodes an assignment in the version of the consumer's subscription.
    #[must_use]
    pub fn encode(version: i16, partitions: &TopicPartitions) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(version.clamp(0, VERSION_MAX));
        buffer.count(false, Some(partitions.len()));
        for (topic, indexes) in partitions {
            buffer.nullable_string(false, Some(topic));
            buffer.count(false, Some(indexes.len()));
            indexes.iter().for_each(|index| buffer.put_i32(*index));
        }
        buffer.nullable_bytes(false, None);
        buffer.freeze()
    }
}

fn read_version_and_topics(reader: &mut Reader<'_>) -> Result<(i16, BTreeSet<Arc<str>>), Malformed> {
    let version = reader.i16()?;
    let count = reader.count(false, 2)?;
    let topics = (0..count).map(|_| reader.string(false).map(Arc::from)).collect::<Result<_, Malformed>>()?;
    Ok((version, topics))
}

fn read_partitions(reader: &mut Reader<'_>) -> Result<TopicPartitions, Malformed> {
    let mut partitions = TopicPartitions::new();
    for _ in 0..reader.count(false, 6)? {
        let topic = reader.string(false)?.to_owned();
        let count = reader.count(false, 4)?;
        let indexes = (0..count).map(|_| reader.i32()).collect::<Result<Vec<i32>, Malformed>>()?;
        partitions.entry(topic).or_default().extend(indexes);
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_and_assignments_have_the_format_of_kafkas_consumers() {
        let subscription = Subscription::encode_topics(&["t"]);
        assert_eq!(*subscription, *b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff");
        let topics = BTreeSet::from(["t".into()]);
        assert_eq!(Subscription::decode_topics(&subscription), Ok(topics.clone()));
        assert_eq!(Subscription::decode(&subscription).map(|subscription| subscription.topics), Ok(topics));
        let partitions = TopicPartitions::from([("t".to_owned(), vec![0, 2])]);
        let assignment = Assignment::encode(0, &partitions);
        assert_eq!(*assignment, *b"\0\0\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x02\xff\xff\xff\xff");
        assert_eq!(Assignment::decode(&assignment), Ok(Assignment { partitions, has_user_data: false }));
        assert_eq!(Assignment::decode(b""), Ok(Assignment::default()));
        assert!(Assignment::decode(b"\0\0\x7f\xff\xff\xff").is_err());
    }
}
