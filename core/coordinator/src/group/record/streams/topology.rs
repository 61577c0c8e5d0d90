//! The topology of a streams group. The lists of regular expressions are empty, because heartbeats with them are refused.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::{Malformed, Reader, Writer as _};

use super::fields::{
    begin_value, read_array, read_key_values, read_string, write_array, write_key_values, write_string,
};
use crate::group::{
    record::fields::{RecordError, versioned},
    topology::{CopartitionGroup, InternalTopic, Subtopology, Topology},
};

pub(super) fn encode(topology: &Topology) -> Bytes {
    let write_names = |buffer: &mut BytesMut, names: &[Arc<str>]| {
        write_array(buffer, names, |buffer, name| write_string(buffer, name));
    };
    let mut buffer = begin_value();
    buffer.put_i32(topology.epoch);
    write_array(&mut buffer, &topology.subtopologies, |buffer, subtopology| {
        write_string(buffer, &subtopology.id);
        write_names(buffer, &subtopology.source_topics);
        write_names(buffer, &[]);
        write_array(buffer, &subtopology.changelog_topics, write_topic);
        write_names(buffer, &subtopology.repartition_sink_topics);
        write_array(buffer, &subtopology.repartition_source_topics, write_topic);
        write_array(buffer, &subtopology.copartition_groups, |buffer, group| {
            for indexes in [&group.source_topics, &Vec::new(), &group.repartition_source_topics] {
                write_array(buffer, indexes, |buffer, index| buffer.put_i16(*index));
            }
            buffer.unsigned_varint(0);
        });
        buffer.unsigned_varint(0);
    });
    buffer.unsigned_varint(0);
    buffer.freeze()
}

pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Topology, RecordError> {
    let (_, mut reader) = versioned(value, key_type, 0)?;
    let (epoch, subtopologies) = (reader.i32()?, read_array(&mut reader, read_subtopology)?);
    reader.skip_tags(true)?;
    Ok(Topology::new(epoch, subtopologies))
}

fn read_subtopology(reader: &mut Reader<'_>) -> Result<Subtopology, Malformed> {
    let (id, source_topics) = (read_string(reader)?, read_array(reader, read_string)?);
    read_array(reader, read_string)?;
    let subtopology = Subtopology {
        id,
        source_topics,
        changelog_topics: read_array(reader, read_topic)?,
        repartition_sink_topics: read_array(reader, read_string)?,
        repartition_source_topics: read_array(reader, read_topic)?,
        copartition_groups: read_array(reader, read_copartition_group)?,
    };
    reader.skip_tags(true).map(|()| subtopology)
}

fn read_copartition_group(reader: &mut Reader<'_>) -> Result<CopartitionGroup, Malformed> {
    let source_topics = read_array(reader, Reader::i16)?;
    read_array(reader, Reader::i16)?;
    let repartition_source_topics = read_array(reader, Reader::i16)?;
    reader.skip_tags(true).map(|()| CopartitionGroup { source_topics, repartition_source_topics })
}

fn write_topic(buffer: &mut BytesMut, topic: &InternalTopic) {
    write_string(buffer, &topic.name);
    buffer.put_i32(topic.partitions);
    buffer.put_i16(topic.replication_factor);
    write_key_values(buffer, &topic.configs);
    buffer.unsigned_varint(0);
}

fn read_topic(reader: &mut Reader<'_>) -> Result<InternalTopic, Malformed> {
    let topic = InternalTopic {
        name: read_string(reader)?,
        partitions: reader.i32()?,
        replication_factor: reader.i16()?,
        configs: read_key_values(reader)?,
    };
    reader.skip_tags(true).map(|()| topic)
}
