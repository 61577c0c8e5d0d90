//! The client, the handlers and the coordinators, on whole nodes in one thread.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use quorate_protocol::{
    bodies::{FindCoordinatorRequest, ReadShareGroupStateRequest, WriteShareGroupStateRequest, text},
    client::Client,
    errors::ErrorCode,
    share::{
        DeliveryState::{Acknowledged, Archiving, Available},
        SharePartitionId, StateBatch, StateSummary, StateUpdate, StoredState,
    },
};

use super::{ShareStateClient, wire::StateApi};
use crate::{
    broker::{
        cluster_test::{SimulatedCluster, client_identity, live},
        replication::replication_test::delete,
    },
    coordinator::share::{partition_of_share, request::Operation},
    ids::{LeaderEpoch, Offset, PartitionId},
    metadata::internal_topics::SHARE_GROUP_STATE,
    partition::replica::Progress,
    runtime::Runtime,
};

const SECOND: Duration = Duration::from_secs(1);

impl SimulatedCluster {
    /// Node 1 is the only share coordinator, and node 2 its successor. The group `g` has a state in the topic `orders`.
    async fn with_share_state() -> Self {
        let cluster = Self::configured(|config| {
            config.file.insert("share.coordinator.state.topic.prune.interval.ms".into(), "2000".into());
            config.file.insert("share.coordinator.cold.partition.snapshot.interval.ms".into(), "2000".into());
        })
        .await;
        cluster.create_assigned(SHARE_GROUP_STATE, &[&[1, 2, 3]]).await;
        cluster.begin_share("g").await;
        cluster
    }

    async fn begin_share(&self, group: &str) {
        self.state_client(3).initialize(&self.share(group), 1, 0).await.unwrap();
        self.state_client(3).read(&self.share(group), LeaderEpoch(0)).await.unwrap();
    }

    fn state_client(&self, node: i32) -> Arc<ShareStateClient> {
        self.broker(node).share_state().unwrap().clone()
    }

    fn share(&self, group: &str) -> SharePartitionId {
        SharePartitionId::new(group.into(), self.partition())
    }

    fn state_log(&self, node: i32) -> Progress {
        let topic = self.broker(node).image().topic(SHARE_GROUP_STATE).unwrap().id;
        self.broker(node).replica(PartitionId { topic, index: 0 }).unwrap().progress()
    }

    async fn state_connection(&self, node: i32) -> Client {
        let runtime =
            Runtime { network: self.network.machine("client"), ..self.broker(node).runtime.clone() };
        Client::connect(&runtime, &format!("node{node}:9092"), "test", SECOND).await.unwrap()
    }
}

fn accept(leader_epoch: i32, offset: i64) -> StateUpdate {
    StateUpdate::new(
        1,
        LeaderEpoch(leader_epoch),
        0,
        offset as i32,
        vec![StateBatch::new(offset, offset, Acknowledged, 1)],
    )
}

#[tokio::test(start_paused = true)]
async fn the_first_request_creates_the_state_topic_with_the_replicas_of_the_offsets_topic() {
    let cluster = SimulatedCluster::configured(|config| {
        config.file.insert("offsets.topic.replication.factor".into(), "1".into());
        config.file.insert("share.coordinator.state.topic.num.partitions".into(), "6".into());
    })
    .await;
    let client = cluster.state_client(2);
    let ids: Vec<_> = (0..20).map(|group| cluster.share(&format!("g:{group}"))).collect();
    assert_eq!(join_all(ids.iter().map(|id| client.initialize(id, 1, 5))).await, [Ok(()); 20]);
    let image = cluster.broker(2).image_arc();
    let topic = image.topic(SHARE_GROUP_STATE).unwrap();
    assert_eq!((topic.partitions.len(), topic.partition(0).unwrap().replicas.len()), (6, 1));
    let configs: Vec<_> = topic.configs.iter().map(|(key, value)| format!("{key}={value}")).collect();
    assert_eq!(
        configs.join(" "),
        "cleanup.policy=delete compression.type=producer min.insync.replicas=1 retention.ms=-1 segment.bytes=104857600"
    );

    let keys = ids.iter().map(|id| text(format!("{}:{}:0", id.group, id.partition.topic)));
    let request = FindCoordinatorRequest::default()
        .with_key_type(2)
        .with_coordinator_keys(keys.chain([text("g:t:0")]).collect());
    let mut found = cluster.state_connection(2).await.call(&request, SECOND).await.unwrap().coordinators;
    assert_eq!(ErrorCode(found.pop().unwrap().error_code), ErrorCode::INVALID_REQUEST);
    let leader = |id| image.partition(partition_of_share(&image, id).unwrap()).unwrap().leader.0;
    assert!(found.iter().map(|coordinator| coordinator.node_id.0).eq(ids.iter().map(leader)));
}

#[tokio::test(start_paused = true)]
async fn local_and_remote_coordinators_give_the_same_results() {
    let cluster = SimulatedCluster::with_share_state().await;
    for node in [1, 3] {
        let (client, id) = (cluster.state_client(node), cluster.share(&format!("g{node}")));
        assert_eq!(client.read(&id, LeaderEpoch(0)).await, Err(ErrorCode::INVALID_REQUEST));
        assert_eq!(client.initialize(&id, 1, 50).await, Ok(()));
        assert_eq!(client.write(&id, accept(4, 8)).await, Err(ErrorCode::FENCED_STATE_EPOCH));
        assert_eq!(client.read(&id, LeaderEpoch(4)).await, Ok(StoredState::new(1, 50, vec![], None)));
        let mut lowering =
            StateUpdate::new(1, LeaderEpoch(4), 7, 0, vec![StateBatch::new(8, 9, Available, 2)]);
        lowering.replaces = true;
        assert_eq!(client.write(&id, lowering.clone()).await, Ok(()));
        let written = Some(LeaderEpoch(4));
        assert_eq!(
            client.read(&id, LeaderEpoch(5)).await,
            Ok(StoredState::new(1, 7, lowering.batches, written))
        );
        assert_eq!(client.write(&id, accept(4, 8)).await, Err(ErrorCode::FENCED_LEADER_EPOCH));
        assert_eq!(client.summarize(&id).await, Ok(StateSummary::new(1, LeaderEpoch(5), 7, 0, written)));
        let mut late = Vec::new();
        for change in [Operation::Initialize { state_epoch: 13, start_offset: 90 }, Operation::Delete] {
            let since = |log_end| Operation::IfUnchanged { log_end, change: change.clone().into() };
            let first = client.call(&id, since(Offset(-1))).await;
            let Ok(super::Response::LogEnd(log_end)) = first else { panic!("{first:?}") };
            late.push(since(log_end));
        }
        assert_eq!(client.delete(&id).await, Ok(()));
        assert_eq!(client.summarize(&id).await, Ok(StateSummary::new(0, LeaderEpoch(0), -1, -1, None)));

        assert_eq!(client.initialize(&id, 1, 60).await, Ok(()));
        for request in late {
            client.call(&id, request).await.unwrap();
            assert_eq!(client.summarize(&id).await.unwrap().start_offset, 60);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn errors_have_the_messages_of_kafka_and_a_client_gets_no_own_tags() {
    let cluster = SimulatedCluster::with_share_state().await;
    let (connection, first) = (cluster.state_connection(1).await, cluster.partition());
    let write = |index, epoch| {
        (PartitionId { index, ..first }, Operation::Write { update: accept(epoch, 1), requires_read: false })
    };
    let request =
        WriteShareGroupStateRequest::request("g", vec![write(0, 0), write(1, 0), write(-1, 0), write(2, -1)]);
    let results = connection.call(&request, SECOND).await.unwrap().results;
    let errors: Vec<_> =
        results[0].partitions.iter().map(|one| (one.error_code, one.error_message.as_deref())).collect();
    let expected = [
        (0, None),
        (42, Some("Write operation on uninitialized share partition not allowed.")),
        (42, Some("The partition id cannot be a negative number.")),
        (42, Some("The leader epoch cannot be a negative number.")),
    ];
    assert_eq!(errors, expected);
    assert_eq!(connection.call(&request.clone().with_group_id(text("")), SECOND).await.unwrap().results, []);
    let elsewhere = cluster.state_connection(2).await.call(&request, SECOND).await.unwrap();
    assert_eq!(ErrorCode(elsewhere.results[0].partitions[0].error_code), ErrorCode::NOT_COORDINATOR);

    let request = ReadShareGroupStateRequest::request(
        "g",
        vec![(first, Operation::Read { leader_epoch: LeaderEpoch(0) })],
    );
    let read = connection.call(&request, SECOND).await.unwrap().results.remove(0).partitions.remove(0);
    assert_eq!((read.state_batches.len(), read.unknown_tagged_fields.len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn concurrent_writes_share_a_record_and_groups_do_not_mix() {
    let cluster = SimulatedCluster::with_share_state().await;
    let (client, ids) = (cluster.state_client(3), [cluster.share("g"), cluster.share("h")]);
    cluster.begin_share("h").await;
    let before = cluster.state_log(1).log_end;
    let writes = (1..=20).map(|offset| client.write(&ids[usize::from(offset > 10)], accept(0, offset)));
    assert_eq!(join_all(writes).await, [Ok(()); 20]);
    assert_eq!(cluster.state_log(1).log_end, before.plus(2));
    for (id, last) in ids.iter().zip([10, 20]) {
        assert_eq!(
            client.read(id, LeaderEpoch(0)).await.unwrap().batches,
            [StateBatch::new(last - 9, last, Acknowledged, 1)]
        );
        assert_eq!(client.summarize(id).await.unwrap().delivery_complete_count, 10);
    }
}

#[tokio::test(start_paused = true)]
async fn merged_writes_keep_the_highest_count() {
    let cluster = SimulatedCluster::with_share_state().await;
    let (client, id) = (cluster.state_client(3), cluster.share("g"));
    // Only the count tells whether such records are complete.
    let writes = [(1, 1), (2, 3), (3, 2), (4, 1)].map(|(offset, count)| {
        let batches = vec![StateBatch::new(offset, offset, Archiving, 1)];
        client.write(&id, StateUpdate::new(1, LeaderEpoch(0), 0, count, batches))
    });
    let before = cluster.state_log(1).log_end;
    assert_eq!(join_all(writes).await, [Ok(()); 4]);
    assert_eq!(cluster.state_log(1).log_end, before.plus(1));
    assert_eq!(client.summarize(&id).await.unwrap().delivery_complete_count, 3);
}

#[tokio::test(start_paused = true)]
async fn a_write_succeeds_if_its_coordinator_is_killed_at_any_step() {
    for delay_ms in [0, 1, 2, 4, 8] {
        let mut cluster = SimulatedCluster::with_share_state().await;
        let (client, id, clock) = (cluster.state_client(3), cluster.share("g"), cluster.clock.clone());
        client.write(&id, accept(0, 1)).await.unwrap();
        let kill = async {
            clock.sleep(Duration::from_millis(delay_ms)).await;
            cluster.kill(1);
        };
        assert_eq!(tokio::join!(client.write(&id, accept(0, 2)), kill).0, Ok(()));
        let state = client.read(&id, LeaderEpoch(0)).await.unwrap();
        assert_eq!(state.batches, [StateBatch::new(1, 2, Acknowledged, 1)], "{delay_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_coordinator_fails_a_request_after_the_write_timeout() {
    let cluster = SimulatedCluster::with_share_state().await;
    cluster.block_requests(3, 1);
    let begun = cluster.clock.now();
    let written = cluster.state_client(3).write(&cluster.share("g"), accept(0, 1)).await;
    assert_eq!(
        (written, cluster.clock.now().since(begun).as_secs()),
        (Err(ErrorCode::COORDINATOR_NOT_AVAILABLE), 5)
    );
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_misses_pruned_records_keeps_live_states_and_restores_no_deleted_one() {
    let mut cluster = SimulatedCluster::with_share_state().await;
    let (client, live_id, deleted) = (cluster.state_client(3), cluster.share("g"), cluster.share("deleted"));
    client.initialize(&deleted, 1, 3).await.unwrap();
    cluster.clock.sleep(SECOND).await;
    cluster.block_requests(2, 1);
    // Succeeds once node 2 has left the ISR.
    while client.delete(&deleted).await.is_err() {}
    client.write(&live_id, accept(0, 1)).await.unwrap();
    let end = cluster.state_log(1).log_end;
    cluster.eventually("the log is pruned", || cluster.state_log(3).log_start >= end).await;
    assert_eq!(cluster.state_log(1).log_end, cluster.state_log(1).log_start.plus(1));

    cluster.network.heal_all();
    cluster.eventually("node 2 catches up", || cluster.state_log(2).log_start >= end).await;
    cluster
        .until("node 2 is in sync", |image| {
            image.topic(SHARE_GROUP_STATE).unwrap().partition(0).unwrap().isr.len() == 3
        })
        .await;
    cluster.kill(1);
    assert_eq!(client.read(&live_id, LeaderEpoch(1)).await.unwrap().batches, accept(0, 1).batches);
    assert_eq!(client.read(&deleted, LeaderEpoch(1)).await, Err(ErrorCode::INVALID_REQUEST));
    assert!(cluster.state_log(2).leads);
}

#[tokio::test(start_paused = true)]
async fn the_lag_needs_no_consumer_and_a_deleted_topic_leaves_an_empty_log() {
    let mut cluster = SimulatedCluster::with_share_state().await;
    let (client, id) = (cluster.state_client(3), cluster.share("g"));
    for value in ["a", "b", "c"] {
        cluster.write(value).await;
    }
    client.write(&id, accept(0, 1)).await.unwrap();
    cluster.clock.sleep(SECOND).await;
    let metrics = cluster.broker(1).share_state_metrics(10).await;
    assert_eq!((metrics.share_partitions, metrics.lags), (1, vec![(("g".into(), "orders".into()), 2)]));

    // From now on, only the pruning syncs the log.
    cluster.set_config((2, SHARE_GROUP_STATE), "flush.messages", &i64::MAX.to_string()).await;
    cluster.kill(1);
    cluster.until("node 1 is fenced", |image| live(image) == 2).await;
    delete(&cluster, "orders", 3, &client_identity()).await;
    assert!(client.write(&id, accept(0, 2)).await.is_err());
    let is_empty = |log: Progress| log.log_start == log.log_end && log.log_end > Offset(2);
    cluster
        .eventually("the log is empty", || [2, 3].into_iter().all(|node| is_empty(cluster.state_log(node))))
        .await;
    assert_eq!(cluster.state_log(2).synced_end, cluster.state_log(2).log_end);
    assert_eq!(cluster.broker(2).share_state_metrics(10).await.share_partitions, 0);
}
