//! Tests the decisions about deferred shutdowns.

use std::time::Duration;

use quorate_metadata::{
    Command,
    testing::{TestMetadata, reassignment},
};

use super::*;

const NOW: Moment = Moment(0);

struct Controller {
    node: NodeId,
    metadata: TestMetadata,
    liveness: Liveness,
    shutdowns: DeferredShutdowns,
}

impl Controller {
    /// Four running brokers, and the topic `t` with a minimum ISR of 2.
    fn with_replicas(replicas: &[i32]) -> Self {
        let mut metadata = TestMetadata::with_brokers(4, &[("min.insync.replicas", "2")]);
        metadata.create("t", &[replicas], &[]);
        Self::elected(metadata, &[1, 2, 3, 4])
    }

    fn elected(metadata: TestMetadata, heartbeats: &[i32]) -> Self {
        let liveness = Liveness::new(NOW, Duration::from_secs(1));
        let mut controller =
            Self { node: NodeId(1), metadata, liveness, shutdowns: DeferredShutdowns::default() };
        for node in heartbeats {
            controller.record(&controller.heartbeat(*node));
        }
        controller
    }

    fn heartbeat(&self, node: i32) -> Heartbeat {
        Heartbeat {
            node: NodeId(node),
            epoch: self.metadata.image.broker_epoch(NodeId(node)),
            applied: self.metadata.image.index,
            wants_fence: false,
            wants_shutdown: false,
            delays_fencing: false,
            is_disk_full: false,
        }
    }

    fn record(&mut self, heartbeat: &Heartbeat) {
        self.liveness.heartbeat(&self.metadata.image, heartbeat, NOW).unwrap();
    }

    fn may_stop(&mut self, node: i32) -> bool {
        let heartbeat = self.heartbeat(node);
        let wants_shutdown = self
            .shutdowns
            .request(&self.metadata.image, &self.liveness, &heartbeat, self.node, NOW)
            .is_empty();
        self.record(&Heartbeat { wants_shutdown, ..heartbeat });
        wants_shutdown
    }

    fn kill(&mut self, node: i32) {
        self.liveness.connection_refused(NodeId(node), self.metadata.image.broker_epoch(NodeId(node)));
    }
}

#[test]
fn a_restarted_broker_counts_when_it_has_settled() {
    let mut controller = Controller::with_replicas(&[1, 2, 3]);
    controller.shutdowns.registered(NodeId(3), NOW.plus(Duration::from_millis(1)));
    assert!(!controller.may_stop(2));
    controller.shutdowns.registered(NodeId(3), NOW);
    assert!(controller.may_stop(2));
}

#[test]
fn of_two_brokers_only_the_first_stops_until_all_do() {
    let mut controller = Controller::with_replicas(&[1, 2, 3]);
    assert_eq!([2, 1, 2, 3].map(|node| controller.may_stop(node)), [true, false, true, false]);
    assert_eq!([4, 1, 3].map(|node| controller.may_stop(node)), [true; 3]);
}

#[test]
fn all_brokers_stop_in_turn_while_a_dedicated_controller_stays() {
    let mut controller = Controller { node: NodeId(9), ..Controller::with_replicas(&[1, 2, 3]) };
    assert_eq!([4, 1, 2, 3, 2].map(|node| controller.may_stop(node)), [true, true, false, false, false]);
}

#[test]
fn a_member_of_the_isr_counts_only_with_a_session() {
    let mut controller = Controller::with_replicas(&[1, 2, 3]);
    controller.kill(3);
    assert!(!controller.may_stop(1), "it is killed and not fenced yet");
    let mut next = Controller::elected(controller.metadata, &[]);
    assert!(!next.may_stop(1), "the others are unknown, not stopped");
    for node in [2, 3] {
        next.record(&next.heartbeat(node));
    }
    assert!(next.may_stop(1));
}

#[test]
fn a_partition_that_cannot_become_safe_defers_nothing() {
    assert!(Controller::with_replicas(&[1, 2]).may_stop(1));
    let mut moving = Controller::with_replicas(&[1, 2]);
    moving.metadata.accept(Command::ReassignPartitions(reassignment("t", Some(&[1, 3]))));
    assert!(moving.may_stop(1));

    let mut controller = Controller::with_replicas(&[1, 2, 3]);
    controller.metadata.fence(3);
    assert!(!controller.may_stop(1));
    let mut image = Image::clone(&controller.metadata.image);
    image.brokers.remove(&NodeId(3));
    let heartbeat = controller.heartbeat(1);
    let endangered = controller.shutdowns.request(&image, &controller.liveness, &heartbeat, NodeId(1), NOW);
    assert_eq!(endangered, [""; 0]);
}
