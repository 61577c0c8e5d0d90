//! Small messages whose newest version `kafka_protocol` lacks. All of these versions are flexible.

use bytes::{BufMut as _, BytesMut};
use quorate_consensus::ids::NodeId;

use super::{
    apis::ApiKey,
    bodies::{
        self, AddRaftVoterRequest, DeleteGroupsResponse, DescribeLogDirsResponse,
        add_raft_voter_request::Listener, describe_log_dirs_response::DescribeLogDirsTopic, text,
    },
    errors::ErrorCode,
    primitives::{Malformed, Reader, Writer as _},
};

/// The number of tagged fields that ends a struct without any.
const NO_TAGS: u8 = 0;

/// Decodes AddRaftVoter 1 without `ack_when_committed`, which only permits an earlier response.
pub fn decode_add_raft_voter_v1(body: &[u8]) -> Result<AddRaftVoterRequest, Malformed> {
    bodies::check_request(ApiKey::ADD_RAFT_VOTER, body, 1)?;
    let mut reader = Reader::new(body);
    let mut request = AddRaftVoterRequest::default()
        .with_cluster_id(reader.nullable_string(true)?.map(text))
        .with_timeout_ms(reader.i32()?)
        .with_voter_id(reader.i32()?)
        .with_voter_directory_id(reader.uuid()?);
    for _ in 0..reader.count(true, 1)? {
        let listener = Listener::default()
            .with_name(text(reader.string(true)?))
            .with_host(text(reader.string(true)?))
            .with_port(reader.i16()?.cast_unsigned());
        reader.skip_tags(true)?;
        request.listeners.push(listener);
    }
    Ok(request)
}

/// Encodes DeleteGroups 3. Its error messages are null: Kafka has them only for streams groups.
pub fn encode_delete_groups_v3(buffer: &mut BytesMut, response: &DeleteGroupsResponse) {
    buffer.put_i32(response.throttle_time_ms);
    structs(buffer, &response.results, |buffer, result| {
        buffer.nullable_string(true, Some(&result.group_id));
        buffer.put_i16(result.error_code);
        buffer.nullable_string(true, None);
    });
    buffer.put_u8(NO_TAGS);
}

/// Encodes DescribeLogDirs 5 without a cordoned directory.
pub fn encode_describe_log_dirs_v5(buffer: &mut BytesMut, response: &DescribeLogDirsResponse) {
    encode_describe_log_dirs_v5_with(buffer, response, &|_| false);
}

/// Encodes DescribeLogDirs 5. `is_cordoned` takes the path of a directory.
pub fn encode_describe_log_dirs_v5_with(
    buffer: &mut BytesMut,
    response: &DescribeLogDirsResponse,
    is_cordoned: &dyn Fn(&str) -> bool,
) {
    buffer.put_i32(response.throttle_time_ms);
    buffer.put_i16(response.error_code);
    structs(buffer, &response.results, |buffer, directory| {
        buffer.put_i16(directory.error_code);
        buffer.nullable_string(true, Some(&directory.log_dir));
        structs(buffer, &directory.topics, encode_log_dir_topic);
        buffer.put_i64(directory.total_bytes);
        buffer.put_i64(directory.usable_bytes);
        buffer.bool(is_cordoned(&directory.log_dir));
    });
    buffer.put_u8(NO_TAGS);
}

fn encode_log_dir_topic(buffer: &mut BytesMut, topic: &DescribeLogDirsTopic) {
    buffer.nullable_string(true, Some(&topic.name));
    structs(buffer, &topic.partitions, |buffer, partition| {
        buffer.put_i32(partition.partition_index);
        buffer.put_i64(partition.partition_size);
        buffer.put_i64(partition.offset_lag);
        buffer.bool(partition.is_future_key);
    });
}

/// Decodes UnregisterController 0.
pub fn decode_unregister_controller(body: &[u8]) -> Result<NodeId, Malformed> {
    bodies::check_request(ApiKey::UNREGISTER_CONTROLLER, body, 0)?;
    Reader::new(body).i32().map(NodeId)
}

/// Encodes UnregisterController 0, without a throttle time.
pub fn encode_unregister_controller(buffer: &mut BytesMut, error: ErrorCode, message: Option<&str>) {
    buffer.put_i32(0);
    buffer.put_i16(error.0);
    buffer.nullable_string(true, message);
    buffer.put_u8(NO_TAGS);
}

/// Writes an array of structs without tagged fields.
pub(super) fn structs<T>(buffer: &mut BytesMut, elements: &[T], encode: impl Fn(&mut BytesMut, &T)) {
    buffer.count(true, Some(elements.len()));
    for element in elements {
        encode(buffer, element);
        buffer.put_u8(NO_TAGS);
    }
}
