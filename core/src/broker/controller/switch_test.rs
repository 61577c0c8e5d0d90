//! An operator switches the backend of whole nodes.

use std::time::Duration;

use quorate_protocol::{
    bodies::{
        DescribeQuorumRequest, RemoveRaftVoterRequest,
        describe_quorum_request::{PartitionData, TopicData},
        topic_name,
    },
    generations::{
        SwitchAction::{self, Cancel, DryRun, Finalize, PrepareOnly, Switch},
        SwitchBackendRequest,
    },
    tags::TAG_REPORT,
};

use super::describe_quorum::describe_quorum;
use crate::{
    broker::cluster_test::{SimulatedCluster, client_identity},
    controller::METADATA_TOPIC,
    ids::NodeId,
    metadata::{Image, report::NodeReport, switch::SwitchStep},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const COMMIT: Duration = Duration::from_millis(10);

/// Returns the generation in the response, or its error message.
async fn send(
    cluster: &SimulatedCluster,
    action: SwitchAction,
    to: &str,
    nodes: &[i32],
) -> Result<u64, String> {
    let nodes = nodes.iter().copied().map(NodeId).collect();
    let request = SwitchBackendRequest { action, backend: to.to_owned(), nodes, timeout_ms: 10_000 };
    let broker = cluster.broker(*cluster.nodes.keys().next().unwrap());
    let deadline = cluster.clock.now().plus(REQUEST_TIMEOUT);
    let response = broker.forward(&request, &client_identity(), deadline).await.unwrap();
    response.message.map_or(Ok(response.generation), Err)
}

async fn remove_voter(cluster: &SimulatedCluster, node: i32) -> Result<(), String> {
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(node);
    let deadline = cluster.clock.now().plus(REQUEST_TIMEOUT);
    let response = cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
    response.error_message.map_or(Ok(()), |message| Err(message.to_string()))
}

async fn reach(cluster: &SimulatedCluster, step: SwitchStep) {
    cluster.until(step.name(), |image| image.switch.as_ref().is_some_and(|switch| switch.step == step)).await;
}

fn report(cluster: &SimulatedCluster) -> NodeReport {
    let topic = TopicData::default().with_topic_name(topic_name(METADATA_TOPIC));
    let topics = vec![topic.with_partitions(vec![PartitionData::default()])];
    let request = DescribeQuorumRequest::default().with_topics(topics);
    let response = describe_quorum(&**cluster.broker(cluster.controller()), &request);
    NodeReport::from_bytes(&response.unknown_tagged_fields[&TAG_REPORT]).unwrap()
}

#[track_caller]
fn assert_rejected(result: Result<impl std::fmt::Debug, String>, expected: &str) {
    let message = result.unwrap_err();
    assert!(message.contains(expected), "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_switch_is_rehearsed_held_continued_and_finalized() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.start(4).await;
    assert_rejected(send(&cluster, Switch, "plugin:/tmp/x.so", &[]).await, "is never a path");
    assert_rejected(send(&cluster, Switch, "missing", &[]).await, "set consensus.backend.missing");
    assert_eq!(send(&cluster, DryRun, "next", &[]).await, Ok(2));
    reach(&cluster, SwitchStep::Rehearsed).await;
    assert_eq!(send(&cluster, PrepareOnly, "next", &[]).await, Ok(3));
    reach(&cluster, SwitchStep::Prepared).await;
    // A held switch has no timeout.
    cluster.clock.sleep(Duration::from_secs(11)).await;
    assert_rejected(remove_voter(&cluster, 3).await, "a switch to next is in progress");
    assert_eq!(send(&cluster, Switch, "next", &[]).await, Ok(3));
    reach(&cluster, SwitchStep::Adopted).await;
    cluster.clock.sleep(Duration::from_secs(2)).await;
    assert_eq!(send(&cluster, Finalize, "", &[]).await, Ok(3));
    assert_eq!(remove_voter(&cluster, 3).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn isr_changes_that_exceed_an_entry_of_the_target_are_applied() {
    let mut cluster = SimulatedCluster::of_three().await;
    for number in 0..90 {
        cluster.create(1, &format!("topic-{number}")).await.unwrap();
    }
    send(&cluster, Switch, "next", &[]).await.unwrap();
    reach(&cluster, SwitchStep::Adopted).await;
    let have_isrs = |image: &Image, size| {
        let mut partitions = image.topics.values().flat_map(|topic| topic.partitions.iter());
        image.topics.len() == 90 && partitions.all(|partition| partition.isr.len() == size)
    };
    let follower = cluster.controller() % 3 + 1;
    cluster.kill(follower);
    cluster.until("small ISRs", |image| have_isrs(image, 2)).await;
    cluster.start(follower).await;
    cluster.until("full ISRs", |image| have_isrs(image, 3)).await;
}

#[tokio::test(start_paused = true)]
async fn the_next_controller_continues_and_a_lost_voter_must_be_left_out() {
    let mut cluster = SimulatedCluster::of_three().await;
    let lost = cluster.controller();
    assert_eq!(send(&cluster, Switch, "next", &[]).await, Ok(2));
    cluster.kill(lost);
    cluster.clock.sleep(Duration::from_secs(6)).await;
    assert!(report(&cluster).waiting_for.concat().contains(&format!("'--without {lost}'")));
    reach(&cluster, SwitchStep::Cancelled).await;
    assert_eq!(send(&cluster, Switch, "next", &[lost]).await, Ok(3));
    reach(&cluster, SwitchStep::Adopted).await;
    assert_rejected(send(&cluster, Finalize, "", &[]).await, &format!("'--abandon {lost}'"));
    assert_eq!(send(&cluster, Finalize, "", &[lost]).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_target_that_loses_its_quorum_after_the_rehearsal_gets_no_barrier() {
    let cluster = SimulatedCluster::of_three().await;
    send(&cluster, PrepareOnly, "next", &[]).await.unwrap();
    reach(&cluster, SwitchStep::Prepared).await;
    cluster.clock.sleep(Duration::from_secs(1)).await;
    (1..=3).for_each(|node| cluster.logs.of(2).cut(NodeId(node)));
    send(&cluster, Switch, "next", &[]).await.unwrap();
    reach(&cluster, SwitchStep::Cancelled).await;
    assert_eq!(cluster.create(1, "orders").await.unwrap().topics[0].error_code, 0);
}

#[tokio::test(start_paused = true)]
async fn one_of_two_concurrent_switches_or_changes_of_the_voters_is_rejected() {
    let cluster = SimulatedCluster::of_three_committing_in(COMMIT..COMMIT * 2).await;
    let (one, other) = tokio::join!(send(&cluster, Switch, "one", &[]), send(&cluster, Switch, "other", &[]));
    assert_ne!(one.is_ok(), other.is_ok());
    assert_rejected(one.and(other), "is in progress");
    assert_eq!(send(&cluster, Cancel, "", &[]).await, Ok(2));
    let (removed, switched) = tokio::join!(remove_voter(&cluster, cluster.controller() % 3 + 1), async {
        cluster.clock.sleep(COMMIT / 2).await;
        send(&cluster, Switch, "one", &[]).await
    });
    assert_eq!(removed, Ok(()));
    assert_rejected(switched, "a change of the voters is in progress");
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_that_races_the_barrier_reports_the_outcome() {
    let mut outcomes = std::collections::BTreeSet::new();
    for delay in 0..8 {
        let cluster = SimulatedCluster::of_three_committing_in(COMMIT..COMMIT * 2).await;
        send(&cluster, PrepareOnly, "next", &[]).await.unwrap();
        reach(&cluster, SwitchStep::Prepared).await;
        cluster.clock.sleep(Duration::from_secs(1)).await;
        let (_, cancelled) = tokio::join!(send(&cluster, Switch, "next", &[]), async {
            cluster.clock.sleep(COMMIT / 2 + COMMIT * delay).await;
            send(&cluster, Cancel, "", &[]).await
        });
        cluster.clock.sleep(Duration::from_secs(1)).await;
        outcomes.insert(cancelled.is_ok());
        if cancelled.is_ok() {
            reach(&cluster, SwitchStep::Cancelled).await;
        } else {
            assert_rejected(cancelled, "has passed its barrier");
            reach(&cluster, SwitchStep::Adopted).await;
        }
    }
    assert_eq!(outcomes.len(), 2, "each side wins at least once");
}
