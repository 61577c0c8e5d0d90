//! Switches of the backend, with faults at each step.

use super::*;
use crate::{
    broker::metadata_log::image_file,
    ids::{LogIndex, NodeId},
    log::parse_partition_dir_name,
    metadata::switch::CancelSwitch,
};

#[tokio::test(start_paused = true)]
async fn a_switch_waits_for_no_timer_fences_no_broker_and_leaves_no_task() {
    let cluster = cluster().await;
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let mut counts = Vec::new();
    for number in 2..10 {
        let barrier = prepare(&cluster, ALL).await;
        let (before, begun) = (cluster.broker(1).image_arc(), cluster.clock.now());
        propose(&cluster, &barrier).await;
        runs_in(&cluster, number).await;
        assert!(cluster.clock.now().since(begun) < Duration::from_millis(50));
        assert_eq!(cluster.logs.files(1), [number - 1, number]);
        finalize(&cluster, number).await;
        let after = cluster.broker(1).image_arc();
        assert!(after.index > before.index && after.epoch > before.epoch);
        assert!(after.topics.ptr_eq(&before.topics) && after.brokers == before.brokers);
        assert!(cluster.broker(1).consensus().unwrap().status().snapshot > before.index);
        for node in 1..=4 {
            assert_eq!(
                (cluster.logs.files(node), stored_number(&cluster, node)),
                (vec![number], Some(number))
            );
        }
        let mut files = cluster.broker(4).runtime.disk.list(dir()).unwrap();
        files.retain(|name| name.contains("observer"));
        assert!(files.len() == 1 && parse_partition_dir_name(&files[0]).is_none(), "{files:?}");
        counts.push(tasks());
    }
    // A node that becomes the controller keeps its last connections.
    assert!(counts[7] <= counts[0] + 6, "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn requests_that_meet_the_barrier_succeed_once() {
    let cluster = cluster().await;
    let barrier = prepare(&cluster, ALL).await;
    let requests = (0..40u8).map(async |number| {
        cluster.clock.sleep(Duration::from_millis(u64::from(number / 4))).await;
        cluster.create(i32::from(number % 4 + 1), &format!("topic-{number}")).await.unwrap().topics[0]
            .error_code
    });
    let (codes, ()) = tokio::join!(futures_util::future::join_all(requests), async {
        cluster.clock.sleep(Duration::from_millis(5)).await;
        propose(&cluster, &barrier).await;
    });
    assert_eq!(codes, [0; 40]);
    assert_eq!(runs_in(&cluster, 2).await.topics.len(), 41);
}

#[tokio::test(start_paused = true)]
async fn a_switch_survives_a_power_loss_of_all_nodes_after_any_write_and_the_loss_of_one() {
    for operations in (0..18).step_by(2) {
        let mut cluster = cluster().await;
        let barrier = prepare(&cluster, ALL).await;
        for (node, disk) in (0..).zip(cluster.disks.values()) {
            disk.cut_power_after((operations + node * 5) % 18);
        }
        propose(&cluster, &barrier).await;
        cluster.clock.sleep(Duration::from_secs(1)).await;
        (1..=4).for_each(|node| cut_power(&mut cluster, node));
        for node in [1, 2, 4] {
            cluster.start(node).await;
        }
        runs_in(&cluster, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_controller_that_has_missed_the_barrier_takes_the_origin_before_it_leaves_the_source() {
    let mut cluster = cluster().await;
    let barrier = prepare(&cluster, ALL).await;
    let (first, log) = (cluster.controller(), cluster.logs.of(2));
    let late = first % 3 + 1;
    cluster.kill(late);
    ALL.iter().for_each(|node| log.cut(NodeId(*node)));
    propose(&cluster, &barrier).await;
    settle(&cluster).await;
    cluster.logs.set(1, None);
    cluster.start(late).await;
    assert_eq!(cluster.broker(late).image_arc(), cluster.broker(first).image_arc());
    cluster.kill(first);
    ALL.iter().for_each(|node| log.heal(NodeId(*node)));
    runs_in(&cluster, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_at_the_barrier_delays_only_the_removal_of_the_source() {
    let cluster = cluster().await;
    let barrier = prepare(&cluster, ALL).await;
    cluster.disks.values().for_each(|disk| disk.set_capacity(Some(disk.used_bytes())));
    propose(&cluster, &barrier).await;
    finalize(&cluster, 2).await;
    assert_eq!((cluster.logs.files(1), stored_number(&cluster, 1)), (vec![1, 2], None));
    assert!(cluster.broker(1).generation_report().unwrap().problem.unwrap().contains("cannot be written"));
    cluster.disks.values().for_each(|disk| disk.set_capacity(None));
    settle(&cluster).await;
    assert_eq!((cluster.logs.files(1), stored_number(&cluster, 1)), (vec![2], Some(2)));
}

#[tokio::test(start_paused = true)]
async fn nodes_that_have_missed_generations_or_are_empty_find_the_current_one() {
    let mut cluster = cluster().await;
    cluster.kill(3);
    cluster.kill(4);
    for number in 2..=3 {
        propose(&cluster, &prepare(&cluster, &[1, 2]).await).await;
        finalize(&cluster, number).await;
    }
    for node in 3..=5 {
        cluster.start(node).await;
    }
    assert_eq!(cluster.logs.files(5), [3], "an empty node constructs no earlier backend");
    runs_in(&cluster, 3).await;
    settle(&cluster).await;
    assert!((1..=5).all(|node| cluster.logs.files(node) == [3]));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_a_cancellation_removes_that_target_and_prepares_the_next() {
    let mut cluster = cluster().await;
    prepare(&cluster, ALL).await;
    settle(&cluster).await;
    cluster.kill(3);
    propose(&cluster, &[Command::CancelSwitch(CancelSwitch { number: 2, reason: "test".to_owned() })]).await;
    settle(&cluster).await;
    assert_eq!((cluster.logs.files(1), target(&cluster, 1)), (vec![1], None));
    begin(&cluster, "next", ALL).await;
    cluster.start(3).await;
    eventually(&cluster, "ready", || {
        target(&cluster, 3).filter(|target| target.is_ready && target.number == 3)
    })
    .await;
    assert_eq!(cluster.logs.files(3), [1, 3]);
}

#[tokio::test(start_paused = true)]
async fn failures_of_the_target_are_reported_and_end_no_node() {
    for expected in ["missing", "not empty", "not writable", "fsync failed"] {
        let cluster = cluster().await;
        match expected {
            "not empty" => {
                let mut other = SimulatedCluster::of_three().await;
                ALL.iter().for_each(|node| other.kill(*node));
                cluster.logs.set(2, Some(other.consensus.clone()));
            }
            "not writable" => cluster.disks[&2].set_capacity(Some(cluster.disks[&2].used_bytes())),
            _ => {}
        }
        begin(&cluster, &expected.replace(' ', "-"), ALL).await;
        if expected == "fsync failed" {
            eventually(&cluster, "ready", || target(&cluster, 2).filter(|target| target.is_ready)).await;
            cluster.logs.of(2).fail(NodeId(2), expected);
        }
        // The active controller cancels the switch once it has the report.
        let cancelled = || {
            Some(cluster.broker(2).image().switch.as_ref()?.reason.clone())
                .filter(|reason| !reason.is_empty())
        };
        let reported = || target(&cluster, 2).and_then(|target| target.failure).or_else(cancelled);
        let failure = eventually(&cluster, expected, reported).await;
        assert!(failure.contains(expected), "{failure}");
        runs_in(&cluster, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_of_the_source_ends_no_node_even_before_it_has_read_the_barrier() {
    let cluster = cluster().await;
    let barrier = prepare(&cluster, ALL).await;
    cluster.consensus.hold(NodeId(cluster.controller() % 3 + 1));
    propose(&cluster, &barrier).await;
    cluster.clock.sleep(Duration::from_millis(20)).await;
    ALL.iter().for_each(|node| cluster.consensus.fail(NodeId(*node), "the source is gone"));
    runs_in(&cluster, 2).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_fall_back_to_the_origin_read_the_new_log_again_and_never_refill_an_emptied_one() {
    for is_emptied in [false, true] {
        let mut cluster = cluster().await;
        propose(&cluster, &prepare(&cluster, ALL).await).await;
        finalize(&cluster, 2).await;
        for node in 1..=4 {
            cluster.kill(node);
            let disk = &cluster.disks[&node];
            disk.flip_bit(&dir().join(image_file::names(disk, dir()).unwrap().last().unwrap()), 40, 0)
                .unwrap();
            assert!(image_file::load(disk, dir()).unwrap().barrier().is_some());
        }
        if is_emptied {
            cluster.logs.set(2, None);
        }
        for node in 1..=4 {
            cluster.start(node).await;
        }
        if is_emptied {
            assert!(
                eventually(&cluster, "it exits", || fatal(&cluster, 1)).await.contains("consensus recover")
            );
            assert!(cluster.logs.of(2).entries(LogIndex(0)).iter().all(|(_, _, data)| data.is_empty()));
        } else {
            runs_in(&cluster, 2).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn empty_nodes_do_not_bootstrap_a_cluster_in_the_log_of_a_later_generation() {
    let mut cluster = cluster().await;
    prepare(&cluster, ALL).await;
    (1..=4).for_each(|node| cluster.kill(node));
    cluster.disks.clear();
    cluster.logs.set(1, Some(cluster.logs.of(2)));
    for node in ALL {
        cluster.start(*node).await;
    }
    assert!(eventually(&cluster, "it exits", || fatal(&cluster, 1)).await.contains("later generation"));
}
