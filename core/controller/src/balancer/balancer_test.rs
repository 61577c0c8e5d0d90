use prost::Message as _;
use quorate_metadata::{
    Command,
    command::{AlterPartitions, IsrChange, IsrMember, RegisterBroker},
    configs::keys,
    testing::{TestMetadata, reassignment, registration},
};
use quorate_planner::{DiskReport, LoadReport};

use super::*;

const GB: u64 = 1_000_000_000;
const TIMEOUT_S: u64 = 900;

/// Brokers with disks of 100 GB, and topics of one partition with 1 GB.
struct Bench {
    metadata: TestMetadata,
    balancer: Balancer,
    now: Moment,
    /// The brokers that send no report.
    silent: Vec<i32>,
    /// The size of the disk of broker 1.
    first_capacity: u64,
    /// All brokers are on one file system with this free space.
    shared_free: Option<u64>,
    write_rate: u64,
    /// Reassignments do not complete.
    is_stalled: bool,
    started: Vec<Move>,
}

impl Bench {
    fn new(brokers: usize, mode: &str, topics: &[&[i32]]) -> Self {
        Self::in_racks(&"a".repeat(brokers), mode, topics)
    }

    fn in_racks(racks: &str, mode: &str, topics: &[&[i32]]) -> Self {
        let mut metadata = TestMetadata::with_brokers(0, &[(keys::QUORATE_BALANCER_MODE.name, mode)]);
        for (node, rack) in (1..).zip(racks.chars()) {
            metadata.accept(Command::RegisterBroker(RegisterBroker {
                rack: Some(rack.into()),
                ..registration(node, 1)
            }));
            metadata.unfence(node);
        }
        (0..).zip(topics).for_each(|(at, replicas)| _ = metadata.create(&format!("t{at}"), &[replicas], &[]));
        let (balancer, now) = (Balancer::new(Moment::default(), true), Moment::default());
        Self {
            metadata,
            balancer,
            now,
            silent: Vec::new(),
            first_capacity: 100 * GB,
            shared_free: None,
            write_rate: 0,
            is_stalled: false,
            started: Vec::new(),
        }
    }

    /// Returns the number of moves that have started.
    fn run(&mut self, seconds: u64) -> usize {
        let before = self.started.len();
        for _ in 0..seconds / 5 {
            self.now = self.now.plus(Duration::from_secs(5));
            self.complete_moves();
            balancer::remove_ended(&self.metadata.image).map(|command| self.metadata.accept(command));
            self.report();
            let tally = Tally::new(NodeId(1), &self.metadata.image);
            if let Some(planning) = self.balancer.observe(&tally, self.now, 0) {
                let mut planned = planning.run();
                planned.updates.drain(..).for_each(|command| _ = self.metadata.accept(command));
                self.balancer.accept(planned, self.now);
            }
            let mut batch = self.balancer.take_due(&self.metadata.image, self.now);
            if !batch.is_empty() {
                batch
                    .marks(&self.metadata.image)
                    .into_iter()
                    .for_each(|command| _ = self.metadata.accept(command));
                self.metadata.accept(batch.reassignments(&self.metadata.image));
                self.started.extend(batch.moves().cloned());
            }
        }
        self.started.len() - before
    }

    fn report(&mut self) {
        let image = &self.metadata.image;
        for broker in
            image.brokers.values().filter(|one| one.is_active() && !self.silent.contains(&one.node.0))
        {
            let mut disk = DiskReport::default();
            let own =
                image.topics.values().filter(|topic| topic.partition(0).unwrap().isr.contains(&broker.node));
            own.for_each(|topic| disk.add((&topic.name, 0), GB, [self.write_rate, 0]));
            disk.free_bytes = if broker.node.0 == 1 { self.first_capacity } else { 100 * GB }
                .saturating_sub(disk.used_bytes);
            if let Some(free_bytes) = self.shared_free {
                (disk.free_bytes, disk.file_system) = (free_bytes, 1);
            }
            let mut report = LoadReport::default();
            report.disks.push(disk);
            let [summary, full] = [report.summary(), report].map(|one| Bytes::from(one.encode_to_vec()));
            self.balancer.record_load((broker.node, broker.epoch), summary, Some(full), self.now);
        }
    }

    fn complete_moves(&mut self) {
        let image = self.metadata.image.clone();
        for id in image.reassignments.keys().filter(|_| !self.is_stalled) {
            let partition = image.partition(*id).unwrap();
            let active = partition.replicas.iter().filter(|node| image.is_active(**node));
            let change = IsrChange {
                topic: Some(id.topic.0.into()),
                leader_epoch: partition.leader_epoch.0,
                partition_epoch: partition.partition_epoch.0,
                isr: active
                    .map(|node| IsrMember { node: node.0, broker_epoch: image.broker_epoch(*node).0 })
                    .collect(),
                ..IsrChange::default()
            };
            let (node, broker_epoch) = (partition.leader.0, image.broker_epoch(partition.leader).0);
            self.metadata.accept(Command::AlterPartitions(AlterPartitions {
                node,
                broker_epoch,
                changes: vec![change],
            }));
        }
    }

    fn replicas(&self, node: i32) -> i64 {
        Tally::new(NodeId(1), &self.metadata.image).broker(NodeId(node)).replicas
    }

    fn causes(&self) -> Vec<String> {
        self.balancer.blockers().map(|blocker| blocker.cause).collect()
    }
}

#[test]
fn a_lost_broker_is_replaced_after_the_timeout_of_the_present_controller() {
    let mut bench = Bench::new(4, "repair", &[&[1, 2, 3][..]; 10]);
    bench.metadata.fence(3);
    assert_eq!(bench.run(TIMEOUT_S - 10), 0);
    bench.balancer = Balancer::new(bench.now, true);
    assert_eq!(bench.run(TIMEOUT_S - 10), 0);
    bench.is_stalled = true;
    assert_eq!(bench.run(60), 4);
    bench.is_stalled = false;
    assert_eq!((bench.run(3600), bench.replicas(3), bench.replicas(4)), (6, 0, 10));
    assert!(bench.metadata.image.broker_configs.is_empty());
}

#[test]
fn nothing_moves_with_off_in_a_mass_failure_or_to_a_broker_without_a_report() {
    for (mode, lost, silent, cause) in [
        ("off", &[3][..], 0, None),
        ("repair", &[2, 3], 0, Some("many-down")),
        ("repair", &[3], 4, Some("no-report")),
    ] {
        let mut bench = Bench::new(4, mode, &[&[1, 2, 3]]);
        lost.iter().for_each(|node| bench.metadata.fence(*node));
        bench.silent.push(silent);
        assert_eq!(bench.run(2 * TIMEOUT_S), 0, "{cause:?}");
        assert_eq!(bench.causes(), Vec::from_iter(cause));
    }
}

#[test]
fn the_reassignment_of_an_operator_stays() {
    let mut bench = Bench::new(5, "balance", &[&[1, 2, 3], &[1, 2, 3]]);
    bench.metadata.accept(Command::ReassignPartitions(reassignment("t0", Some(&[1, 5, 3]))));
    bench.metadata.fence(3);
    bench.is_stalled = true;
    bench.run(2 * TIMEOUT_S);
    assert_eq!(Vec::from_iter(bench.started.iter().map(|one| &*one.topic)), ["t1"]);
    assert_eq!(bench.causes(), ["operator"]);
}

#[test]
fn a_move_to_a_broker_that_stays_away_gets_another_destination() {
    let mut bench = Bench::new(7, "repair", &[&[1, 2, 3]]);
    bench.metadata.fence(3);
    bench.is_stalled = true;
    bench.run(TIMEOUT_S + 60);
    let first = bench.started[0].adding().next().unwrap();
    bench.metadata.fence(first.0);
    assert_eq!(bench.run(400), 1);
    assert!(!bench.started[1].to.contains(&first) && bench.started[1].to.len() == 3);
}

#[test]
fn a_disk_is_relieved_once_from_80_to_70_percent() {
    let mut bench = Bench::new(3, "repair", &[&[1][..]; 16]);
    bench.first_capacity = 20 * GB;
    assert_eq!(bench.run(600), 0);
    bench.metadata.create("more", &[&[1]], &[]);
    assert_eq!((bench.run(3600), bench.replicas(1)), (3, 14));
}

#[test]
fn a_new_broker_gets_its_share_and_a_rolling_restart_moves_nothing() {
    let mut bench = Bench::new(3, "balance", &[[&[1, 2][..], &[2, 1]]; 15].concat());
    assert_eq!(bench.run(250), 0);
    bench.run(3600);
    assert!([1, 2, 3].iter().all(|node| (18..=22).contains(&bench.replicas(*node))));
    for node in 1..=3 {
        bench.metadata.fence(node);
        assert_eq!(bench.run(600), 0);
        bench.metadata.unfence(node);
    }
    assert_eq!(bench.run(3600), 0);
}

#[test]
fn a_broker_that_keeps_failing_is_replaced_and_one_with_rare_restarts_is_not() {
    for (absences, running_s, replicas) in [(3, 10, 0), (2, 10, 1), (5, 310, 1)] {
        let mut bench = Bench::new(4, "repair", &[&[1, 2, 3]]);
        for _ in 0..absences {
            bench.metadata.fence(3);
            bench.run(TIMEOUT_S * 2 / 3);
            bench.metadata.unfence(3);
            bench.run(running_s);
        }
        assert_eq!(bench.replicas(3), replicas);
    }
}

#[test]
fn a_repair_restores_only_the_racks_that_it_has_given_up() {
    let mut bench = Bench::in_racks("aabc", "repair", &[&[1, 3, 4], &[1, 2]]);
    bench.metadata.fence(4);
    assert_eq!((bench.run(2 * TIMEOUT_S), bench.replicas(4)), (1, 0));
    bench.balancer = Balancer::new(bench.now, true);
    bench.metadata.unfence(4);
    assert_eq!((bench.run(3600), bench.replicas(4)), (1, 1));
    assert!(bench.metadata.image.broker_configs.is_empty());
}

#[test]
fn a_demoted_follower_stays_if_it_is_the_second_rack() {
    for (racks, spared) in [("aab", 0), ("aaa", 1), ("abb", 1), ("abc", 1)] {
        let mut metadata = Bench::in_racks(racks, "repair", &[&[1, 2, 3]]).metadata;
        metadata.accept(balancer::set_demotions(&metadata.image, &[(NodeId(3), Some(Duration::ZERO))]));
        assert_eq!(
            balancer::demoted_followers(&metadata.image, metadata.topic("t0"), 0).len(),
            spared,
            "{racks}"
        );
    }
}

#[test]
fn brokers_on_one_file_system_share_its_free_space() {
    let mut bench = Bench::new(6, "repair", &[&[1, 2][..]; 4]);
    (bench.shared_free, bench.is_stalled) = (Some(3 * GB), true);
    bench.metadata.fence(2);
    assert_eq!(bench.run(2 * TIMEOUT_S), 2);
}

#[test]
fn stuck_copies_of_an_operator_hold_up_no_repair_and_its_rate_follows_the_producers() {
    let mut bench = Bench::new(3, "repair", &[&[1, 2], &[1], &[1], &[1], &[1]]);
    for topic in ["t1", "t2", "t3", "t4"] {
        bench.metadata.accept(Command::ReassignPartitions(reassignment(topic, Some(&[3]))));
    }
    bench.metadata.fence(2);
    bench.is_stalled = true;
    assert_eq!(bench.run(TIMEOUT_S + 60), 1);
    bench.write_rate = 77;
    bench.run(60);
    assert_eq!(
        Vec::from_iter(AutomaticMove::all(&bench.metadata.image).map(|(_, mark)| mark.write_rate)),
        [77]
    );
}

#[test]
fn the_last_broker_of_a_returning_rack_has_a_probation_to_follow() {
    let mut bench = Bench::in_racks("aabbcc", "repair", &[&[1, 3, 5], &[2, 4, 6]]);
    [5, 6].into_iter().for_each(|node| bench.metadata.fence(node));
    bench.run(2 * TIMEOUT_S);
    bench.metadata.unfence(5);
    assert_eq!(bench.run(280), 0);
    bench.metadata.fence(5);
    bench.run(10);
    bench.metadata.unfence(5);
    assert_eq!(bench.run(60), 1, "a broker that keeps failing extends no probation");
}

#[test]
fn a_relief_leaves_the_destination_of_an_operator_alone() {
    let mut bench = Bench::new(3, "repair", &[&[1][..]; 18]);
    (bench.first_capacity, bench.is_stalled) = (20 * GB, true);
    bench.metadata.accept(Command::ReassignPartitions(reassignment("t0", Some(&[2]))));
    assert_eq!((bench.run(60), bench.replicas(2), bench.replicas(3)), (3, 1, 3));
}

#[test]
fn a_broker_that_stays_demoted_loses_the_replicas_outside_of_the_isrs() {
    let mut bench = Bench::new(4, "repair", &[&[1, 2, 3], &[3], &[1, 2, 3, 4]]);
    bench.metadata.fence(3);
    bench.metadata.unfence(3);
    let slow = Some(Duration::from_millis(400));
    for time in [slow, None, slow] {
        bench.metadata.accept(balancer::set_demotions(&bench.metadata.image, &[(NodeId(3), time)]));
        assert_eq!(bench.run(TIMEOUT_S + 290), 0);
    }
    assert_eq!((bench.run(60), bench.replicas(3)), (1, 2));
    assert_eq!((bench.started[0].reason, bench.causes()), (Reason::SlowDisk, vec!["no-broker".to_owned()]));
}
