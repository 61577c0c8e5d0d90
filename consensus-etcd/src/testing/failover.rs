//! The faults after which the leader is replaced, and those after which it is not, with the default lease.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use quorate_consensus::{ConsensusHandle as _, Epoch, Leader, NodeId};

use super::{
    cluster::SimulatedCluster,
    link::Link,
    model::{LeaseRequest, PlantedBug},
    tests::engine,
};
use crate::storage::{Op, Txn, keys::Keys};

const SEEDS: u64 = 5;
const TTL: Duration = Duration::from_secs(6);
/// Leaves the new controller 200 ms of two seconds.
const FAILOVER_MS_MAX: u64 = 1800;

/// A settled cluster and its first leader.
struct Scenario {
    cluster: SimulatedCluster,
    leader: NodeId,
    link: Arc<Link>,
    epoch: Epoch,
}

fn with_seeds(run: impl AsyncFn(&mut Scenario)) {
    for seed in 1..=SEEDS {
        println!("seed {seed}");
        engine().block_on(async {
            let mut cluster =
                SimulatedCluster::configured(seed, PlantedBug::Nothing, |config| config.lease_ttl = TTL);
            cluster.set_delay(1);
            cluster.settle().await.unwrap();
            cluster.advance(4000).await;
            let (leader, epoch) = cluster.leaders().pop().unwrap();
            let link = cluster.links.get(&leader).unwrap().clone();
            let mut scenario = Scenario { cluster, leader, link, epoch };
            run(&mut scenario).await;
            scenario.cluster.violation().unwrap();
        });
    }
}

impl SimulatedCluster {
    /// The nodes that announce themselves as the leader.
    fn leaders(&self) -> Vec<(NodeId, Epoch)> {
        let events =
            self.nodes.iter().filter_map(|(id, node)| Some((*id, node.handle.leader_events().last()?)));
        let leading = events.filter(|(_, event)| matches!(event.leader, Leader::Me { .. }));
        leading.map(|(id, event)| (id, event.epoch)).collect()
    }

    fn set_delay(&self, delay_ms: u64) {
        self.links.values().for_each(|link| link.delay_ms.store(delay_ms, Relaxed));
    }
}

impl Scenario {
    async fn sleep(&self, ms: u64) {
        self.cluster.clock.sleep(Duration::from_millis(ms)).await;
    }

    /// One other node leads the next epoch in time, and keeps it when the former leader returns.
    async fn assert_one_failover(&mut self) {
        self.sleep(FAILOVER_MS_MAX).await;
        let leaders = self.cluster.leaders();
        let [(successor, epoch)] = *leaders.as_slice() else { panic!("the leaders are {leaders:?}") };
        assert!(successor != self.leader && epoch.0 == self.epoch.0 + 1, "{leaders:?}");
        (self.leader, self.epoch) = (successor, epoch);
        self.assert_no_failover().await;
    }

    /// Ends all faults. The leader continues in its epoch.
    async fn assert_no_failover(&mut self) {
        self.cluster.heal();
        self.sleep(8000).await;
        self.cluster.settle().await.unwrap();
        assert_eq!(self.cluster.leaders(), [(self.leader, self.epoch)]);
    }
}

#[test]
fn a_silent_leader_is_replaced_within_two_seconds() {
    with_seeds(async |scenario| {
        // No connection to a simulated node has ever succeeded, so a refused one proves nothing.
        scenario.cluster.kill(scenario.leader);
        scenario.assert_one_failover().await;
    });
}

#[test]
fn an_isolated_leader_suspends_its_leadership_and_is_replaced_within_two_seconds() {
    with_seeds(async |scenario| {
        scenario.link.cut.store(true, Relaxed);
        scenario.cluster.propose();
        scenario.assert_one_failover().await;
    });
}

#[test]
fn a_leader_that_receives_nothing_is_replaced_within_two_seconds() {
    with_seeds(async |scenario| {
        scenario.link.lost_replies.store(100, Relaxed);
        scenario.cluster.propose();
        scenario.assert_one_failover().await;
    });
}

#[test]
fn an_idle_cluster_writes_nothing() {
    with_seeds(async |scenario| {
        let revision = scenario.cluster.model.revision();
        scenario.sleep(30_000).await;
        assert_eq!(scenario.cluster.model.revision(), revision);
    });
}

#[test]
fn the_leader_outlasts_a_lost_keep_alive_without_an_event() {
    with_seeds(async |scenario| {
        let events = scenario.cluster.nodes[&scenario.leader].handle.leader_events();
        let before = events.last();
        scenario.link.lost_requests.store(100, Relaxed);
        scenario.sleep(500).await;
        scenario.assert_no_failover().await;
        assert_eq!(events.last(), before);
    });
}

#[test]
fn the_leader_outlasts_a_pause_and_a_restart_of_etcd_even_if_it_reconnects_last() {
    for restarts in [false, true] {
        with_seeds(async |scenario| {
            scenario.cluster.model.down.store(true, Relaxed);
            scenario.link.lost_requests.store(100, Relaxed);
            scenario.sleep(2500).await;
            if restarts {
                scenario.cluster.model.renew_leases();
            }
            scenario.cluster.model.down.store(false, Relaxed);
            scenario.sleep(300).await;
            scenario.assert_no_failover().await;
        });
    }
}

#[test]
fn the_leader_outlasts_an_etcd_that_reports_ages_without_a_quorum() {
    with_seeds(async |scenario| {
        scenario.cluster.model.lacks_quorum.store(true, Relaxed);
        scenario.sleep(3000).await;
        scenario.cluster.model.lacks_quorum.store(false, Relaxed);
        scenario.assert_no_failover().await;
    });
}

#[test]
fn the_leader_outlasts_an_etcd_that_is_slow_for_all() {
    with_seeds(async |scenario| {
        // One request of ten times out.
        scenario.cluster.set_delay(120);
        scenario.sleep(30_000).await;
        scenario.assert_no_failover().await;
    });
}

#[test]
fn candidates_with_flapping_links_do_not_replace_the_leader() {
    with_seeds(async |scenario| {
        for is_cut in [true, false].repeat(5) {
            for (node, link) in &scenario.cluster.links {
                link.cut.store(is_cut && *node != scenario.leader, Relaxed);
            }
            scenario.cluster.advance(5000).await;
        }
        scenario.assert_no_failover().await;
    });
}

#[test]
fn a_leader_that_has_recovered_is_not_replaced_after_a_rejected_campaign() {
    with_seeds(async |scenario| {
        scenario.cluster.model.set_full(true);
        scenario.link.cut.store(true, Relaxed);
        scenario.sleep(2000).await;
        scenario.assert_no_failover().await;
    });
}

#[test]
fn a_leader_without_a_heartbeat_is_replaced_only_when_its_lease_expires() {
    with_seeds(async |scenario| {
        let (model, node, epoch) = (scenario.cluster.model.clone(), scenario.leader, scenario.epoch);
        scenario.cluster.kill(node);
        // The leader key of earlier releases.
        let value = format!("node={node} epoch={epoch} token={:032x} endpoint=h:1", 7).into();
        let (key, lease) =
            (Keys::new("/quorate/default", 1).leader(), model.lease(&LeaseRequest::Grant(TTL)).ok());
        model.txn(&Txn { success: vec![Op::Put { key, value, lease }], ..Txn::default() }).unwrap();
        scenario.sleep(5900).await;
        assert_eq!(scenario.cluster.leaders(), []);
        scenario.sleep(100).await;
        model.tick();
        scenario.assert_one_failover().await;
    });
}
