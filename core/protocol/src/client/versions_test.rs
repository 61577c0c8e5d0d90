use quorate_consensus::{
    ids::{Offset, TopicId},
    runtime::{Clock, Connection, TaskScope},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use uuid::Uuid;

use super::*;
use crate::{
    bodies::{
        DescribeQuorumRequest, FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest,
        MetadataResponse, api_versions_response::ApiVersion, text,
    },
    fetch::{FetchPartition, FetchRequest},
    header,
    offset_fetch::{FetchedGroup, OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse},
    topics::TopicRef,
};

const TIMEOUT: Duration = Duration::from_secs(5);

/// A broker with the highest versions `offered`. Returns the keys and versions of its requests once the client is dropped.
async fn serve(mut stream: DuplexStream, offered: &[(ApiKey, i16)]) -> Vec<(ApiKey, i16)> {
    let mut received = Vec::new();
    while let Ok(length) = stream.read_u32().await {
        let mut frame = vec![0; length as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let mut reader = Reader::new(&frame);
        let (header, _) = header::decode_request(&mut reader).unwrap();
        let (key, version) = (header.key, header.version);
        let body = Bytes::copy_from_slice(reader.rest());
        let mut response = BytesMut::new();
        let is_flexible = schemas::find(key).unwrap().has_flexible_response_header(version);
        header::write_response(&mut response, header.correlation_id, is_flexible, &InternalFields::default());
        respond(&mut response, (key, version), body, offered);
        stream.write_u32(response.len().try_into().unwrap()).await.unwrap();
        // The client closes the connection at a frame above its limit.
        drop(stream.write_all(&response).await);
        received.push((key, version));
    }
    received
}

fn respond(buffer: &mut BytesMut, (key, version): (ApiKey, i16), body: Bytes, offered: &[(ApiKey, i16)]) {
    match key {
        ApiKey::API_VERSIONS => {
            let api =
                |(key, max): &(ApiKey, i16)| ApiVersion::default().with_api_key(key.0).with_max_version(*max);
            let response = ApiVersionsResponse::default().with_api_keys(offered.iter().map(api).collect());
            match offered.first() {
                Some((ApiKey::API_VERSIONS, max)) if *max < version => bodies::encode(
                    buffer,
                    &response.with_error_code(ErrorCode::UNSUPPORTED_VERSION.0),
                    key,
                    0,
                ),
                _ => bodies::encode(buffer, &response, key, version),
            }
            .unwrap();
        }
        ApiKey::METADATA => bodies::encode(buffer, &MetadataResponse::default(), key, version).unwrap(),
        ApiKey::FIND_COORDINATOR => {
            let host = bodies::decode_request::<FindCoordinatorRequest>(body, version).unwrap().key;
            bodies::encode(buffer, &FindCoordinatorResponse::default().with_host(host), key, version)
                .unwrap();
        }
        ApiKey::OFFSET_FETCH => {
            let group = OffsetFetchRequest::decode(&body, version).unwrap().groups.remove(0).group;
            let topics = vec![(TopicRef::Name(group.clone()), Vec::new())];
            let groups = vec![FetchedGroup { group, error: ErrorCode::NONE, topics }];
            OffsetFetchResponse { groups }.encode(buffer, version);
        }
        // An empty response to Fetch.
        _ => buffer.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0]),
    }
}

fn pair(response_bytes_max: usize) -> (Client, DuplexStream) {
    let ((near, far), tasks) = (tokio::io::duplex(1 << 16), TaskScope::single_threaded());
    let (connection, names) = (Connection::Memory(near), ("old:1", "me"));
    (Client::over_limited(connection, &tasks, Clock::system(), names, response_bytes_max).negotiating(), far)
}

#[tokio::test]
async fn requests_use_the_highest_common_version_and_a_missing_api_keeps_the_connection() {
    let (client, far) = pair(1000);
    let offered = [(ApiKey::API_VERSIONS, 2), (ApiKey::METADATA, 11), (ApiKey::PRODUCE, 2), (ApiKey(900), 1)];
    let requests = async move {
        let error = client.call(&DescribeQuorumRequest::default(), TIMEOUT).await.unwrap_err();
        assert!(error.is_unsupported());
        assert!(error.to_string().starts_with("the broker at old:1 does not support DESCRIBE_QUORUM"));
        client.call(&MetadataRequest::default(), TIMEOUT).await.unwrap();
        assert_eq!(offered.map(|(key, _)| client.version(key)), [Some(2), Some(11), None, None]);
        assert_eq!(client.offered_version(ApiKey(900)), Some(1));
    };
    let ((), received) = tokio::join!(requests, serve(far, &offered));
    assert_eq!(received, [(ApiKey::API_VERSIONS, 3), (ApiKey::API_VERSIONS, 2), (ApiKey::METADATA, 11)]);
}

#[tokio::test]
async fn a_fetch_has_a_version_with_the_names_or_ids_of_its_topics() {
    let id = TopicId(Uuid::from_bytes([3; 16]));
    let request = |topic| FetchRequest {
        partitions: vec![FetchPartition::new(topic, 0, Offset(0), 1)],
        ..FetchRequest::default()
    };
    for (max, expected) in [(12, [12, 12, 12]), (99, [18, 12, 12])] {
        let (client, far) = pair(1000);
        let requests = async move {
            client.negotiate(TIMEOUT).await.unwrap();
            for id in [id, TopicId(Uuid::nil())] {
                client.fetch(&request(client.topic_ref(ApiKey::FETCH, "t", id)), TIMEOUT).await.unwrap();
            }
            client.fetch_by_name(&FetchRequest::default(), TIMEOUT).await.unwrap();
            if max == 12 {
                assert!(
                    client.fetch(&request(TopicRef::Id(id)), TIMEOUT).await.unwrap_err().is_unsupported()
                );
            }
        };
        let offered = [(ApiKey::FETCH, max)];
        let ((), received) = tokio::join!(requests, serve(far, &offered));
        assert_eq!(received[1..], expected.map(|version| (ApiKey::FETCH, version)));
    }
}

#[tokio::test]
async fn an_old_broker_gets_a_request_for_each_group_within_one_size_limit() {
    let (client, far) = pair(2000);
    let requests = async move {
        let names = |count: usize| (0..count).map(|number| text(number.to_string()));
        let found = client.find_coordinators(0, names(50).collect(), TIMEOUT).await.unwrap();
        assert!(found.into_iter().map(|found| (found.key, found.host)).eq(names(50).zip(names(50))));
        let group = |group| OffsetFetchGroup { group, member: None, member_epoch: -1, topics: None };
        let request =
            |count| OffsetFetchRequest { groups: names(count).map(group).collect(), require_stable: true };
        let groups = client.fetch_offsets(&request(50), TIMEOUT).await.unwrap().groups;
        assert!(groups.iter().map(|found| found.group.clone()).eq(names(50)));
        assert!(groups.iter().all(|found| found.topics[0].0 == TopicRef::Name(found.group.clone())));
        let refused = client.fetch_offsets(&request(1000), TIMEOUT).await;
        assert!(matches!(refused, Err(ClientError::Malformed(Malformed::TooManyElements))));
    };
    tokio::select! { biased;
        () = requests => {}
        _ = serve(far, &[(ApiKey::FIND_COORDINATOR, 3), (ApiKey::OFFSET_FETCH, 7)]) => panic!("closed"),
    }
}

#[tokio::test]
async fn a_response_above_the_limit_closes_the_connection_and_is_recognized() {
    let (client, far) = pair(10);
    assert_eq!(client.oversized_response(), None);
    let negotiated = tokio::select! { biased;
        negotiated = client.negotiate(TIMEOUT) => negotiated,
        _ = serve(far, &[]) => panic!("closed"),
    };
    assert!(matches!(negotiated, Err(ClientError::Closed(_))));
    assert_eq!(client.oversized_response(), Some(12));
}
