//! Nodes on their way through generations. The tests propose the commands of a switch themselves, to place faults between them.

mod loss_test;
mod producer_ids_test;
mod switch_test;

use std::{path::Path, sync::Arc, time::Duration};

use uuid::Uuid;

use crate::{
    broker::{
        Broker, ControllerLocation,
        cluster_test::{SimulatedCluster, live},
        storage::identity::generation_file,
    },
    metadata::{
        Command, Image,
        generation::next_number,
        report::TargetReport,
        switch::{Barrier, FinalizeSwitch, PrepareSwitch, SwitchMode},
    },
    runtime::simulated::Crash,
};

const ALL: &[i32] = &[1, 2, 3];

fn dir() -> &'static Path {
    Path::new("/meta/data")
}

/// Three voters and an observer, with the topic `old` in the images on their disks.
async fn cluster() -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(3);
    cluster.configure = |config| config.timings.image = Duration::from_secs(1);
    for node in 1..=4 {
        cluster.start(node).await;
    }
    cluster.until("all brokers run", |image| live(image) == 4).await;
    cluster.create(1, "old").await.unwrap();
    settle(&cluster).await;
    cluster
}

/// Waits until the images are written.
async fn settle(cluster: &SimulatedCluster) {
    cluster.clock.sleep(Duration::from_secs(2)).await;
}

async fn eventually<T>(cluster: &SimulatedCluster, what: &str, find: impl Fn() -> Option<T>) -> T {
    for _ in 0..6000 {
        if let Some(found) = find() {
            return found;
        }
        cluster.clock.sleep(Duration::from_millis(5)).await;
    }
    let state = |node: &i32| (cluster.broker(*node).generation_report(), fatal(cluster, *node));
    panic!("{what}: {:?}", cluster.nodes.keys().map(state).collect::<Vec<_>>());
}

fn fatal(cluster: &SimulatedCluster, node: i32) -> Option<String> {
    cluster.broker(node).fatal().borrow().clone()
}

fn target(cluster: &SimulatedCluster, node: i32) -> Option<TargetReport> {
    cluster.broker(node).generation_report()?.target
}

fn stored_number(cluster: &SimulatedCluster, node: i32) -> Option<u64> {
    generation_file::load(&cluster.disks[&node], dir()).unwrap().map(|record| record.number)
}

fn cut_power(cluster: &mut SimulatedCluster, node: i32) {
    cluster.kill(node);
    cluster.disks[&node].crash(Crash::PowerLoss);
    cluster.disks[&node].heal();
}

async fn controller(cluster: &SimulatedCluster) -> Arc<Broker> {
    let is_active = |broker: &Arc<Broker>| {
        matches!(*broker.controller_location().borrow(), ControllerLocation::Local { .. })
    };
    eventually(cluster, "a controller", || {
        cluster.nodes.keys().map(|node| cluster.broker(*node).clone()).find(is_active)
    })
    .await
}

async fn propose(cluster: &SimulatedCluster, commands: &[Command]) {
    let active = controller(cluster).await;
    let (log, epoch) = (active.consensus().unwrap(), active.image().epoch);
    futures_util::future::try_join_all(commands.iter().map(|command| log.propose(epoch, command.to_entry())))
        .await
        .unwrap();
}

/// Begins a switch that holds before its barrier.
async fn begin(cluster: &SimulatedCluster, backend: &str, voters: &[i32]) -> PrepareSwitch {
    let number = next_number(&controller(cluster).await.image());
    let command = PrepareSwitch {
        number,
        id: Uuid::from_u64_pair(7, number).into(),
        backend: backend.to_owned(),
        kind: "memory".to_owned(),
        voters: voters.iter().map(|node| (*node, format!("node{node}:9093"))).collect(),
        source_backend: "memory".to_owned(),
        mode: SwitchMode::PrepareOnly.into(),
        timeout_ms: 600_000,
    };
    propose(cluster, &[Command::PrepareSwitch(command.clone())]).await;
    command
}

/// Waits until the voters are ready, and returns the commands that decide the switch.
async fn prepare(cluster: &SimulatedCluster, voters: &[i32]) -> [Command; 2] {
    let (begun, mut log_id) = (begin(cluster, "next", voters).await, Vec::new());
    let number = begun.number;
    for node in voters {
        let ready = || target(cluster, *node).filter(|target| target.is_ready && target.number == number);
        log_id = eventually(cluster, "ready", ready).await.log_id;
    }
    [
        Command::PrepareSwitch(PrepareSwitch { mode: SwitchMode::Normal.into(), ..begun }),
        Command::Barrier(Barrier { number, log_id }),
    ]
}

async fn finalize(cluster: &SimulatedCluster, number: u64) {
    runs_in(cluster, number).await;
    propose(cluster, &[Command::FinalizeSwitch(FinalizeSwitch { number, abandoned: Vec::new() })]).await;
    settle(cluster).await;
}

/// Waits until all nodes have the same image of this generation, with an active controller and the first topic.
async fn runs_in(cluster: &SimulatedCluster, number: u64) -> Arc<Image> {
    let agreed = || {
        let mut brokers = cluster.nodes.keys().map(|node| cluster.broker(*node));
        let image = brokers.clone().next()?.image_arc();
        let follows = |broker: &Arc<Broker>| {
            broker.was_unfenced()
                && broker.image_arc() == image
                && *broker.controller_location().borrow() != ControllerLocation::Unknown
        };
        (image.bootstrap?.generation == number && live(&image) == cluster.nodes.len() && brokers.all(follows))
            .then_some(image)
    };
    let image = eventually(cluster, "all run in the generation", agreed).await;
    assert!(image.topic("old").is_some());
    assert_eq!(cluster.nodes.keys().find_map(|node| fatal(cluster, *node)), None);
    image
}
