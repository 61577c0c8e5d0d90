use std::{sync::Arc, time::Duration};

use uuid::Uuid;

use crate::{
    broker::{
        StorageState,
        cluster_test::{SimulatedCluster, live},
        replication::replication_test::values,
    },
    ids::{DirectoryId, LeaderEpoch, NodeId, Offset, PartitionId},
    partition::replica::{Acks, Replica},
    runtime::{
        Disk,
        simulated::{Crash, Fault},
    },
};
use quorate_protocol::{
    bodies::{
        AlterPartitionReassignmentsRequest, CreateTopicsRequest,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        create_topics_request::CreatableTopic,
        topic_name,
    },
    builder::BatchBuilder,
    compression::Codec,
};

const DIRS: [&str; 2] = ["/first", "/second"];

async fn start(cluster: &mut SimulatedCluster, node: i32) {
    let id = |at| DirectoryId(Uuid::from_u64_pair(at, node.unsigned_abs().into()));
    cluster
        .start_with(node, StorageState { directories: vec![id(9), id(10)], ..StorageState::default() })
        .await;
}

/// Each node has the first partition of `orders` in the first directory, and the other one in the second.
async fn with_two_disks(nodes: i32) -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(nodes);
    cluster.configure = |config| config.log_dirs = DIRS.map(Into::into).into();
    for node in 1..=nodes {
        start(&mut cluster, node).await;
    }
    cluster.until("all brokers run", |image| live(image) == nodes as usize).await;
    create(&cluster, "orders", nodes).await;
    cluster.write("before").await;
    assert!(write_other(&cluster).await);
    cluster
}

async fn create(cluster: &SimulatedCluster, name: &'static str, replicas: i32) {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(2)
        .with_replication_factor(replicas as i16);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    let deadline = cluster.clock.now().plus(Duration::from_secs(5));
    cluster
        .broker(1)
        .forward(&request, &crate::broker::cluster_test::client_identity(), deadline)
        .await
        .unwrap();
}

fn other(cluster: &SimulatedCluster) -> PartitionId {
    PartitionId { index: 1, ..cluster.partition() }
}

async fn append(cluster: &SimulatedCluster, leader: &Arc<Replica>) -> bool {
    let bytes = BatchBuilder::new(Codec::None.into())
        .simple(1_700_000_000_000, None, Some(b"other"))
        .build()
        .unwrap();
    let Ok(written) = leader.append_as_leader(&bytes, Acks::All) else { return false };
    matches!(
        cluster.clock.timeout(Duration::from_secs(5), leader.acknowledged(&written, Acks::All)).await,
        Ok(Ok(()))
    )
}

async fn write_other(cluster: &SimulatedCluster) -> bool {
    let leader = || {
        cluster
            .nodes
            .keys()
            .filter_map(|node| cluster.broker(*node).replica(other(cluster)))
            .find(|one| one.progress().leads)
    };
    cluster.eventually("the other partition has a leader", || leader().is_some()).await;
    append(cluster, &leader().unwrap()).await
}

fn offline(cluster: &SimulatedCluster, node: i32) -> Vec<String> {
    cluster.broker(node).offline_directories().map(|(dir, _)| dir.display().to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_replicas_of_a_failed_disk_withdraw_and_the_others_serve() {
    for fault in [Fault::FailSync, Fault::FailWrite] {
        let cluster = with_two_disks(3).await;
        let (node, _) = cluster.leader().await;
        cluster.disks[&node].inject(DIRS[0], fault, u32::MAX);
        cluster.write("after").await;
        assert!(write_other(&cluster).await);
        let (broker, image) = (cluster.broker(node), cluster.broker(node).image_arc());
        assert_eq!(
            (offline(&cluster, node), broker.fatal().borrow().clone()),
            (vec![DIRS[0].to_owned()], None)
        );
        assert!(!cluster.state(&image).isr.contains(&NodeId(node)));
        assert!(image.partition(other(&cluster)).unwrap().isr.contains(&NodeId(node)));

        cluster.create(node, "new").await.unwrap();
        let new = PartitionId { topic: broker.image().topic("new").unwrap().id, index: 0 };
        cluster.eventually("it is placed", || broker.replica(new).is_some()).await;
        assert!(broker.replica(new).unwrap().with_log(|log, _| log.dir().starts_with(DIRS[1])));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_withdraws_after_its_log_has_failed_during_a_change() {
    let cluster = with_two_disks(3).await;
    let (node, leader) = cluster.leader().await;
    cluster.disks[&node].inject(DIRS[0], Fault::FailWrite, u32::MAX);
    cluster.disks[&node].inject(DIRS[0], Fault::FailSync, u32::MAX);
    assert!(leader.with_log(|log, _| log.truncate_to(Offset(0))).is_err());
    cluster.until("another node leads", |image| cluster.state(image).leader != NodeId(node)).await;
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_waits_for_its_disk_across_restarts_and_returns_whole() {
    let mut cluster = with_two_disks(1).await;
    create(&cluster, "unused", 1).await;
    cluster.clock.sleep(Duration::from_secs(10)).await;
    cluster.disks[&1].inject(DIRS[0], Fault::FailSync, u32::MAX);
    assert!(!append(&cluster, &cluster.replica(1).unwrap()).await);
    cluster.disks[&1].inject(DIRS[0], Fault::FailRead, u32::MAX);
    for _ in 0..2 {
        assert!(write_other(&cluster).await);
        cluster.kill(1);
        start(&mut cluster, 1).await;
        cluster.clock.sleep(Duration::from_secs(10)).await;
        assert_eq!(offline(&cluster, 1), [DIRS[0]]);
        assert!(!cluster.broker(1).storage_state().unwrap().sync_failed, "the other disk has lost nothing");
        assert!(!append(&cluster, &cluster.replica(1).unwrap()).await, "an empty log has taken its place");
        assert!(cluster.replica(1).unwrap().read_local(Offset(0), (LeaderEpoch::NONE, 0), 100).is_err());
        let unused = PartitionId { topic: cluster.broker(1).image().topic("unused").unwrap().id, index: 0 };
        assert!(!cluster.broker(1).replica(unused).unwrap().progress().is_out_of_service);
    }
    cluster.kill(1);
    cluster.disks[&1].heal();
    start(&mut cluster, 1).await;
    cluster.clock.sleep(Duration::from_secs(10)).await;
    assert!(cluster.broker(1).storage_state().unwrap().sync_failed);
    cluster.write("after").await;
    let values = values(&cluster.replica(1).unwrap());
    assert_eq!([values.first().unwrap(), values.last().unwrap()], ["before", "after"]);
}

async fn reassign(cluster: &SimulatedCluster, node: i32) {
    cluster.clock.sleep(Duration::from_secs(5)).await;
    let partition = ReassignablePartition::default().with_replicas(Some(vec![node.into()]));
    let topic = ReassignableTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    let deadline = cluster.clock.now().plus(Duration::from_secs(5));
    cluster
        .broker(2)
        .forward(&request, &crate::broker::cluster_test::client_identity(), deadline)
        .await
        .unwrap();
    cluster.until("it has moved", |image| cluster.state(image).replicas[..] == [NodeId(node)]).await;
}

/// Restarts node 1 with only the `failing` directory unusable.
async fn restart(cluster: &mut SimulatedCluster, failing: Option<&str>) {
    if cluster.nodes.contains_key(&1) {
        cluster.kill(1);
    }
    cluster.disks[&1].heal();
    for fault in [Fault::FailSync, Fault::FailRead] {
        failing.into_iter().for_each(|dir| cluster.disks[&1].inject(dir, fault, u32::MAX));
    }
    start(cluster, 1).await;
    cluster.clock.sleep(Duration::from_secs(10)).await;
    assert_eq!(offline(cluster, 1), Vec::from_iter(failing));
}

#[tokio::test(start_paused = true)]
async fn a_repaired_disk_does_not_displace_a_replica_that_was_added_again() {
    for is_down in [false, true] {
        let mut cluster = with_two_disks(3).await;
        cluster.broker(1).fail_directory(DIRS[0].as_ref(), "a fault");
        if is_down {
            cluster.kill(1);
        }
        reassign(&cluster, 2).await;
        if is_down {
            restart(&mut cluster, Some(DIRS[0])).await;
        }
        reassign(&cluster, 1).await;
        cluster.write("moved").await;
        restart(&mut cluster, Some(DIRS[1])).await;
        assert!(cluster.replica(1).unwrap().progress().is_out_of_service, "the old copy serves");
        for _ in 0..2 {
            restart(&mut cluster, None).await;
            assert_eq!(values(&cluster.replica(1).unwrap()), ["before", "moved"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outdated_replica_that_only_the_wal_has_does_not_displace_the_new_one() {
    let mut cluster = with_two_disks(3).await;
    cluster.broker(1).fail_directory(DIRS[0].as_ref(), "a fault");
    reassign(&cluster, 2).await;
    reassign(&cluster, 1).await;
    cluster.write("moved").await;
    cluster.kill(1);
    cluster.disks[&1].crash(Crash::PowerLoss);
    assert!(!cluster.disks[&1].exists("/first/orders-0".as_ref()).unwrap());
    restart(&mut cluster, None).await;
    assert_eq!(values(&cluster.replica(1).unwrap()), ["before", "moved"]);
}

#[tokio::test(start_paused = true)]
async fn an_only_copy_serves_in_spite_of_its_mark() {
    let mut cluster = with_two_disks(1).await;
    let (disk, mark) =
        (cluster.broker(1).runtime.disk.clone(), std::path::Path::new("/first/orders-0/superseded"));
    crate::runtime::replace_file(&*disk, mark, &[]).unwrap();
    for failing in [None, Some(DIRS[1])] {
        restart(&mut cluster, failing).await;
        assert_eq!(values(&cluster.replica(1).unwrap()), ["before"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_exits_with_its_last_disk() {
    let cluster = with_two_disks(1).await;
    for (dir, partition) in DIRS.into_iter().zip([cluster.partition(), other(&cluster)]) {
        assert_eq!(*cluster.broker(1).fatal().borrow(), None);
        cluster.disks[&1].inject(dir, Fault::FailSync, u32::MAX);
        assert!(!append(&cluster, &cluster.broker(1).replica(partition).unwrap()).await);
    }
    assert!(cluster.broker(1).fatal().borrow().is_some());
}

#[tokio::test(start_paused = true)]
async fn unclean_elections_among_offline_replicas_are_paced() {
    let cluster = with_two_disks(3).await;
    cluster
        .set_config(
            (crate::metadata::configs::resource_type::TOPIC, "orders"),
            "unclean.leader.election.enable",
            "true",
        )
        .await;
    (1..=3).for_each(|node| cluster.broker(node).fail_directory(DIRS[0].as_ref(), "a fault"));
    cluster.clock.sleep(Duration::from_secs(30)).await;
    let epoch = cluster.state(&cluster.broker(1).image()).leader_epoch;
    assert!(epoch.0 < 20, "{epoch}");
}
