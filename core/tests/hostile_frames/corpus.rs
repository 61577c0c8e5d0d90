//! The seeds of the fuzz test.

use bytes::BytesMut;
use quorate_consensus::ids::{LogIndex, NodeId, TopicId};
use quorate_core::protocol::{
    accept_loss::AcceptLossRequest,
    apis::{Api, ApiKey},
    bodies::*,
    counts::DescribeCountsRequest,
    generations::*,
    header,
    history::DescribeHistoryRequest,
    lost_topics::{AdoptTopicsRequest, ListLogsRequest},
    mirror::*,
    observe::ObserveRequest,
    primitives::Reader,
    restore_topic::RestoreTopicRequest,
    status::{DescribeStatusRequest, PartitionName, TopicSearch},
    tiers::DescribeTiersRequest,
};

use super::{
    node::{Node, framed, hello},
    share_groups, streams_groups,
};

/// A request body.
pub(crate) struct Seed {
    pub(crate) body: Vec<u8>,
    /// False if the client may have appended bytes, as librdkafka does.
    pub(crate) is_exact: bool,
}

pub(crate) fn seeds(node: &Node, api: &Api, version: i16, topic: TopicId) -> Vec<Seed> {
    if let Some(body) = between_nodes(node, api.key, version) {
        return vec![Seed { body: body.to_vec(), is_exact: true }];
    }
    let corpus =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hostile_frames/corpus.txt"))
            .unwrap();
    let start = format!("{} {version} ", api.key.0);
    let lines = corpus.lines().filter_map(|line| line.strip_prefix(&start)?.split_once(' '));
    let seed = |(source, request): (&str, &str)| {
        let request = request.replace("{topic}", &topic.0.simple().to_string());
        let frame = from_hexadecimal(&format!("{:04x}{version:04x}00000000{request}", api.key.0));
        let mut reader = Reader::new(&frame);
        header::decode_request(&mut reader).unwrap();
        Seed { body: reader.rest().to_vec(), is_exact: source == "scenarios" }
    };
    // Unlike recorded requests, these find the state of their group.
    let built =
        share_groups::seed(api.key, version, topic).or_else(|| streams_groups::seed(api.key, version));
    lines.map(seed).chain(built.map(|body| Seed { body: body.to_vec(), is_exact: true })).collect()
}

fn from_hexadecimal(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

/// A request of an API that Kafka's clients do not use.
fn between_nodes(node: &Node, key: ApiKey, version: i16) -> Option<BytesMut> {
    let (id, epoch) = (BrokerId(1), node.started.broker().broker_epoch().0);
    let mut body = BytesMut::new();
    match key {
        ApiKey::ALTER_PARTITION => {
            let partitions = vec![alter_partition_request::PartitionData::default()];
            let topic = alter_partition_request::TopicData::default().with_partitions(partitions);
            let request = AlterPartitionRequest::default().with_broker_id(id).with_broker_epoch(epoch);
            body = encoded(&request.with_topics(vec![topic]), version);
        }
        ApiKey::ENVELOPE => {
            let inner = framed(ApiKey::ELECT_LEADERS, 2, 1, &encoded(&ElectLeadersRequest::default(), 2));
            body = encoded(&EnvelopeRequest::default().with_request_data(inner.freeze()), version);
        }
        ApiKey::BROKER_REGISTRATION => {
            let listeners = vec![broker_registration_request::Listener::default()];
            body = encoded(
                &BrokerRegistrationRequest::default().with_broker_id(id).with_listeners(listeners),
                version,
            );
        }
        ApiKey::BROKER_HEARTBEAT => {
            body = encoded(
                &BrokerHeartbeatRequest::default().with_broker_id(id).with_broker_epoch(epoch),
                version,
            );
        }
        ApiKey::ALLOCATE_PRODUCER_IDS => {
            body = encoded(
                &AllocateProducerIdsRequest::default().with_broker_id(id).with_broker_epoch(epoch),
                version,
            );
        }
        ApiKey::HELLO => hello(node).encode(&mut body),
        ApiKey::OBSERVE => {
            ObserveRequest { after: LogIndex(1), max_bytes: 1000, wait_ms: 0, chunk: None, generation: None }
                .encode(&mut body)
        }
        ApiKey::DESCRIBE_GENERATION => body = encoded(&DescribeGenerationRequest {}, version),
        ApiKey::FETCH_IMAGE => body = encoded(&FetchImageRequest {}, version),
        ApiKey::BACKUP_IMAGE => body = encoded(&BackupImageRequest {}, version),
        ApiKey::SWITCH_BACKEND => {
            let (backend, nodes) = ("other".to_owned(), vec![NodeId(2)]);
            body = encoded(&SwitchBackendRequest { backend, nodes, ..Default::default() }, version);
        }
        ApiKey::LIST_LOGS => {
            let mut request = ListLogsRequest::default();
            request.topics = vec!["topic".to_owned()];
            body = encoded(&request, version);
        }
        ApiKey::ADOPT_TOPICS => {
            let mut request = AdoptTopicsRequest::default();
            (request.topics, request.without) = (vec!["topic".to_owned()], vec![NodeId(2)]);
            body = encoded(&request, version);
        }
        ApiKey::DESCRIBE_STATUS => {
            let search = TopicSearch { text: "t".to_owned(), limit: 9, ..Default::default() };
            let usage_of = vec!["topic".to_owned()];
            let sizes_of = vec![PartitionName { topic: "topic".to_owned(), index: 0 }];
            body =
                encoded(&DescribeStatusRequest { include_node: false, search, usage_of, sizes_of }, version);
        }
        _ => return of_mirrors(key, version),
    }
    Some(body)
}

fn of_mirrors(key: ApiKey, version: i16) -> Option<BytesMut> {
    // In protobuf, a first field with the text "s": the name of a source.
    let named = || b"\x0a\x01s".as_slice().into();
    Some(match key {
        ApiKey::DESCRIBE_MIRRORS => {
            let mut request = DescribeMirrorsRequest::default();
            request.mirror = "s".to_owned();
            encoded(&request, version)
        }
        ApiKey::CHECK_MIRROR => {
            let mut request = CheckMirrorRequest::default();
            request.spec = named();
            encoded(&request, version)
        }
        ApiKey::ALTER_MIRROR => {
            let mut request = AlterMirrorRequest::default();
            request.request = named();
            encoded(&request, version)
        }
        ApiKey::REPORT_MIRROR => encoded(&ReportMirrorRequest::default(), version),
        ApiKey::ACCEPT_LOSS => encoded(&AcceptLossRequest::default(), version),
        ApiKey::IMPORT_USERS => encoded(&ImportUsersRequest::default(), version),
        _ => return of_tiers(key, version),
    })
}

fn of_tiers(key: ApiKey, version: i16) -> Option<BytesMut> {
    Some(match key {
        ApiKey::DESCRIBE_TIERS => {
            let mut request = DescribeTiersRequest::default();
            request.topics = vec!["topic".to_owned()];
            request.partitions = vec![PartitionName { topic: "topic".to_owned(), index: 0 }];
            encoded(&request, version)
        }
        ApiKey::DESCRIBE_COUNTS => {
            let mut request = DescribeCountsRequest::default();
            request.topics = vec!["topic".to_owned()];
            request.partitions = vec![PartitionName { topic: "topic".to_owned(), index: 0 }];
            encoded(&request, version)
        }
        ApiKey::DESCRIBE_HISTORY => {
            let mut request = DescribeHistoryRequest::default();
            (request.topic, request.group) = (Some("topic".to_owned()), Some("group".to_owned()));
            encoded(&request, version)
        }
        ApiKey::RESTORE_TOPIC => {
            let mut request = RestoreTopicRequest::default();
            (request.topic, request.new_name) = ("deleted".to_owned(), "restored".to_owned());
            encoded(&request, version)
        }
        _ => return None,
    })
}

pub(crate) fn encoded<R: RequestBody>(request: &R, version: i16) -> BytesMut {
    let mut body = BytesMut::new();
    encode(&mut body, request, ApiKey(R::KEY), version).unwrap();
    body
}
