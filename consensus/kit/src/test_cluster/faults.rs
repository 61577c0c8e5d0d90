//! Faults of disks and links, one at a time and at random.

use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::{
    Leader, ProposeError,
    runtime::{
        Rng, USER_TIMEOUT,
        simulated::{Crash, Fault},
    },
};

use super::{Backend, SECOND, TestCluster, name};

pub async fn a_leader_with_a_hanging_disk_announces_that_the_leader_is_unknown(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 3, &[0, 1, 2]);
    cluster.start_all().await;
    cluster.commit("before").await;
    let (leader, epoch) = cluster.leader().unwrap();
    let running = cluster.running(leader).clone();
    cluster.disk(leader).inject(".log", Fault::HangSync, 1);
    let hanging = running.propose(epoch, Bytes::from_static(b"hangs"));
    let meanwhile = async {
        cluster
            .until(5 * SECOND, "another node leads", |cluster| {
                cluster.leader().is_some_and(|(node, _)| node != leader)
            })
            .await;
        let last = running.leader_events().last().unwrap();
        assert_eq!((last.epoch, last.leader), (epoch, Leader::Unknown));
        cluster.commit("after").await;
        cluster.disk(leader).heal();
    };
    let (result, ()) = tokio::join!(hanging, meanwhile);
    // The followers have received the entry, so that the next leader may commit it.
    assert!(!matches!(result, Err(ProposeError::TooLarge | ProposeError::Busy)), "{result:?}");
    cluster.converge().await;
}

pub async fn the_loss_of_an_acknowledged_write_is_detected_by_the_log_or_the_leader(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 3, &[0, 1, 2]);
    cluster.start_all().await;
    cluster.commit("before").await;
    let (leader, _) = cluster.leader().unwrap();
    let victim = (leader + 1) % 3;
    cluster.disk(victim).inject("/log/", Fault::ForgetSync, 1000);
    let index = cluster.commit("lost").await;
    cluster.replicated(index).await;
    cluster.crash(victim, Crash::PowerLoss);
    cluster.disk(victim).heal();
    let reason = match cluster.try_start(victim, Default::default()).await {
        Err(error) => error.to_string(),
        Ok(running) => {
            cluster.until(5 * SECOND, "the node has failed", |_| running.status().fatal.is_some()).await;
            running.status().fatal.unwrap()
        }
    };
    assert!(reason.contains("quorate consensus remove-voter"), "{reason}");
    assert!(reason.contains("acknowledged"), "{reason}");
    cluster.commit("the others continue").await;
}

pub async fn a_power_loss_at_each_write_and_sync_of_a_received_snapshot_loses_no_entry(backend: Backend) {
    let mut power_losses = 0;
    for crash in [Crash::PowerLoss, Crash::PowerLossDuringWriteback] {
        for operations in 0.. {
            let mut cluster = TestCluster::new(backend, operations, &[0, 1, 2]);
            cluster.start_all().await;
            let (leader, _) = cluster.elected(5 * SECOND).await;
            let receiver = (leader + 1) % 3;
            let mut index = cluster.commit("first").await;
            cluster.replicated(index).await;
            cluster.crash(receiver, crash);
            for number in 0..25 {
                index = cluster.commit(&format!("entry {number}")).await;
            }
            cluster.compact(leader, index).await;
            let disk = cluster.disk(receiver).clone();
            let started = disk.operations();
            cluster.start(receiver).await;
            disk.cut_power_after(started + operations);
            let caught_up = |cluster: &TestCluster| cluster.running(receiver).status().committed >= index;
            let done = |cluster: &TestCluster| disk.is_without_power() || caught_up(cluster);
            cluster.until(10 * SECOND, "the node has the snapshot or no power", done).await;
            let is_complete = caught_up(&cluster) && operations > 40;
            cluster.crash(receiver, crash);
            cluster.start(receiver).await;
            cluster.converge().await;
            if is_complete {
                break;
            }
            power_losses += 1;
        }
    }
    println!("cut the power at {power_losses} writes and syncs");
    assert!(power_losses > 30);
}

pub async fn a_node_finds_its_leader_soon_after_a_network_partition(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 3, &[0, 1, 2]);
    cluster.start_all().await;
    cluster.commit("before").await;
    for cut_ms in [500, 1_500, 2_900, 4_300, 60_700] {
        for leader_is_isolated in [false, true] {
            // Otherwise the retransmission backoff of the last partition continues in this one.
            cluster.clock.sleep(USER_TIMEOUT).await;
            let (leader, _) = cluster.elected(5 * SECOND).await;
            cluster.isolate(if leader_is_isolated { leader } else { (leader + 1) % 3 });
            cluster.clock.sleep(Duration::from_millis(cut_ms)).await;
            cluster.network.heal_all();
            let healed = cluster.clock.now();
            let index = cluster.commit("after").await;
            cluster.replicated(index).await;
            let took = cluster.clock.now().since(healed);
            println!("{}: replicated {took:?} after a partition of {cut_ms} ms", backend.name);
            assert!(
                took < 2 * SECOND,
                "{took:?} after a partition of {cut_ms} ms, leader isolated: {leader_is_isolated}"
            );
        }
    }
}

pub async fn a_read_barrier_on_any_node_covers_all_acknowledged_entries(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 3, &[0, 1, 2]);
    cluster.start_all().await;
    for number in 0..10 {
        let index = cluster.commit(&format!("entry {number}")).await;
        for node in cluster.live() {
            let barrier = cluster.running(node).read_barrier().await.unwrap();
            assert!(barrier >= index, "node {node}: {barrier} < {index}");
        }
    }
    let (leader, _) = cluster.leader().unwrap();
    cluster.isolate(leader);
    let index = cluster.commit("without the old leader").await;
    let rejected = cluster.running(leader).read_barrier().await;
    assert!(rejected.is_err(), "an isolated leader has confirmed a read: {rejected:?}, {index}");
    assert!(rejected.unwrap_err().to_string().contains("missing"));
}

pub async fn a_transfer_of_leadership_is_faster_than_an_election(backend: Backend) {
    let mut cluster = TestCluster::new(backend, 3, &[0, 1, 2]);
    cluster.start_all().await;
    cluster.commit("before").await;
    for _ in 0..5 {
        let (leader, epoch) = cluster.elected(5 * SECOND).await;
        let before = cluster.clock.now();
        cluster.running(leader).resign(epoch).await;
        cluster
            .until(SECOND, "another node leads", |cluster| {
                cluster.leader().is_some_and(|(_, later)| later > epoch)
            })
            .await;
        assert!(cluster.clock.now().since(before) < Duration::from_millis(300), "as slow as an election");
        assert_ne!(cluster.leader().unwrap().0, leader);
        cluster.running(leader).resign(epoch).await;
    }
    let (leader, _) = cluster.leader().unwrap();
    let before = cluster.clock.now();
    cluster.shutdown(leader).await;
    cluster.elected(SECOND).await;
    assert!(cluster.clock.now().since(before) < Duration::from_millis(300), "as slow as an election");
}

/// Injects random crashes, partitions, disk faults and transfers of leadership, and then ends them. Returns the trace of the run.
pub async fn inject_random_faults(backend: Backend, seed: u64) -> String {
    let rng = Rng::seeded(seed ^ 0x5eed);
    let mut cluster = TestCluster::new(backend, seed, &[0, 1, 2]);
    cluster.start_all().await;
    cluster.commit("first").await;
    for step in 0..40 {
        let node = i32::try_from(rng.below(3)).unwrap();
        match rng.below(8) {
            0 => cluster.crash(
                node,
                [Crash::PowerLoss, Crash::PowerLossDuringWriteback, Crash::Process]
                    [usize::try_from(rng.below(3)).unwrap()],
            ),
            1 => cluster.isolate(node),
            2 => {
                let other = (node + 1 + i32::try_from(rng.below(2)).unwrap()) % 3;
                cluster.network.cut(&name(node), &name(other));
            }
            3 => cluster.disk(node).inject(".log", Fault::HangSync, 1),
            4 => cluster.disk(node).set_capacity(Some(0)),
            5 => {
                if let Some((leader, epoch)) = cluster.leader() {
                    let running = cluster.running(leader).clone();
                    let _incomplete = cluster.clock.timeout(SECOND / 10, running.resign(epoch)).await;
                }
            }
            _ => cluster.network.heal_all(),
        }
        if let Some((leader, epoch)) = cluster.leader() {
            let running = cluster.running(leader).clone();
            let data = format!("step {step}");
            let proposing = running.propose(epoch, Bytes::from(data.clone()));
            if let Ok(Ok(index)) = cluster.clock.timeout(SECOND / 5, proposing).await {
                cluster.record_acknowledged(index, data);
                if rng.below(4) == 0 {
                    cluster.compact(leader, index).await;
                }
            }
        }
        cluster.clock.sleep(Duration::from_millis(rng.below(700))).await;
        for node in cluster.nodes() {
            if rng.below(3) == 0 {
                cluster.disk(node).heal();
            }
            if !cluster.live().contains(&node) && rng.below(2) == 0 {
                cluster.disk(node).heal();
                cluster.start(node).await;
            }
        }
    }
    cluster.network.heal_all();
    for node in cluster.nodes() {
        cluster.disk(node).heal();
        if !cluster.live().contains(&node) {
            cluster.start(node).await;
        }
        assert_eq!(cluster.running(node).status().fatal, None);
    }
    cluster.converge().await;
    cluster.trace().await
}

pub async fn random_faults_lose_no_acknowledged_entry(backend: Backend) {
    for seed in 0..12 {
        println!("REPRODUCE: seed {seed}");
        inject_random_faults(backend, seed).await;
    }
}
