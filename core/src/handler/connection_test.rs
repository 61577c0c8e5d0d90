use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, PRODUCE_ADVERTISED_MIN},
    bodies::{
        ApiVersionsRequest, DescribeClusterRequest, MetadataRequest, metadata_request::MetadataRequestTopic,
        text, topic_name,
    },
    errors::ErrorCode,
    primitives::Reader,
};
use tokio::io::AsyncWriteExt as _;

use super::super::{
    Handlers,
    testing::{Bench, LIMITS, Peer, broker, framed},
};
use crate::{
    broker::{Broker, BrokerConfig},
    metadata::image::DurabilityLevel,
};

fn api_versions() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"))
}

#[tokio::test]
async fn pipelined_requests_get_responses_in_order() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    let mut bytes = Vec::new();
    for id in 0..2000i32 {
        let frame = framed(ApiKey::API_VERSIONS, 0, id, &[]);
        bytes.extend(i32::try_from(frame.len()).unwrap().to_be_bytes());
        bytes.extend(frame);
    }
    let (read, mut write) = tokio::io::split(peer.0);
    let send = async {
        write.write_all(&bytes).await.unwrap();
        write
    };
    let receive = async {
        let mut frames = quorate_protocol::frame::FrameReader::new(read, 1 << 20, None);
        for id in 0..2000i32 {
            let frame = frames.next().await.unwrap().unwrap();
            assert_eq!(Reader::new(&frame.bytes).i32(), Ok(id));
        }
    };
    tokio::join!(send, receive);
    peer = Peer::connect(&handlers, "PLAINTEXT");
    assert_eq!(peer.call(&api_versions(), 4).await.error_code, 0);
}

#[tokio::test]
async fn api_versions_lists_the_dispatched_apis_without_internal_ones() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    for version in 0..=4 {
        let requested = if version >= 3 { api_versions() } else { ApiVersionsRequest::default() };
        let response = peer.call(&requested, version).await;
        let keys: Vec<i16> = response.api_keys.iter().map(|api| api.api_key).collect();
        let groups = [
            8, 9, 10, 11, 12, 13, 14, 15, 16, 42, 47, 68, 69, 76, 77, 78, 79, 83, 84, 85, 86, 87, 88, 89, 90,
            91, 92, 93,
        ];
        let (of_groups, others): (Vec<i16>, Vec<i16>) = keys.iter().partition(|key| groups.contains(key));
        assert_eq!(of_groups, groups);
        assert_eq!(
            others,
            [
                0, 1, 2, 3, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36,
                37, 38, 39, 40, 41, 43, 44, 45, 46, 48, 49, 50, 51, 55, 57, 60, 61, 64, 65, 66, 74, 75, 80,
                81, 94
            ]
        );
        assert_eq!(response.api_keys[0].min_version, PRODUCE_ADVERTISED_MIN);
        let features: Vec<&str> =
            response.supported_features.iter().map(|feature| feature.name.as_str()).collect();
        match version {
            0..3 => assert!(features.is_empty()),
            3 => assert_eq!(features, ["metadata.version"]),
            _ => assert_eq!(
                features,
                [
                    "group.version",
                    "kraft.version",
                    "metadata.version",
                    "quorate.metadata.version",
                    "quorate.mirror.version",
                    "share.version",
                    "streams.version",
                    "transaction.version"
                ]
            ),
        }
        assert_eq!(
            response.finalized_features_epoch, -1,
            "nothing is final before the cluster is bootstrapped"
        );
    }
}

#[tokio::test]
async fn an_unknown_version_of_api_versions_returns_the_supported_range() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    for version in [6, 99, -7, i16::MAX] {
        peer.send(ApiKey::API_VERSIONS, version, 5, b"whatever").await;
        let response = peer.receive().await.unwrap();
        assert_eq!(response, Bytes::from_static(&[0, 0, 0, 5, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5]));
    }
}

#[tokio::test]
async fn api_versions_5_checks_the_cluster_and_node_id() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    // Name and version of the software, cluster, node, no tags.
    for (cluster, node, error) in [
        (&[0][..], -1, ErrorCode::NONE),
        (&[0], 1, ErrorCode::INVALID_REQUEST),
        // This node does not know its cluster yet.
        (&[2, b'x'], 9, ErrorCode::NONE),
    ] {
        let body = [&[2, b'j', 2, b'1'][..], cluster, &i32::to_be_bytes(node), &[0]].concat();
        peer.send(ApiKey::API_VERSIONS, 5, 5, &body).await;
        let response = peer.receive().await.unwrap();
        assert_eq!(i16::from_be_bytes([response[4], response[5]]), error.0);
    }
}

#[tokio::test]
async fn a_client_with_an_invalid_name_is_rejected() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    for name in ["", "-a", "a b", "é"] {
        let response = peer.call(&api_versions().with_client_software_name(text(name)), 3).await;
        assert_eq!(response.error_code, ErrorCode::INVALID_REQUEST.0, "{name}");
    }
}

#[tokio::test]
async fn an_unsupported_request_closes_the_connection() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    for (listener, key, version) in [
        ("PLAINTEXT", 0, 2),
        ("PLAINTEXT", 0, 14),
        ("PLAINTEXT", 3, 14),
        ("PLAINTEXT", 999, 0),
        ("PLAINTEXT", -1, 0),
        ("PLAINTEXT", 63, 0),
        ("PLAINTEXT", 32000, 0),
        ("PLAINTEXT", 32002, 0),
        ("PLAINTEXT", 32003, 0),
        ("PLAINTEXT", 32004, 1),
        ("PLAINTEXT", 32005, 1),
        ("PLAINTEXT", 32006, 1),
        ("PLAINTEXT", 32007, 0),
        ("CONTROLLER", 32008, 0),
        ("CONTROLLER", 3, 1),
    ] {
        let mut peer = Peer::connect(&handlers, listener);
        peer.send(ApiKey(key), version, 1, &[]).await;
        assert_eq!(peer.receive().await, None, "{listener} {key} {version}");
    }
}

#[tokio::test(start_paused = true)]
async fn before_the_image_is_loaded_metadata_is_delayed_and_then_closed() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let named = vec![MetadataRequestTopic::default().with_name(Some(topic_name("t")))];
    for (version, topics) in [(0, Some(vec![])), (1, None), (13, None), (13, Some(named))] {
        let mut peer = Peer::connect(&handlers, "PLAINTEXT");
        let mut body = bytes::BytesMut::new();
        let request = MetadataRequest::default().with_topics(topics);
        quorate_protocol::bodies::encode(&mut body, &request, ApiKey::METADATA, version).unwrap();
        peer.send(ApiKey::METADATA, version, 1, &body).await;
        assert_eq!(peer.receive().await, None, "v{version}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_connections_and_unfinished_requests_end() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut silent = Peer::connect(&handlers, "PLAINTEXT");
    let mut unfinished = Peer::connect(&handlers, "PLAINTEXT");
    unfinished.0.write_all(&[0, 0]).await.unwrap();
    let begun = tokio::time::Instant::now();
    assert_eq!(unfinished.receive().await, None);
    assert!(begun.elapsed() < Duration::from_secs(90));
    assert_eq!(silent.receive().await, None);
    assert!(begun.elapsed() > Duration::from_secs(599));
}

#[tokio::test(start_paused = true)]
async fn a_connection_with_occasional_requests_is_not_idle() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    for _ in 0..30 {
        assert_eq!(peer.call(&api_versions(), 4).await.error_code, 0);
        handlers.broker.runtime.clock.sleep(Duration::from_secs(60)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_closed_within_a_second_of_its_time() {
    let idle = Some(Duration::from_secs(15));
    let handlers = Handlers::with_limits(broker(), super::super::Limits { idle, ..LIMITS });
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    handlers.broker.runtime.clock.sleep(Duration::from_millis(3_500)).await;
    peer.call(&api_versions(), 4).await;
    let begun = tokio::time::Instant::now();
    assert_eq!(peer.receive().await, None);
    let waited = begun.elapsed();
    assert!((Duration::from_secs(15)..Duration::from_secs(16)).contains(&waited), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_stays_open_without_an_idle_timeout() {
    let usual = broker();
    let handlers_with = |idle: &str| {
        let file = [("connections.max.idle.ms".to_owned(), idle.to_owned())].into();
        let config = BrokerConfig { file, ..usual.config.clone() };
        Handlers::new(Broker::new(config, usual.runtime.clone()))
    };
    let week = Duration::from_secs(7 * 86_400);
    for (idle, stays) in [("-1", true), ("3600000", false)] {
        let mut silent = Peer::connect(&handlers_with(idle), "PLAINTEXT");
        let ended = usual.runtime.clock.timeout(week, silent.receive()).await;
        assert_eq!(ended.is_err(), stays, "{idle}");
    }
}

#[tokio::test]
async fn describe_cluster_requires_the_broker_endpoint_type() {
    let bench = Bench::new(DurabilityLevel::Synced, &[1]);
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for (kind, error) in [
        (1, ErrorCode::NONE),
        (2, ErrorCode::MISMATCHED_ENDPOINT_TYPE),
        (7, ErrorCode::UNSUPPORTED_ENDPOINT_TYPE),
    ] {
        let response = peer.call(&DescribeClusterRequest::default().with_endpoint_type(kind), 2).await;
        assert_eq!(response.error_code, error.0);
    }
}
