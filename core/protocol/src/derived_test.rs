//! Compares the derived codecs with those of `kafka_protocol`, in the versions that it has.

use std::fmt::Debug;

use kafka_protocol::{messages, protocol::Request};

use super::*;
use crate::{
    apis::ApiKey,
    bodies::{
        self, ShareFetchRequest, StreamsGroupHeartbeatRequest, WriteShareGroupStateRequest, text,
        write_share_group_state_request::{PartitionData, WriteStateData},
    },
    own_bodies::{Decodable, Encodable, Message},
    schemas,
};

fn encoded(message: &impl Encodable, version: i16) -> Bytes {
    let mut buffer = BytesMut::new();
    message.encode(&mut buffer, version).unwrap();
    assert_eq!(message.compute_size(version).unwrap(), buffer.len());
    buffer.freeze()
}

fn assert_same<Own, Theirs>(key: ApiKey, layout: Layout)
where
    Own: Encodable + Decodable + Debug + PartialEq,
    Theirs: Encodable + Decodable + Message,
{
    bodies::tests::for_each_sample(key, layout, |intact, _, version| {
        let own = Own::decode(&mut intact.clone(), version).unwrap();
        let again = encoded(&own, version);
        assert_eq!(Own::decode(&mut again.clone(), version).unwrap(), own, "{key} {version}");
        if version <= Theirs::VERSIONS.max {
            let theirs = Theirs::decode(&mut again.clone(), version).unwrap();
            assert_eq!(encoded(&theirs, version), again, "{key} {version}");
        }
    });
}

fn assert_both<Own, Theirs>()
where
    Own: Request<Response: Debug + PartialEq> + Debug + PartialEq,
    Theirs: Request,
{
    let key = ApiKey(Own::KEY);
    assert_same::<Own, Theirs>(key, schemas::request(key).unwrap());
    assert_same::<Own::Response, Theirs::Response>(key, schemas::response(key).unwrap());
}

#[test]
fn the_versions_of_the_crate_have_the_same_encoding() {
    assert_both::<ShareFetchRequest, messages::ShareFetchRequest>();
    assert_both::<bodies::ShareAcknowledgeRequest, messages::ShareAcknowledgeRequest>();
    assert_both::<WriteShareGroupStateRequest, messages::WriteShareGroupStateRequest>();
    assert_both::<bodies::ReadShareGroupStateSummaryRequest, messages::ReadShareGroupStateSummaryRequest>();
    assert_both::<bodies::DescribeShareGroupOffsetsRequest, messages::DescribeShareGroupOffsetsRequest>();
}

#[test]
fn nested_and_nullable_values_are_encoded_as_they_were_decoded() {
    let key = ApiKey::STREAMS_GROUP_HEARTBEAT;
    bodies::tests::for_each_sample(key, schemas::request(key).unwrap(), |intact, _, version| {
        let request: StreamsGroupHeartbeatRequest = bodies::decode_request(intact.clone(), version).unwrap();
        assert_eq!(encoded(&request, version), intact);
    });
}

#[test]
fn a_field_that_the_version_lacks_has_its_default_and_a_tag_is_sent_only_if_set() {
    let request = |partition| {
        let topic = WriteStateData::default().with_partitions(vec![partition]);
        WriteShareGroupStateRequest::default().with_topics(vec![topic])
    };
    let plain = request(PartitionData::default().with_delivery_complete_count(7));
    let tagged = request(PartitionData::default().with_delivery_complete_count(7).with_replaces(true));
    let decoded = |request, version| {
        bodies::decode_request::<WriteShareGroupStateRequest>(encoded(request, version), version).unwrap()
    };
    assert_eq!(decoded(&plain, 0).topics[0].partitions[0].delivery_complete_count, -1);
    assert_eq!([decoded(&plain, 1), decoded(&tagged, 1)], [plain.clone(), tagged.clone()]);
    // Two bytes of the tag, its length and its value.
    assert_eq!(encoded(&tagged, 1).len(), encoded(&plain, 1).len() + 4);
    assert!(plain.encode(&mut BytesMut::new(), 2).is_err());
}

#[test]
fn null_is_rejected_unless_the_field_permits_it_and_a_long_string_is_truncated() {
    assert_eq!(
        bodies::decode_request::<WriteShareGroupStateRequest>(vec![0, 1, 0].into(), 0),
        Err(Malformed::Value)
    );
    let request = ShareFetchRequest::default().with_member_id(Some(text("ä".repeat(20_000))));
    let decoded: ShareFetchRequest = bodies::decode_request(encoded(&request, 2), 2).unwrap();
    assert_eq!((decoded.group_id, decoded.member_id), (None, Some(text("ä".repeat(16_383)))));
}

#[test]
fn separate_records_take_the_places_of_the_byte_arrays() {
    let key = ApiKey::SHARE_FETCH;
    bodies::tests::for_each_sample(key, schemas::response(key).unwrap(), |intact, _, version| {
        let mut response = bodies::decode_response::<ShareFetchRequest>(intact.clone(), version).unwrap();
        let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        let records = partitions.map(|partition| std::mem::take(&mut partition.records).into()).collect();
        let mut frame = OutgoingFrame::new();
        response.encode_with_records(records, &mut frame, version);
        assert_eq!(frame.into_bytes().unwrap(), intact);
    });
}
