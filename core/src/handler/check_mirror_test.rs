//! A check and the client of a source, against the handlers of another broker.

use std::{io, net::SocketAddr, sync::OnceLock, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorate_protocol::{builder::BatchBuilder, compression::Codec, transaction::TransactionVersion};
use uuid::Uuid;

use super::*;
use crate::{
    broker::mirror_source::{MirrorSource, MirrorSources, OffsetQuery, SourceClient, SourceError},
    handler::testing::{Bench, Peer, batch},
    ids::{NodeId, Offset, ProducerId, base64_id},
    metadata::{
        Image,
        image::DurabilityLevel,
        mirror::report::{CheckReport, Severity},
        version::{FEATURE, MetadataVersion},
    },
    partition::{replica::Acks, unknown_producers::ProducingSince},
    runtime::{Connection, Listener, Network},
};

const SESSION: Duration = Duration::from_secs(10);

/// The source "s". Its broker 2 is down, and its broker 1 has the current handlers.
#[derive(Clone)]
struct Source(Arc<Mutex<Arc<Handlers>>>);

#[async_trait]
impl MirrorSources for Source {
    async fn names(&self) -> Vec<String> {
        vec!["s".to_owned()]
    }

    async fn open(&self, _: &str) -> Result<MirrorSource, String> {
        let source =
            MirrorSource::new(vec!["host2:9092".into(), "host1:9092".into()], Arc::new(self.clone()));
        Ok(source.with_session_lifetime(Arc::new(OnceLock::from(SESSION))))
    }
}

#[async_trait]
impl Network for Source {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        let peer = (endpoint == "host1:9092").then(|| Peer::connect(&self.0.lock(), "PLAINTEXT"));
        Ok(Connection::Memory(peer.ok_or(io::ErrorKind::ConnectionRefused)?.0))
    }

    fn listen(&self, _: SocketAddr) -> io::Result<Listener> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Returns the source, a target with another cluster id, and the way between them. Both have the topic "t".
fn clusters() -> (Bench, Bench, Source) {
    let [source, target] = [(); 2].map(|()| Bench::new(DurabilityLevel::Replicated, &[1]));
    let mut image = Image::clone(&target.handlers.broker.image());
    image.bootstrap.as_mut().unwrap().cluster = Uuid::from_bytes([9; 16]);
    image.features.insert(FEATURE.into(), MetadataVersion::Mirrors.level());
    target.handlers.broker.publish(Arc::new(image));
    let network = Source(Arc::new(Mutex::new(source.handlers.clone())));
    target.handlers.broker.mirror_sources.set(Arc::new(network.clone()));
    (source, target, network)
}

async fn check(bench: &Bench, spec: &MirrorSpec, includes_topics: bool) -> Result<CheckReport, ErrorCode> {
    let mut request = CheckMirrorRequest::default();
    (request.spec, request.includes_topics) = (spec.encode_to_vec().into(), includes_topics);
    let response = Peer::connect(&bench.handlers, "PLAINTEXT").call(&request, 0).await;
    if response.error.is_none() {
        Ok(CheckReport::decode(response.report).unwrap())
    } else {
        Err(response.error)
    }
}

#[track_caller]
fn assert_found(report: &CheckReport, expected: &[(Severity, &str, &str)]) {
    for (severity, topic, text) in expected {
        let mut same =
            report.findings.iter().filter(|found| found.severity() == *severity && found.topic == *topic);
        assert!(same.any(|found| found.text.contains(text)), "{text}: {:#?}", report.findings);
    }
    let errors = report.findings.iter().filter(|found| found.severity() == Severity::Error).count();
    assert_eq!(
        errors,
        expected.iter().filter(|found| found.0 == Severity::Error).count(),
        "{:#?}",
        report.findings
    );
}

#[tokio::test(start_paused = true)]
async fn a_check_names_what_will_not_work() {
    let (source, target, _) = clusters();
    let open = BatchBuilder::new(Codec::None.into()).producer(ProducerId(7), 0, 0).transactional();
    let guard = source.replica.verification_guard(ProducerId(7), 0, TransactionVersion::V2).unwrap();
    let open = open.simple(2_000, None, None).build().unwrap();
    source.replica.append_in_transaction(ProducingSince::default(), &open, guard).unwrap();
    let mut spec = MirrorSpec::new("s");
    spec.topics.push("later".to_owned());
    spec.replication_factor = 3;
    let unreachable = (Severity::Error, "", "node 1 does not reach broker 2 of the source");
    assert_found(&check(&target, &spec, false).await.unwrap(), &[unreachable]);
    let report = check(&target, &spec, true).await.unwrap();
    let expected = [
        unreachable,
        (Severity::Error, "", "the replication factor 3 exceeds"),
        (Severity::Error, "t", "a topic of this name exists here"),
        (Severity::Warning, "t", "partition 0 has a transaction from offset 0 on"),
        (Severity::Warning, "t", "a partition has no leader that responds"),
        (Severity::Warning, "later", "the source has no such topic"),
    ];
    assert_found(&report, &expected);
    assert_eq!((report.source_version.as_str(), report.source_brokers), ("Quorate", 2));
    assert_eq!(
        Vec::from_iter(report.topics.iter().map(|topic| (&*topic.name, topic.partition_count))),
        [("t", 2)]
    );
}

#[tokio::test(start_paused = true)]
async fn a_check_needs_a_valid_name_a_definition_and_another_cluster() {
    let (source, target, network) = clusters();
    assert_eq!(check(&target, &MirrorSpec::new("../s"), true).await, Err(ErrorCode::INVALID_REQUEST));
    let report = check(&source, &MirrorSpec::new("s"), true).await.unwrap();
    assert_found(&report, &[(Severity::Error, "", "set quorate.mirror.sources.dir")]);
    *network.0.lock() = target.handlers.clone();
    let report = check(&target, &MirrorSpec::new("s"), true).await.unwrap();
    assert_found(&report, &[(Severity::Error, "", "the source is this cluster")]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_replaced_before_its_session_ends_and_checked_against_the_cluster_id() {
    let (_source, target, network) = clusters();
    let node = &target.handlers.broker;
    let client = SourceClient::new(node, "s", Some(&base64_id(Uuid::from_bytes([1; 16]))));
    let first = client.broker(NodeId(1)).await.unwrap();
    assert!(first.is_same_connection(&client.broker(NodeId(1)).await.unwrap()));
    node.runtime.clock.sleep(SESSION / 2).await;
    assert!(!first.is_same_connection(&client.broker(NodeId(1)).await.unwrap()));
    assert_eq!(client.broker(NodeId(3)).await.unwrap_err(), SourceError::UnknownBroker(NodeId(3)));
    let small = SourceClient::new(node, "s", None).with_response_limit(1000);
    small.any_broker().await.unwrap();
    let described = small.topic_configs(&["t".to_owned()]).await;
    assert!(matches!(described, Err(SourceError::Oversized { .. })), "{described:?}");
    *network.0.lock() = target.handlers.clone();
    assert!(matches!(client.connect(NodeId(1)).await, Err(SourceError::OtherCluster { .. })));
}

#[tokio::test(start_paused = true)]
async fn each_partition_has_its_own_offset_or_error() {
    let (source, target, _) = clusters();
    source.replica.append_as_leader(&batch(3), Acks::Leader).unwrap();
    let client = SourceClient::new(&target.handlers.broker, "s", None);
    let metadata = client.metadata(None).await.unwrap();
    let partitions = [0, 0, 1, 2].map(|index| ("t".to_owned(), index));
    for (query, expected) in
        [(OffsetQuery::Earliest, 0), (OffsetQuery::Latest, 3), (OffsetQuery::Time(1001), -1)]
    {
        let listed = Vec::from_iter(client.list_offsets(&metadata, &partitions, query).await.into_values());
        assert_eq!(listed[0].as_ref().map(|listed| listed.offset), Ok(Offset(expected)));
        assert!(matches!(listed[1], Err(SourceError::Connection(_))));
        assert_eq!(listed[2], Err(SourceError::Code(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)));
    }
}
