//! The active controller of one simulated cluster follows another one.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use prost::Message as _;
use quorate_consensus::{
    LogId,
    memory::{MemoryCluster, MemoryConfig},
};
use quorate_protocol::{
    bodies::{
        AlterPartitionReassignmentsRequest, BrokerId, CreateAclsRequest, ElectLeadersRequest,
        MetadataRequest,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        create_acls_request::AclCreation,
        elect_leaders_request::TopicPartitions,
        metadata_request::MetadataRequestTopic,
        text, topic_name,
    },
    errors::ErrorCode,
    mirror::AlterMirrorRequest,
};

use super::testing::{User, create, delete, grow};
use crate::{
    broker::{
        cluster_test::{SimulatedCluster, live},
        metadata_log::testing::MemoryLogs,
        mirror_source::{MirrorSource, MirrorSources},
        security::Security,
    },
    metadata::{
        Image,
        command::{Id, NoOp},
        mirror::{
            MirrorSpec, MirrorState, NoticeKind,
            action::{MirrorAction, MirrorRequest, SetState, TopicEnds, TopicIds},
        },
    },
    runtime::{Network, Rng},
};

const OK: ErrorCode = ErrorCode::NONE;
const REFRESH: MirrorAction = MirrorAction::Refresh(NoOp {});

/// The networks of the sources "source" and "own".
struct Networks([Arc<dyn Network>; 2]);

#[async_trait]
impl MirrorSources for Networks {
    async fn names(&self) -> Vec<String> {
        Vec::new()
    }

    async fn open(&self, name: &str) -> Result<MirrorSource, String> {
        Ok(MirrorSource::new(vec!["node1:9092".to_owned()], self.0[usize::from(name == "own")].clone()))
    }
}

/// Starts one node with an authorizer. The nodes and the mirror are anonymous.
async fn start(id: u8, topics: &[&str], entry_bytes: usize) -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(1);
    let mut config = MemoryConfig::timed(1, Duration::from_millis(500));
    (config.log_id, config.max_entry_bytes) = (LogId([id; 16]), entry_bytes);
    cluster.consensus = MemoryCluster::new(config, cluster.clock.clone(), Rng::seeded(2));
    cluster.logs = MemoryLogs::new(cluster.consensus.clone());
    cluster.security = |config| Security::read(config, &config.file.iter().collect()).unwrap();
    cluster.configure = |config| {
        let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        config.file.insert("authorizer.class.name".into(), class.into());
        config.file.insert("super.users".into(), "User:ANONYMOUS;User:admin".into());
    };
    cluster.start(1).await;
    cluster.until("the broker runs", |image| live(image) == 1).await;
    assert!(admin(&cluster).codes(create(topics, 1)).await.iter().all(|code| *code == OK));
    cluster
}

/// Returns the source, and a cluster that mirrors its topics "orders" and "taken". The second name exists in both.
async fn mirrored() -> (SimulatedCluster, SimulatedCluster) {
    mirrored_with(&["orders", "taken"], &["taken"], 1 << 20).await
}

async fn mirrored_with(
    all: &[&str],
    taken: &[&str],
    entry_bytes: usize,
) -> (SimulatedCluster, SimulatedCluster) {
    let (source, target) = (start(1, all, entry_bytes).await, start(2, taken, entry_bytes).await);
    let networks = [&source, &target].map(|cluster| cluster.network.machine("mirror"));
    target.broker(1).mirror_sources.set(Arc::new(Networks(networks)));
    let mut spec = MirrorSpec::new("source");
    spec.copies_access = true;
    assert_eq!(alter(&target, MirrorAction::Put(spec)).await, OK);
    (source, target)
}

fn admin(cluster: &SimulatedCluster) -> User {
    User::connect(cluster, 1, "INTERNAL", "admin")
}

fn request(mirror: &str, action: MirrorAction) -> AlterMirrorRequest {
    let mut request = AlterMirrorRequest::default();
    request.request = MirrorRequest::new(mirror, action).encode_to_vec().into();
    request
}

async fn alter(cluster: &SimulatedCluster, action: MirrorAction) -> ErrorCode {
    admin(cluster).call(request("source", action)).await.error
}

fn id(cluster: &SimulatedCluster, name: &str) -> Id {
    cluster.broker(1).image().topic(name).unwrap().id.0.into()
}

fn set_state(cluster: &SimulatedCluster, state: MirrorState) -> MirrorAction {
    let image = cluster.broker(1).image_arc();
    let ends =
        image.topic("orders").unwrap().partitions.iter().map(|partition| (partition.leader_epoch.0, 0));
    MirrorAction::SetState(SetState::new(state, vec![TopicEnds::new(id(cluster, "orders"), ends)]))
}

fn notices(image: &Image) -> Vec<(NoticeKind, &str)> {
    image.mirrors.mirrors["source"]
        .notices
        .iter()
        .map(|notice| (notice.kind(), notice.topic.as_str()))
        .collect()
}

fn copied_partitions(image: &Image, name: &str) -> Option<usize> {
    let topic = image.topic(name)?;
    image.mirrors.state(topic.id).map(|_| topic.partitions.len())
}

#[tokio::test(start_paused = true)]
async fn topics_partitions_and_acls_follow_the_source_without_further_entries() {
    let (source, target) = mirrored().await;
    let image = target.broker(1).image_arc();
    assert_eq!(["orders", "taken"].map(|name| copied_partitions(&image, name)), [Some(1), None]);
    assert_eq!(notices(&image), [(NoticeKind::Conflict, "taken")]);
    let acl = AclCreation::default()
        .with_resource_type(2)
        .with_resource_pattern_type(3)
        .with_resource_name(text("new"));
    let acl =
        acl.with_principal(text("User:a")).with_host(text("*")).with_operation(3).with_permission_type(2);
    assert_eq!(admin(&source).codes(CreateAclsRequest::default().with_creations(vec![acl])).await, [OK]);
    assert_eq!(admin(&source).codes(create(&["new"], 2)).await, [OK]);
    assert_eq!(admin(&source).codes(grow(&["orders"], 3)).await, [OK]);
    let has_both =
        |image: &Image| ["new", "orders"].map(|name| copied_partitions(image, name)) == [Some(2), Some(3)];
    assert!(target.until("the changes are copied", has_both).await < Duration::from_secs(5));
    let image = target.broker(1).image_arc();
    assert_eq!(image.security.acls.len(), 1);
    target.clock.sleep(Duration::from_secs(20)).await;
    assert_eq!(target.broker(1).image().index, image.index);
}

#[tokio::test(start_paused = true)]
async fn clients_change_no_copy_and_take_no_selected_name() {
    let (_source, target) = mirrored().await;
    let client = admin(&target);
    assert_eq!(client.codes(delete(&["orders"])).await, [ErrorCode::POLICY_VIOLATION]);
    assert_eq!(client.codes(grow(&["orders"], 2)).await, [ErrorCode::POLICY_VIOLATION]);
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("later")));
    client
        .call(MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true))
        .await;
    let put = |name| request(name, MirrorAction::Put(MirrorSpec::new(name)));
    assert!(client.call(put("own")).await.message.unwrap().contains("is this cluster"));
    assert_eq!(client.codes(put("../own")).await, [ErrorCode::INVALID_REQUEST]);
    let denied = User::connect(&target, 1, "INTERNAL", "alice").codes(put("other")).await;
    assert_eq!(denied, [ErrorCode::CLUSTER_AUTHORIZATION_FAILED]);
    target.clock.sleep(Duration::from_secs(1)).await;
    let image = target.broker(1).image_arc();
    assert!(image.topic("later").is_none() && image.mirrors.mirrors.len() == 1);
}

#[tokio::test(start_paused = true)]
async fn a_promotion_misses_no_partition_and_a_failover_needs_no_source() {
    let (mut source, target) = mirrored().await;
    assert_eq!(alter(&target, set_state(&target, MirrorState::Stopped)).await, OK);
    let promotion = set_state(&target, MirrorState::Promoted);
    assert_eq!(admin(&source).codes(grow(&["orders"], 2)).await, [OK]);
    assert_eq!(alter(&target, promotion).await, ErrorCode::FENCED_LEADER_EPOCH);
    assert_eq!(alter(&target, MirrorAction::Follow(TopicIds::new(vec![id(&target, "taken")]))).await, OK);
    assert_eq!(alter(&target, REFRESH).await, OK);
    assert!(notices(&target.broker(1).image()).is_empty());
    source.kill(1);
    assert_eq!(alter(&target, REFRESH).await, ErrorCode::BROKER_NOT_AVAILABLE);
    assert_eq!(notices(&target.broker(1).image()), [(NoticeKind::SourceError, "")]);
    for state in [MirrorState::FailingOver, MirrorState::Promoted] {
        assert_eq!(alter(&target, set_state(&target, state)).await, OK);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_the_source_has_created_again_halts_until_it_is_replaced() {
    let (source, target) = mirrored().await;
    let old = id(&target, "orders");
    assert_eq!(admin(&source).codes(delete(&["orders"])).await, [OK]);
    assert_eq!(admin(&source).codes(create(&["orders"], 2)).await, [OK]);
    let is_halted = |image: &Image| {
        image
            .mirrors
            .topics
            .values()
            .any(|topic| topic.partitions.values().any(|partition| partition.halt.is_some()))
    };
    target.until("the leader has reported a halt", is_halted).await;
    assert_eq!(alter(&target, REFRESH).await, OK);
    assert_eq!(copied_partitions(&target.broker(1).image(), "orders"), Some(1));
    for _ in 0..2 {
        assert_eq!(alter(&target, MirrorAction::Recreate(TopicIds::new(vec![old]))).await, OK);
    }
    let image = target.broker(1).image_arc();
    assert!(
        copied_partitions(&image, "orders") == Some(2) && id(&target, "orders") != old && !is_halted(&image)
    );
}

#[tokio::test(start_paused = true)]
async fn changes_of_more_topics_than_fit_into_an_entry_are_applied() {
    let names = Vec::from_iter((0..250).map(|number| format!("topic-{number}")));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let (taken, copied) = names.split_at(50);
    let (_source, target) = mirrored_with(&names, taken, 2048).await;
    assert_eq!(alter(&target, REFRESH).await, OK);
    assert_eq!(notices(&target.broker(1).image())[0], (NoticeKind::Conflict, "topic-0"));

    let topics = copied.iter().map(|name| TopicEnds::new(id(&target, name), [])).collect();
    assert_eq!(
        alter(&target, MirrorAction::SetState(SetState::new(MirrorState::FailingOver, topics))).await,
        OK
    );
    let image = target.broker(1).image_arc();
    let state = |name: &&str| image.mirrors.state(image.topic(name).unwrap().id);
    assert!(copied.iter().all(|name| state(name) == Some(MirrorState::FailingOver)));

    let names = || names.iter().map(|name| topic_name(name.to_string()));
    let topics = names().map(|name| TopicPartitions::default().with_topic(name).with_partitions(vec![0]));
    let elected = admin(&target)
        .call(ElectLeadersRequest::default().with_topic_partitions(Some(topics.collect())))
        .await;
    let codes = elected.replica_election_results.iter().map(|topic| topic.partition_result[0].error_code);
    assert_eq!(Vec::from_iter(codes), [ErrorCode::ELECTION_NOT_NEEDED.0; 250]);

    let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1)]));
    let topics = names()
        .map(|name| ReassignableTopic::default().with_name(name).with_partitions(vec![partition.clone()]));
    let request = AlterPartitionReassignmentsRequest::default().with_topics(topics.collect());
    let reassigned = admin(&target).call(request).await.responses;
    assert_eq!(Vec::from_iter(reassigned.iter().map(|topic| topic.partitions[0].error_code)), [0; 250]);
}
