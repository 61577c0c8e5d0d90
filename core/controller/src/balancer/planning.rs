//! Makes a plan from an image and the reports of the brokers. It takes seconds in a large cluster, and needs no lock.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use prost::Message as _;
use quorate_consensus::ids::{NodeId, PartitionId};
use quorate_metadata::{
    Command, Image,
    balancer::{self, AutomaticMove, Blocker, ENTRIES_MAX},
    settings,
};
use quorate_planner::{
    Broker, Cluster, Goals, LoadReport, Move, Obstacle, Partition, Reason, Unplaced, plan,
};

/// The input of a plan.
pub struct Planning {
    pub(super) image: Arc<Image>,
    pub(super) brokers: BTreeMap<NodeId, Broker>,
    pub(super) reports: BTreeMap<NodeId, Bytes>,
    pub(super) goals: Goals,
}

/// The result of a [`Planning`].
pub struct Planned {
    pub(super) moves: Vec<Move>,
    pub(super) blockers: Vec<Blocker>,
    /// Changes of marks.
    pub updates: Vec<Command>,
}

impl Planning {
    #[must_use]
    pub fn run(mut self) -> Planned {
        let mut cluster = Cluster::default();
        cluster.partitions = self.partitions();
        // A summary does not show which replicas are empty.
        self.brokers.values_mut().for_each(|broker| broker.space = None);
        let requested =
            self.image.reassignments.iter().filter(|(id, _)| AutomaticMove::of(&self.image, **id).is_none());
        for node in requested.flat_map(|(_, moving)| moving.adding()) {
            self.brokers.entry(node).and_modify(|broker| broker.is_reserved = true);
        }
        cluster.brokers = self.brokers;
        let reports = self
            .reports
            .into_iter()
            .filter_map(|(node, bytes)| Some((node, LoadReport::decode(bytes).ok()?)));
        cluster.add_reports(reports);
        if cluster.brokers.values().any(|broker| broker.is_running && broker.space.is_none()) {
            (self.goals.balances_replicas, self.goals.balances_leaders) = (false, false);
        }
        let mut planned = plan(&cluster, &self.goals);
        let updates = raised_rates(&self.image, &planned.moves)
            .into_iter()
            .chain(regained_racks(&self.image))
            .collect();
        planned.moves.retain(|one| one.reason != Reason::InProgress);
        let mut groups = BTreeMap::<_, (&Unplaced, usize)>::new();
        for one in &planned.unplaced {
            groups.entry((one.node, one.obstacle)).or_insert((one, 0)).1 += 1;
        }
        let unrelieved = planned.unrelieved.iter().map(|node| {
            let text = format!(
                "a disk of broker {node} is over 80 % full, and no other broker can take enough of its replicas: add a broker, \
                 enlarge the disks, or reduce the retention"
            );
            Blocker::new("disk-space", text)
        });
        let blockers = groups
            .into_values()
            .map(|(first, count)| blocker(first, count, &cluster, &self.goals))
            .chain(unrelieved)
            .collect();
        Planned { moves: planned.moves, blockers, updates }
    }

    fn partitions(&self) -> Vec<Partition> {
        let (image, goals, mut all) = (&*self.image, &self.goals, Vec::new());
        for topic in image.topics.values() {
            let min_isr = settings::min_isr(image, topic);
            for (index, state) in (0..).zip(&topic.partitions) {
                let id = PartitionId { topic: topic.id, index };
                let (mut partition, moving) = (Partition::default(), image.reassignments.get(&id));
                (partition.topic, partition.index, partition.min_isr) = (topic.name.clone(), index, min_isr);
                partition.replicas.clone_from(moving.map_or(&state.replicas, |moving| &moving.original));
                partition.target = moving.map(|moving| moving.target.clone());
                partition.isr.clone_from(&state.isr);
                partition.leader = state.has_leader().then_some(state.leader);
                // Another target would waste the copy of a move that can complete.
                partition.is_pinned = moving.is_some_and(|moving| {
                    let is_gone = |node: &NodeId| {
                        goals.evacuate.contains(node)
                            || goals.abandon.contains(node)
                            || (goals.replace_offline.contains(node) && !state.isr.contains(node))
                    };
                    AutomaticMove::of(image, id).is_none() || !moving.target.iter().any(is_gone)
                });
                all.push(partition);
            }
        }
        all
    }
}

/// A copy never ends if its producers outgrow the rate in its mark.
fn raised_rates(image: &Image, moves: &[Move]) -> Option<Command> {
    let raised = moves.iter().filter(|one| one.reason == Reason::InProgress).filter_map(|one| {
        let id = PartitionId { topic: image.topic(&one.topic)?.id, index: one.index };
        let (mark, load) = (AutomaticMove::of(image, id)?, one.load?);
        let raised = AutomaticMove::new(&mark.reason, load.bytes, load.write_rate);
        (raised.write_rate > mark.write_rate).then_some((id, one.to.as_slice(), raised))
    });
    let mut raised = raised.take(ENTRIES_MAX).peekable();
    raised.peek().is_some().then(|| AutomaticMove::mark(raised))
}

fn regained_racks(image: &Image) -> Option<Command> {
    let regained = balancer::lost_racks(image).filter(|(topic, count)| {
        (0..).zip(&topic.partitions).all(|(index, partition)| {
            !image.reassignments.contains_key(&PartitionId { topic: topic.id, index })
                && balancer::rack_count(image, &partition.replicas) >= partition.replicas.len().min(*count)
        })
    });
    balancer::set_lost_racks(regained.map(|(topic, _)| (topic.id, None)))
}

fn blocker(
    Unplaced { topic, index, node, obstacle, .. }: &Unplaced,
    count: usize,
    cluster: &Cluster,
    goals: &Goals,
) -> Blocker {
    let silent = cluster.brokers.iter().find(|(_, broker)| broker.is_running && broker.space.is_none());
    let (cause, reason) = match (obstacle, silent) {
        (Obstacle::NoLeader, _) | (Obstacle::UnknownSize, None) => {
            ("no-leader", "no leader can send their records: 'quorate doctor' has the remedy".to_owned())
        }
        (Obstacle::Pinned, _) => {
            ("operator", "an operator's reassignment keeps them: change or cancel it".to_owned())
        }
        (_, Some((silent, _))) => {
            ("no-report", format!("broker {silent} does not report its disks: upgrade it, or check its log"))
        }
        (Obstacle::NoSpace, _) => {
            ("no-space", "no broker would stay below 90 % of its disks: add one, or free space".to_owned())
        }
        _ => (
            "no-broker",
            "all other brokers are cordoned or have one already: add a broker, or restore this one"
                .to_owned(),
        ),
    };
    let place = match node {
        _ if goals.evacuate.contains(node) => "the lost",
        _ if goals.replace_offline.contains(node) => "an offline disk of",
        _ => "the slow",
    };
    Blocker::new(
        cause,
        format!("{count} replica(s) of {place} broker {node} stay, first {topic}-{index}, because {reason}"),
    )
}
