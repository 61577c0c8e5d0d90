//! Measures the work of the active controller in a cluster of 200 brokers and 500,000 partitions, in one thread.
#![expect(clippy::disallowed_methods, reason = "a benchmark reads the real clock")]

use std::{
    collections::BTreeMap,
    hint::black_box,
    time::{Duration, Instant},
};

use bytes::Bytes;
use prost::Message as _;
use quorate_consensus::{
    ids::NodeId,
    runtime::{Moment, Rng},
};
use quorate_controller::{Demotions, Heartbeat, Liveness, balancer::Balancer, decide_sessions};
use quorate_metadata::{
    Command, Image,
    command::{ConfigChange, ConfigOperation, ConfigTarget, FenceBroker, NoOp, RegisterBroker, SetConfigs},
    configs::keys::QUORATE_BALANCER_MODE,
    tally::Tally,
    testing::{TestMetadata, creation, metadata_versions, registration},
};
use quorate_planner::{DiskReport, LoadReport};

const BROKERS: i32 = 200;
const TOPICS: usize = 5000;
const PARTITIONS_PER_TOPIC: usize = 100;
const DISK_BYTES: u64 = 16 << 40;

struct Controller {
    metadata: TestMetadata,
    tally: Tally,
    balancer: Balancer,
    now: Moment,
}

fn main() {
    let mut metadata = TestMetadata::bootstrapped(&[(QUORATE_BALANCER_MODE.name, "repair")]);
    metadata.reports_logs = false;
    let (tally, now) = (Tally::new(NodeId(1), &metadata.image), Moment::default());
    let mut controller = Controller { metadata, tally, balancer: Balancer::new(now, true), now };
    (1..=BROKERS).for_each(|node| controller.add_broker(node));
    timed("create a topic of 100 partitions", TOPICS, |number| controller.create_topic(number));
    timed("count all partitions", 1, |_| _ = black_box(Tally::new(NodeId(1), &controller.metadata.image)));
    controller.idle();
    let fence = FenceBroker { node: 7, broker_epoch: controller.metadata.image.broker_epoch(NodeId(7)).0 };
    timed("fence a broker", 1, |_| assert!(controller.metadata.run(Command::FenceBroker(fence)).is_ok()));
    controller.plan("replace that broker");
    controller.metadata.unfence(7);
    (BROKERS + 1..=BROKERS + 10).for_each(|node| controller.add_broker(node));
    let (name, value) = (QUORATE_BALANCER_MODE.name.to_owned(), "balance".to_owned());
    let changes = vec![ConfigChange { name, value, operation: ConfigOperation::Set.into() }];
    let target = Some(ConfigTarget::Cluster(NoOp {}));
    controller.metadata.accept(Command::SetConfigs(SetConfigs { target, changes }));
    controller.plan("balance with ten new brokers");
}

fn timed(name: &str, times: usize, step: impl FnMut(usize)) {
    let begun = Instant::now();
    (0..times).for_each(step);
    println!("{name}: {:.3} ms", begun.elapsed().as_secs_f64() * 1000.0 / times as f64);
}

impl Controller {
    fn add_broker(&mut self, node: i32) {
        let (rack, features) =
            (Some(format!("zone-{}", node % 3)), metadata_versions(self.metadata.supported));
        self.metadata.accept(Command::RegisterBroker(RegisterBroker {
            rack,
            features,
            ..registration(node, 1)
        }));
        self.metadata.unfence(node);
    }

    fn create_topic(&mut self, number: usize) {
        self.tally.advance(&self.metadata.image);
        let mut placer = self.balancer.placer(&self.tally, self.now);
        let placed = placer.place(PARTITIONS_PER_TOPIC, 3, &Rng::seeded(number as u64));
        let ids = Vec::from_iter(placed.iter().map(|nodes| Vec::from_iter(nodes.iter().map(|node| node.0))));
        let topic = creation(&format!("topic-{number}"), &Vec::from_iter(ids.iter().map(Vec::as_slice)), &[]);
        assert!(self.metadata.run(Command::CreateTopic(topic)).is_ok());
    }

    /// The disk of one broker is full, and that broker leads nothing.
    fn idle(&mut self) {
        self.add_broker(0);
        self.tally.advance(&self.metadata.image);
        let (image, mut liveness) =
            (self.metadata.image.clone(), Liveness::new(self.now, Duration::from_secs(9)));
        let brokers = Vec::from_iter(image.brokers.values());
        timed("decide after a heartbeat, with a full disk", 10_000, |number| {
            let Some(broker) = brokers.get(number % brokers.len()) else { return };
            let heartbeat = Heartbeat {
                node: broker.node,
                epoch: broker.epoch,
                applied: image.index,
                wants_fence: false,
                wants_shutdown: false,
                delays_fencing: false,
                is_disk_full: broker.node.0 == 0,
            };
            assert!(liveness.heartbeat(&image, &heartbeat, self.now).is_ok());
            assert!(decide_sessions(&image, &liveness, self.now).commands.is_empty());
            assert!(!Demotions::of(&image, &liveness).may_elect(&self.tally, true));
        });
        timed("one tick of the balancer", 1000, |_| {
            assert!(self.balancer.observe(&self.tally, self.now, 0).is_none())
        });
    }

    fn plan(&mut self, name: &str) {
        self.tally.advance(&self.metadata.image);
        let reports = reports(&self.metadata.image);
        let planning = loop {
            self.now = self.now.plus(Duration::from_secs(10));
            for (node, [summary, full]) in reports.clone() {
                let broker = (node, self.metadata.image.broker_epoch(node));
                self.balancer.record_load(broker, summary, Some(full), self.now);
            }
            if let Some(planning) = self.balancer.observe(&self.tally, self.now, 0) {
                break planning;
            }
        };
        let begun = Instant::now();
        self.balancer.accept(planning.run(), self.now);
        let (time, status) = (begun.elapsed(), self.balancer.status(&self.metadata.image, self.now, 0));
        println!("{name}: {:.0} ms for {} moves", time.as_secs_f64() * 1000.0, status.queued_moves);
        timed("  start its first moves", 1, |_| {
            assert!(!self.balancer.take_due(&self.metadata.image, self.now).is_empty())
        });
    }
}

/// Returns the summary and the full report of each active broker. The sizes of the topics range from 1 MiB to 8 GiB a partition.
fn reports(image: &Image) -> BTreeMap<NodeId, [Bytes; 2]> {
    let active = image.brokers.keys().filter(|node| image.is_active(**node));
    let mut disks = BTreeMap::from_iter(active.map(|node| (*node, DiskReport::default())));
    for (number, topic) in (0..).zip(image.topics.values()) {
        let bytes: u64 = 1 << (20 + number % 14);
        for (index, partition) in (0..).zip(&topic.partitions) {
            for node in &partition.replicas {
                disks.entry(*node).and_modify(|disk| disk.add((&topic.name, index), bytes, [bytes >> 18; 2]));
            }
        }
    }
    let encode = |mut disk: DiskReport| {
        let mut report = LoadReport::default();
        disk.free_bytes = DISK_BYTES - disk.used_bytes;
        report.disks.push(disk);
        [report.summary(), report].map(|one| Bytes::from(one.encode_to_vec()))
    };
    disks.into_iter().map(|(node, disk)| (node, encode(disk))).collect()
}
