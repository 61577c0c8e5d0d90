use std::time::Duration;

use proptest::prelude::*;
use quorate_consensus::{
    ids::{BrokerEpoch, LogIndex, NodeId},
    runtime::Moment,
};
use quorate_metadata::{Command, Image, command::*, testing::TestMetadata};
use quorate_protocol::errors::ErrorCode;

use super::*;

const SESSION_TIMEOUT: Duration = Duration::from_millis(1500);

fn at(ms: u64) -> Moment {
    Moment(1).plus(Duration::from_millis(ms))
}

/// A cluster whose active controller has been elected at time 0.
struct ActiveController {
    metadata: TestMetadata,
    liveness: Liveness,
}

impl ActiveController {
    fn of(brokers: i32) -> Self {
        Self {
            metadata: TestMetadata::with_brokers(brokers, &[]),
            liveness: Liveness::new(at(0), SESSION_TIMEOUT),
        }
    }

    fn image(&self) -> &Image {
        &self.metadata.image
    }

    fn heartbeat(&mut self, node: i32, ms: u64) -> HeartbeatResponse {
        self.heartbeat_with(node, ms, |_| {}).unwrap()
    }

    fn heartbeat_with(
        &mut self,
        node: i32,
        ms: u64,
        what: impl FnOnce(&mut Heartbeat),
    ) -> Result<HeartbeatResponse, RequestError> {
        let epoch = self.metadata.image.broker_epoch(NodeId(node));
        let applied = self.metadata.image.index;
        let mut heartbeat = Heartbeat {
            node: NodeId(node),
            epoch,
            applied,
            wants_fence: false,
            wants_shutdown: false,
            delays_fencing: false,
            is_disk_full: false,
        };
        what(&mut heartbeat);
        self.liveness.heartbeat(&self.metadata.image, &heartbeat, at(ms))
    }

    fn decide(&self, ms: u64) -> Decision {
        decide(self.image(), &self.liveness, at(ms), false)
    }

    /// Applies decisions until no more commands are due, and returns the names of the commands.
    fn apply_decisions(&mut self, ms: u64) -> Vec<&'static str> {
        let mut done = Vec::new();
        loop {
            let decision = self.decide(ms);
            if decision.commands.is_empty() {
                return done;
            }
            for command in decision.commands {
                done.push(command.name());
                self.metadata.accept(command);
            }
            assert!(done.len() < 100, "{done:?}");
        }
    }

    fn unfenced(&self) -> Vec<i32> {
        self.image().live_brokers().map(|broker| broker.node.0).collect()
    }
}

#[test]
fn a_broker_is_unfenced_once_it_has_applied_its_registration() {
    let mut controller = ActiveController::of(1);
    let epoch = controller.metadata.register(2, 1);
    controller.liveness.registered(NodeId(2), epoch, at(10));
    controller.heartbeat(1, 10);
    assert!(controller.apply_decisions(10).is_empty(), "no heartbeat has arrived yet");
    let before = LogIndex(u64::try_from(epoch.0).unwrap() - 1);
    let response = controller.heartbeat_with(2, 20, |heartbeat| heartbeat.applied = before).unwrap();
    assert_eq!(response, HeartbeatResponse { caught_up: false, fenced: true, should_shut_down: false });
    assert!(controller.apply_decisions(20).is_empty(), "the broker has not applied its registration");
    assert!(controller.heartbeat(2, 30).caught_up);
    assert_eq!(controller.apply_decisions(30), ["UnfenceBroker"]);
    assert!(!controller.heartbeat(2, 40).fenced);
}

#[test]
fn a_broker_without_heartbeats_is_probed_once_and_fenced_at_the_session_timeout() {
    let mut controller = ActiveController::of(3);
    for node in 1..=3 {
        controller.heartbeat(node, 0);
    }
    for ms in (100..1500).step_by(100) {
        controller.heartbeat(1, ms);
        controller.heartbeat(2, ms);
        let decision = controller.decide(ms);
        assert!(decision.commands.is_empty());
        assert_eq!(decision.probe, if ms == 500 { vec![NodeId(3)] } else { vec![] }, "{ms}");
        for node in decision.probe {
            controller.liveness.probed.insert(node, at(ms));
        }
    }
    assert_eq!(controller.decide(1400).next, Some(at(1500)));
    assert_eq!(controller.apply_decisions(1500), ["FenceBroker"]);
    assert_eq!(controller.unfenced(), [1, 2]);
}

#[test]
fn a_broker_that_refuses_connections_is_fenced_at_once() {
    let mut controller = ActiveController::of(3);
    let epoch = controller.image().broker_epoch(NodeId(2));
    controller.liveness.connection_refused(NodeId(2), BrokerEpoch(epoch.0 - 1));
    for node in [1, 3] {
        controller.heartbeat(node, 5);
    }
    assert!(
        controller.apply_decisions(5).is_empty(),
        "the refused connection belongs to an older registration"
    );
    controller.liveness.connection_refused(NodeId(2), epoch);
    assert_eq!(controller.apply_decisions(5), ["FenceBroker"]);
    let again = controller.heartbeat_with(2, 9, |heartbeat| heartbeat.epoch = BrokerEpoch(1)).unwrap_err();
    assert_eq!(again.code, ErrorCode::STALE_BROKER_EPOCH);
    controller.heartbeat(2, 10);
    assert_eq!(controller.apply_decisions(10), ["UnfenceBroker"], "a heartbeat arrives");
}

#[test]
fn sessions_restart_with_a_new_controller() {
    let mut controller = ActiveController::of(3);
    controller.liveness = Liveness::new(at(10_000), SESSION_TIMEOUT);
    assert!(controller.decide(11_499).commands.is_empty());
    assert!(!controller.decide(11_500).commands.is_empty());
}

#[test]
fn a_new_controller_probes_brokers_without_heartbeats_before_it_fences_them() {
    let mut controller = ActiveController::of(3);
    controller.liveness = Liveness::new(at(10_000), SESSION_TIMEOUT);
    controller.heartbeat(1, 10_000);
    let mut probed = Vec::new();
    for ms in [10_000, 10_001, 10_499, 10_500, 10_501, 11_400] {
        controller.heartbeat(1, ms);
        let decision = controller.decide(ms);
        assert!(decision.commands.is_empty(), "{ms}");
        for node in decision.probe {
            controller.liveness.probed.insert(node, at(ms));
            probed.push((node.0, ms));
        }
        if ms == 10_001 {
            controller.heartbeat(3, ms);
        }
    }
    assert_eq!(probed, [(2, 10_000), (3, 10_000), (2, 10_500), (3, 10_501)]);
}

#[test]
fn a_broker_that_failed_with_the_previous_controller_is_fenced_after_the_first_probe() {
    let mut controller = ActiveController::of(3);
    controller.liveness = Liveness::new(at(10_000), SESSION_TIMEOUT);
    controller.heartbeat(2, 10_000);
    let (gone, starting) =
        (controller.image().broker_epoch(NodeId(1)), controller.image().broker_epoch(NodeId(3)));
    assert_eq!(controller.decide(10_000).probe, [NodeId(1), NodeId(3)]);
    // The next process of node 3 registers while the previous one is being probed.
    let epoch = controller.metadata.register(3, 2);
    controller.liveness.registered(NodeId(3), epoch, at(10_001));
    controller.heartbeat_with(3, 10_002, |_| {}).unwrap();
    assert_eq!(controller.apply_decisions(10_002), ["UnfenceBroker"]);
    controller.liveness.connection_refused(NodeId(1), gone);
    controller.liveness.connection_refused(NodeId(3), starting);
    assert_eq!(controller.apply_decisions(10_003), ["FenceBroker"]);
    assert_eq!(controller.unfenced(), [2, 3]);
}

#[test]
fn an_isolated_controller_steps_down_once_and_the_next_one_fences() {
    let mut controller = ActiveController::of(3);
    let heartbeats_of_broker_1 = |controller: &mut ActiveController, from: u64| {
        for ms in (from..from + 1500).step_by(250) {
            controller.heartbeat(1, ms);
            assert!(controller.apply_decisions(ms).is_empty());
        }
        controller.heartbeat(1, from + 1500);
        from + 1500
    };
    let end = heartbeats_of_broker_1(&mut controller, 0);
    let decision = controller.decide(end);
    let isolated = Command::ControllerIsolated(ControllerIsolated { reachable: vec![1] });
    assert_eq!((decision.commands, decision.step_down), (vec![isolated.clone()], false));
    controller.metadata.accept(isolated);
    let decision = controller.decide(end);
    assert_eq!((decision.commands, decision.step_down), (vec![], true));
    assert_eq!(controller.unfenced(), [1, 2, 3], "no broker was fenced");

    controller.metadata.next_epoch(2);
    controller.liveness = Liveness::new(at(2000), SESSION_TIMEOUT);
    let end = heartbeats_of_broker_1(&mut controller, 2000);
    assert_eq!(controller.apply_decisions(end), ["FenceBroker", "FenceBroker"]);
    assert_eq!(controller.unfenced(), [1]);
}

#[test]
fn a_controller_with_other_heartbeats_fences_only_silent_brokers() {
    let mut controller = ActiveController::of(3);
    controller.metadata.accept(Command::ControllerIsolated(ControllerIsolated { reachable: vec![1] }));
    controller.metadata.next_epoch(2);
    controller.liveness = Liveness::new(at(0), SESSION_TIMEOUT);
    for ms in (0..=1500).step_by(250) {
        controller.heartbeat(2, ms);
        controller.heartbeat(3, ms);
    }
    assert_eq!(controller.apply_decisions(1500), ["FenceBroker"]);
    assert_eq!(controller.unfenced(), [2, 3]);
}

#[test]
fn brokers_that_are_cut_off_together_are_not_fenced_one_by_one() {
    let mut controller = ActiveController::of(3);
    controller.heartbeat(2, 0);
    controller.heartbeat(3, 200);
    for ms in (0..=1500).step_by(250) {
        controller.heartbeat(1, ms);
    }
    let decision = controller.decide(1500);
    assert_eq!(decision.commands, [Command::ControllerIsolated(ControllerIsolated { reachable: vec![1] })]);
}

#[test]
fn a_controlled_shutdown_ends_when_all_brokers_have_applied_the_new_leaders() {
    let mut controller = ActiveController::of(3);
    controller.metadata.create("a", &[&[1, 2, 3]], &[]);
    for node in 1..=3 {
        controller.heartbeat(node, 0);
    }
    let behind = controller.image().index;
    let stopping = |heartbeat: &mut Heartbeat| heartbeat.wants_shutdown = true;
    assert!(!controller.heartbeat_with(1, 10, stopping).unwrap().should_shut_down);
    assert_eq!(controller.apply_decisions(10), ["BrokerShuttingDown"]);
    assert_eq!(controller.metadata.state("a").0, 2, "leadership moves while the broker still serves");
    assert!(!controller.heartbeat_with(1, 20, stopping).unwrap().should_shut_down);
    assert!(controller.apply_decisions(20).is_empty());
    controller.heartbeat(2, 30);
    controller.heartbeat_with(3, 30, |heartbeat| heartbeat.applied = behind).unwrap();
    assert!(controller.apply_decisions(30).is_empty(), "node 3 has not applied the new leaders yet");
    controller.heartbeat(3, 40);
    assert_eq!(controller.apply_decisions(40), ["FenceBroker"]);
    assert!(controller.heartbeat_with(1, 50, stopping).unwrap().should_shut_down);
    controller.heartbeat(1, 60);
    assert!(controller.apply_decisions(60).is_empty(), "the broker must register before it is unfenced");
}

#[test]
fn leaderships_leave_a_full_disk_unless_the_others_are_full_too() {
    let mut controller = ActiveController::of(3);
    controller.metadata.create("a", &[&[1, 2, 3]], &[]);
    for (full, leader) in [(&[1, 2, 3][..], 1), (&[1, 2], 3), (&[1], 3), (&[], 1)] {
        for node in 1..=3 {
            controller
                .heartbeat_with(node, 0, |heartbeat| heartbeat.is_disk_full = full.contains(&node))
                .unwrap();
        }
        for command in decide(controller.image(), &controller.liveness, at(0), true).commands {
            controller.metadata.accept(command);
        }
        assert_eq!(controller.metadata.partition("a").leader, NodeId(leader), "{full:?}");
        assert_eq!(controller.decide(0).commands, []);
    }
}

#[test]
fn only_the_replicas_in_a_full_directory_are_demoted() {
    let mut controller = ActiveController::of(3);
    let topic = controller.metadata.create("a", &[&[1, 2, 3], &[1, 2, 3], &[1, 2, 3]], &[]);
    let replicas = |indexes: &[i32]| {
        indexes.iter().map(|index| quorate_consensus::ids::PartitionId { topic, index: *index }).collect()
    };
    let full =
        [(NodeId(1), replicas(&[0, 1])), (NodeId(2), replicas(&[1])), (NodeId(3), replicas(&[]))].into();
    for node in 1..=3 {
        controller.heartbeat_with(node, 0, |heartbeat| heartbeat.is_disk_full = true).unwrap();
    }
    for command in decide_by_directory(controller.image(), &controller.liveness, &full, at(0), false).commands
    {
        controller.metadata.accept(command);
    }
    let leaders = controller.image().topics[&topic].partitions.iter().map(|partition| partition.leader.0);
    assert_eq!(Vec::from_iter(leaders), [2, 3, 1]);
    assert_eq!(
        decide_by_directory(controller.image(), &controller.liveness, &full, at(0), true).commands,
        []
    );
}

#[test]
fn preferred_leaders_are_elected_on_rebalance() {
    let mut controller = ActiveController::of(3);
    controller.metadata.create("a", &[&[1, 2, 3], &[2, 3, 1]], &[]);
    controller.metadata.fence(1);
    controller.metadata.unfence(1);
    for node in 1..=3 {
        controller.heartbeat(node, 0);
    }
    let rebalance = |controller: &ActiveController| {
        decide(controller.image(), &controller.liveness, at(0), true).commands
    };
    assert!(rebalance(&controller).is_empty(), "the preferred leader is not in the ISR yet");
    let partition = controller.metadata.partition("a").clone();
    let member = |node| IsrMember { node, broker_epoch: -1 };
    controller.metadata.accept(Command::AlterPartitions(AlterPartitions {
        node: 2,
        broker_epoch: controller.image().broker_epoch(NodeId(2)).0,
        changes: vec![IsrChange {
            topic: Some(controller.metadata.topic("a").id.0.into()),
            partition: 0,
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            isr: vec![member(1), member(2), member(3)],
            recovering: false,
            withdraws: false,
            log: None,
        }],
    }));
    assert!(controller.decide(0).commands.is_empty(), "without rebalance, leadership stays");
    for command in rebalance(&controller) {
        controller.metadata.accept(command);
    }
    assert_eq!(controller.metadata.state("a").0, 1);
    assert!(rebalance(&controller).is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    /// Once faults end, exactly the brokers that send heartbeats are unfenced.
    #[test]
    fn exactly_the_live_brokers_are_unfenced(
        beats in prop::collection::vec((1i32..=4, 0u64..400, any::<u8>()), 0..80),
        alive in prop::collection::vec(any::<bool>(), 4),
    ) {
        let mut controller = ActiveController::of(4);
        let mut now = 0;
        for (node, pause, kind) in beats {
            now += pause;
            match kind % 8 {
                0 => {
                    let epoch = controller.metadata.register(node, i32::from(kind));
                    controller.liveness.registered(NodeId(node), epoch, at(now));
                }
                1 => {
                    let epoch = controller.image().broker_epoch(NodeId(node));
                    controller.liveness.connection_refused(NodeId(node), epoch);
                }
                2 => {
                    controller.metadata.next_epoch(node);
                    controller.liveness = Liveness::new(at(now), SESSION_TIMEOUT);
                }
                3 => drop(controller.heartbeat_with(node, now, |heartbeat| heartbeat.wants_fence = true)),
                _ => drop(controller.heartbeat(node, now)),
            }
            for _ in 0..10 {
                let decision = controller.decide(now);
                for command in decision.commands {
                    let _ = controller.metadata.run(command);
                }
                if decision.step_down {
                    controller.metadata.next_epoch(1);
                    controller.liveness = Liveness::new(at(now), SESSION_TIMEOUT);
                }
            }
        }
        for _ in 0..40 {
            now += 250;
            for node in (1..=4).filter(|node| alive[usize::try_from(*node).unwrap() - 1]) {
                controller.heartbeat(node, now);
            }
            let decision = controller.decide(now);
            for command in decision.commands {
                controller.metadata.accept(command);
            }
            if decision.step_down {
                controller.metadata.next_epoch(1);
                controller.liveness = Liveness::new(at(now), SESSION_TIMEOUT);
            }
        }
        let live: Vec<i32> = (1..=4).filter(|node| alive[usize::try_from(*node).unwrap() - 1]).collect();
        prop_assert_eq!(controller.unfenced(), live);
    }
}
