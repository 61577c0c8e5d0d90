//! Finds `throttle_time_ms` in an encoded response, so that quotas need no code in the handler of each API.

use std::time::Duration;

use super::{
    apis::ApiKey,
    outgoing::OutgoingFrame,
    primitives::Reader,
    schema::{self, Layout},
    schemas::{self, notation::layout},
};

// The responses with a codec of their own, as far as their throttle time.
const PRODUCE: Layout = layout! {
    topics: [{
        name(..=12): string, topic_id(13..): uuid,
        partitions: [{
            index: int32, error_code: int16, base_offset: int64, log_append_time_ms: int64,
            log_start_offset(5..): int64, record_errors(8..): [{ batch_index: int32, message: string }],
            error_message(8..): string,
        }],
    }],
    throttle_time_ms: int32,
};
const FETCH: Layout = layout! { throttle_time_ms: int32 };
const OFFSETS: Layout = layout! { throttle_time_ms(3..): int32 };

/// Converts a throttle time to the value of the field.
#[must_use]
pub fn millis(throttle: Duration) -> i32 {
    i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX)
}

/// Raises the throttle time of a response to at least `throttle`. Returns the previous one; `None` if there is no such field.
pub fn raise(frame: &mut OutgoingFrame, key: ApiKey, version: i16, throttle: Duration) -> Option<Duration> {
    let schema = schemas::find(key).filter(|schema| (schema.min..=schema.max).contains(&version))?;
    let layout = match key {
        ApiKey::PRODUCE => PRODUCE,
        ApiKey::FETCH => FETCH,
        ApiKey::OFFSET_COMMIT | ApiKey::OFFSET_FETCH => OFFSETS,
        _ => schema.response?,
    };
    let mut reader = Reader::new(frame.head());
    let _correlation_id = reader.i32().ok()?;
    reader.skip_tags(schema.has_flexible_response_header(version)).ok()?;
    let mut reader = schema::skip_to_throttle_time(layout, reader, version, schema.is_flexible(version))?;
    let position = reader.position();
    let previous = Duration::from_millis(reader.i32().ok()?.try_into().ok()?);
    if throttle > previous {
        frame.overwrite_head(position, &millis(throttle).to_be_bytes())?;
    }
    Some(previous)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{
        bodies::{self, ApiVersionsResponse, ExpireDelegationTokenResponse, MetadataResponse, text},
        errors::ErrorCode,
        fetch_response::{FetchResponse, FetchedPartition},
        header::{self, InternalFields},
        produce::{ProduceResponse, ProducedPartition},
        topics::TopicRef,
    };

    /// In each version, a raised throttle time must give the bytes that the codec gives.
    fn assert_like_codec(key: ApiKey, version_max: i16, encode: impl Fn(&mut OutgoingFrame, i16, i32)) {
        let schema = schemas::find(key).unwrap();
        for version in schema.min..=version_max {
            let [mut raised, expected] = [7, 70_000].map(|throttle_ms| {
                let (mut frame, flexible) =
                    (OutgoingFrame::new(), schema.has_flexible_response_header(version));
                header::write_response(frame.buffer(), 1, flexible, &InternalFields::default());
                encode(&mut frame, version, throttle_ms);
                frame
            });
            raise(&mut raised, key, version, Duration::from_secs(70));
            raise(&mut raised, key, version, Duration::from_secs(1));
            assert_eq!(raised.into_bytes().unwrap(), expected.into_bytes().unwrap(), "{key} {version}");
        }
    }

    fn assert_generated<B: bodies::Body>(key: ApiKey, version_max: i16, body: impl Fn(i32) -> B) {
        assert_like_codec(key, version_max, |frame, version, throttle_ms| {
            bodies::encode(frame.buffer(), &body(throttle_ms), key, version).unwrap();
        });
    }

    #[test]
    fn the_field_is_found_at_the_start_in_the_middle_and_at_the_end() {
        use kafka_protocol::messages::{OffsetCommitResponse, OffsetFetchResponse};
        assert_generated(ApiKey::METADATA, 13, |ms| MetadataResponse::default().with_throttle_time_ms(ms));
        assert_generated(ApiKey::OFFSET_COMMIT, 9, |ms| {
            OffsetCommitResponse::default().with_throttle_time_ms(ms)
        });
        assert_generated(ApiKey::OFFSET_FETCH, 9, |ms| {
            OffsetFetchResponse::default().with_throttle_time_ms(ms)
        });
        assert_generated(ApiKey::API_VERSIONS, 4, |ms| {
            ApiVersionsResponse::default()
                .with_api_keys(vec![Default::default(); 3])
                .with_throttle_time_ms(ms)
        });
        assert_generated(ApiKey::EXPIRE_DELEGATION_TOKEN, 2, |ms| {
            ExpireDelegationTokenResponse::default().with_throttle_time_ms(ms)
        });
    }

    #[test]
    fn the_field_is_found_in_produce_and_before_the_records_of_fetch() {
        let topic = || TopicRef::Name(text("t"));
        assert_like_codec(ApiKey::PRODUCE, 13, |frame, version, throttle_ms| {
            let partitions =
                (0..2).map(|index| ProducedPartition::failed(topic(), index, ErrorCode::NONE)).collect();
            ProduceResponse { partitions, throttle_ms, ..Default::default() }.encode(frame.buffer(), version);
        });
        assert_like_codec(ApiKey::FETCH, 18, |frame, version, throttle_ms| {
            let mut partition = FetchedPartition::failed(topic(), 0, ErrorCode::NONE);
            partition.records = Bytes::from_static(b"records").into();
            FetchResponse { partitions: vec![partition], throttle_ms, ..Default::default() }
                .encode(frame, version);
        });
    }
}
