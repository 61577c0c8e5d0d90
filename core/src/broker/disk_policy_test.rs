use std::io::IoSlice;

use tokio::io::AsyncReadExt as _;

use super::*;
use crate::{
    broker::cluster_test::{SimulatedCluster, live},
    ids::NodeId,
    runtime::{Open, simulated::Fault},
};

const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the time until the disk counts as hanging.
fn time_to_hang(timer: &mut CallTimer, health: &DiskHealth) -> Duration {
    for _ in 0..1000 {
        timer.check(health, CallKind::Foreground, true, TIMEOUT);
        if timer.overdue.is_some() {
            break;
        }
    }
    timer.waited
}

#[test]
fn a_call_may_take_as_long_as_the_syncs_that_overlap_with_it() {
    for (bytes, seconds) in [(0, 3), (100_000_000, 13), (1 << 40, 33)] {
        let (health, mut timer) = (DiskHealth::default(), CallTimer::default());
        drop(health.begin_sync(1 << 30));
        let _blocked = health.begin_call(CallKind::Foreground);
        timer.check(&health, CallKind::Foreground, true, TIMEOUT);
        drop(health.begin_sync(bytes));
        assert_eq!(time_to_hang(&mut timer, &health), Duration::from_secs(seconds));
    }
}

#[test]
fn a_disk_with_a_call_in_flight_at_every_check_does_not_hang() {
    let (health, mut timer) = (DiskHealth::default(), CallTimer::default());
    let mut call = health.begin_call(CallKind::Foreground);
    for _ in 0..100 {
        timer.check(&health, CallKind::Foreground, true, TIMEOUT);
        assert!(!timer.is_hanging);
        drop(std::mem::replace(&mut call, health.begin_call(CallKind::Foreground)));
    }
}

#[test]
fn a_disk_hangs_until_the_calls_that_began_meanwhile_have_returned() {
    let (health, mut timer) = (DiskHealth::default(), CallTimer::default());
    let first = health.begin_call(CallKind::Foreground);
    assert_eq!(time_to_hang(&mut timer, &health), TIMEOUT);
    let large = health.begin_sync(1 << 30);
    timer.check(&health, CallKind::Foreground, true, TIMEOUT);
    assert!(timer.overdue.is_some(), "a later sync does not extend the timeout");
    drop(first);
    timer.check(&health, CallKind::Foreground, true, TIMEOUT);
    assert!(timer.is_hanging && timer.overdue.is_none());
    drop(large);
    timer.check(&health, CallKind::Foreground, true, TIMEOUT);
    assert!(!timer.is_hanging);
}

/// Returns whether a connection to `endpoint` stays open for `time`.
async fn stays_connected(cluster: &SimulatedCluster, endpoint: &str, time: Duration) -> bool {
    let mut connection = cluster.network.machine("client").connect(endpoint).await.unwrap();
    cluster.clock.timeout(time, connection.read_u8()).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn a_node_drops_clients_and_heartbeats_while_a_disk_hangs() {
    for dir in ["/data", "/meta/data"] {
        let cluster = SimulatedCluster::of_three().await;
        let (broker, second) = (cluster.broker(2), Duration::from_secs(1));
        let bound = broker.bound().unwrap();
        let clients = format!("node2:{}", bound.endpoints[0].port);
        let controllers = format!("node2:{}", bound.controller.as_ref().unwrap().1);
        let call = broker.disk.health_of(dir.as_ref()).unwrap().begin_call(CallKind::Foreground);
        let connected = tokio::join!(
            stays_connected(&cluster, &clients, 2 * second),
            stays_connected(&cluster, &clients, 4 * second),
            stays_connected(&cluster, &controllers, 4 * second),
        );
        assert_eq!(connected, (true, false, true));
        assert!(!stays_connected(&cluster, &clients, second).await, "a new connection is closed too");
        cluster.until("it is fenced", |image| image.brokers[&NodeId(2)].fenced).await;
        assert!(broker.hanging_disk_warning().unwrap().contains(dir));
        drop(call);
        cluster.until("it is unfenced", |image| live(image) == 3).await;
        assert!(stays_connected(&cluster, &clients, second).await);
        assert_eq!((broker.hanging_disk_warning(), broker.fatal().borrow().clone()), (None, None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_exits_if_its_disk_does_not_return() {
    let cluster = SimulatedCluster::configured(|config| {
        config.file.insert("log.dir.failure.timeout.ms".to_owned(), "10000".to_owned());
    })
    .await;
    cluster.write("a").await;
    cluster.disks[&2].inject("/data", Fault::HangSync, u32::MAX);
    let begun = cluster.clock.now();
    cluster.write("b").await;
    let reason = cluster.broker(2).fatal().wait_for(Option::is_some).await.unwrap().clone().unwrap();
    assert!(reason.contains("/data has not responded"), "{reason}");
    assert_eq!(cluster.clock.now().since(begun).as_secs(), 13);
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_ends_the_node_even_if_its_caller_ignores_it() {
    let mut cluster = SimulatedCluster::of_three().await;
    let file = cluster.broker(2).runtime.disk.open("/data/any".as_ref(), Open::Write).unwrap();
    file.write_at(&mut [IoSlice::new(b"bytes")], 0).unwrap();
    cluster.disks[&2].inject("any", Fault::FailSync, 1);
    file.sync().await.unwrap_err();
    let begun = cluster.clock.now();
    cluster.broker(2).fatal().wait_for(Option::is_some).await.unwrap();
    assert_eq!(cluster.clock.now().since(begun), Duration::ZERO);
    cluster.kill(2);
    cluster.start(2).await;
    assert!(cluster.broker(2).storage_state().unwrap().sync_failed);
}

#[test]
fn a_background_call_may_be_slow_while_others_complete() {
    for (has_progress, seconds) in [(false, 3), (true, 60)] {
        let (health, mut timer) = (DiskHealth::default(), DirectoryTimer::default());
        let _slow = health.begin_call(CallKind::Background);
        for _ in 0..1000 {
            if has_progress {
                drop(health.begin_sync(0));
            }
            timer.check(&health, TIMEOUT);
            if timer.is_hanging() {
                break;
            }
        }
        assert_eq!(timer.overdue_for(Duration::ZERO), Some(Duration::from_secs(seconds)));
    }
}
