//! The planned replicas, and their sums on each broker. Brokers and partitions are positions in vectors.

use std::collections::BTreeMap;

use hashbrown::{HashMap, HashSet};
use quorate_consensus::ids::NodeId;
use smallvec::SmallVec;

use crate::{Broker, Cluster, Goals, Nodes, Partition, Reason};

/// A replica below this share of a disk is light: its bytes matter less than the number of replicas.
pub(crate) const LIGHT_FILL: f64 = 0.001;

pub(crate) type Places = SmallVec<[usize; 4]>;

pub(crate) struct Layout<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) goals: &'a Goals,
    /// The registered brokers, and the others that have replicas.
    pub(crate) brokers: Vec<PlannedBroker>,
    /// The brokers of each partition.
    pub(crate) planned: Vec<Places>,
    /// The first reason of each changed partition.
    pub(crate) reasons: BTreeMap<usize, Reason>,
    places: HashMap<NodeId, usize>,
    /// The first partition of each partition's topic.
    topics: Vec<u32>,
    has_full_broker: bool,
}

pub(crate) struct PlannedBroker {
    pub(crate) node: NodeId,
    pub(crate) state: Broker,
    pub(crate) rack: usize,
    /// It runs, is not cordoned, and keeps its replicas.
    pub(crate) is_member: bool,
    pub(crate) replicas: u64,
    pub(crate) bytes: u64,
    pub(crate) write_rate: u64,
    /// The bytes if all copies arrive before any replica leaves. Limits apply to them, so moves may run in any order.
    peak_bytes: u64,
    /// Also has those that have `left`.
    all: Vec<Replica>,
    left: HashSet<u32>,
    /// The number of replicas of each topic.
    of_topic: HashMap<u32, u32>,
}

/// Repeats parts of its partition, so that a pass over a broker reads adjacent memory.
#[derive(Clone, Copy)]
pub(crate) struct Replica {
    pub(crate) partition: u32,
    pub(crate) topic: u32,
    /// See [`Load::balanced_bytes`](crate::Load::balanced_bytes).
    pub(crate) bytes: u64,
    pub(crate) write_rate: u64,
    /// The plan has added it.
    pub(crate) is_added: bool,
}

impl Replica {
    pub(crate) fn at(self) -> usize {
        self.partition as usize
    }
}

impl PlannedBroker {
    pub(crate) fn own(&self) -> impl Iterator<Item = Replica> {
        self.all.iter().copied().filter(|replica| !self.left.contains(&replica.partition))
    }

    pub(crate) fn is_light(&self, bytes: u64) -> bool {
        self.state.space.is_none_or(|space| space.fill(bytes) <= LIGHT_FILL)
    }

    pub(crate) fn of_topic(&self, topic: u32) -> u32 {
        self.of_topic.get(&topic).copied().unwrap_or(0)
    }
}

impl<'a> Layout<'a> {
    pub(crate) fn new(cluster: &'a Cluster, goals: &'a Goals) -> Self {
        let mut layout = Self {
            cluster,
            goals,
            brokers: Vec::new(),
            planned: Vec::with_capacity(cluster.partitions.len()),
            reasons: BTreeMap::new(),
            places: HashMap::new(),
            topics: Vec::with_capacity(cluster.partitions.len()),
            has_full_broker: cluster.brokers.values().any(|broker| broker.is_disk_full),
        };
        cluster.brokers.keys().for_each(|node| _ = layout.place_of(*node));
        for topic in cluster.partitions.chunk_by(|one, next| one.topic == next.topic) {
            layout.topics.extend(std::iter::repeat_n(layout.topics.len() as u32, topic.len()));
        }
        for (at, partition) in cluster.partitions.iter().enumerate() {
            let (target, bytes) = (partition.next_replicas(), partition.known_load().bytes);
            for node in target.iter().chain(partition.replicas.iter().filter(|node| !target.contains(node))) {
                let place = layout.place_of(*node);
                layout.brokers[place].peak_bytes += bytes;
            }
            let places = Places::from_iter(target.iter().map(|node| layout.places[node]));
            places.iter().for_each(|place| layout.add(at, *place));
            layout.planned.push(places);
        }
        for broker in &mut layout.brokers {
            let topics = broker.all.chunk_by(|one, next| one.topic == next.topic);
            broker.of_topic =
                Vec::from_iter(topics.map(|own| (own[0].topic, own.len() as u32))).into_iter().collect();
        }
        layout
    }

    pub(crate) fn place_of(&mut self, node: NodeId) -> usize {
        let Self { cluster, goals, brokers, .. } = self;
        *self.places.entry(node).or_insert_with(|| {
            let state = cluster.brokers.get(&node).cloned().unwrap_or_default();
            let is_known = goals.is_requested || state.space.is_some();
            brokers.push(PlannedBroker {
                node,
                rack: brokers
                    .iter()
                    .position(|other| other.state.rack == state.rack)
                    .unwrap_or(brokers.len()),
                is_member: state.is_running
                    && !state.is_cordoned
                    && is_known
                    && !goals.evacuate.contains(&node),
                state,
                replicas: 0,
                bytes: 0,
                write_rate: 0,
                peak_bytes: 0,
                all: Vec::new(),
                left: HashSet::new(),
                of_topic: HashMap::new(),
            });
            brokers.len() - 1
        })
    }

    pub(crate) fn partition(&self, at: usize) -> &'a Partition {
        &self.cluster.partitions[at]
    }

    pub(crate) fn nodes(&self, at: usize) -> Nodes {
        self.planned[at].iter().map(|place| self.brokers[*place].node).collect()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = usize> {
        (0..self.brokers.len()).filter(|place| self.brokers[*place].is_member)
    }

    fn add(&mut self, at: usize, place: usize) {
        let (partition, broker) = (self.partition(at), &mut self.brokers[place]);
        let (bytes, write_rate) =
            (partition.known_load().balanced_bytes(), partition.known_load().write_rate);
        broker.replicas += 1;
        broker.bytes += bytes;
        broker.write_rate += write_rate;
        if !broker.left.remove(&(at as u32)) {
            let is_added = !partition.is_on(broker.node);
            broker.all.push(Replica {
                partition: at as u32,
                topic: self.topics[at],
                bytes,
                write_rate,
                is_added,
            });
        }
    }

    /// Moves a replica, which keeps its position among the replicas.
    pub(crate) fn shift(&mut self, at: usize, (from, to): (usize, usize), reason: Reason) {
        self.planned[at].iter_mut().filter(|place| **place == from).for_each(|place| *place = to);
        self.brokers[from].peak_bytes -= self.copied_bytes(at, from);
        self.brokers[to].peak_bytes += self.copied_bytes(at, to);
        let (load, source) = (self.partition(at).known_load(), &mut self.brokers[from]);
        source.replicas -= 1;
        source.bytes -= load.balanced_bytes();
        source.write_rate -= load.write_rate;
        source.left.insert(at as u32);
        source.of_topic.entry(self.topics[at]).and_modify(|count| *count -= 1);
        *self.brokers[to].of_topic.entry(self.topics[at]).or_default() += 1;
        self.add(at, to);
        self.reasons.entry(at).or_insert(reason);
    }

    fn copied_bytes(&self, at: usize, place: usize) -> u64 {
        let partition = self.partition(at);
        if partition.is_on(self.brokers[place].node) { 0 } else { partition.known_load().bytes }
    }

    /// Returns the partition's replicas in a rack, without that of `from`.
    pub(crate) fn in_rack(&self, at: usize, from: usize, rack: usize) -> usize {
        self.planned[at].iter().filter(|place| **place != from && self.brokers[**place].rack == rack).count()
    }

    /// Returns the planned fill of a broker; 0 without a report.
    pub(crate) fn fill(&self, place: usize) -> f64 {
        let broker = &self.brokers[place];
        broker.state.space.map_or(0.0, |space| space.fill(broker.bytes))
    }

    /// Returns the highest fill of a broker that gets the partition.
    pub(crate) fn peak_fill(&self, at: usize, to: usize) -> f64 {
        let (broker, bytes) = (&self.brokers[to], self.copied_bytes(at, to));
        broker.state.space.map_or(0.0, |space| space.fill_with_copy(broker.peak_bytes, bytes))
    }

    /// Returns whether a replica can move to a rack without sharing one with more replicas.
    pub(crate) fn keeps_racks(&self, at: usize, from: usize, rack: usize) -> bool {
        let own = self.brokers[from].rack;
        rack == own || self.in_rack(at, from, rack) <= self.in_rack(at, from, own)
    }

    /// Returns whether a broker has no replica of the partition, neither a planned one nor one on an offline disk.
    pub(crate) fn is_free(&self, at: usize, to: usize) -> bool {
        !self.planned[at].contains(&to) && self.offline(to).binary_search(&at).is_err()
    }

    /// Returns the partitions on the offline disks of a broker. Its sums include them, and its space does not.
    pub(crate) fn offline(&self, place: usize) -> &'a [usize] {
        self.cluster.offline.get(&self.brokers[place].node).map_or(&[], Vec::as_slice)
    }

    /// Returns whether a healthy broker can get the partition, and stay at `fill_max`.
    pub(crate) fn accepts(&self, at: usize, to: usize, fill_max: f64) -> bool {
        let PlannedBroker { state, is_member, .. } = &self.brokers[to];
        *is_member
            && !state.is_disk_full
            && !state.is_slow
            && !state.is_reserved
            && self.is_free(at, to)
            && self.peak_fill(at, to) <= fill_max
    }

    /// Returns whether a replica may leave a broker that is not evacuated. One with space stays if its move would wait for full
    /// ones.
    pub(crate) fn may_leave(&self, at: usize, from: usize) -> bool {
        let partition = self.partition(at);
        !partition.is_pinned
            && partition.leader.is_some()
            && (partition.load.is_some() || self.goals.is_requested)
            && (self.brokers[from].state.is_disk_full || !self.lacks_space(at))
    }

    /// As [`Layout::may_leave`], for the balance. The replica of a stopped broker needs the free place first.
    pub(crate) fn may_balance(&self, at: usize, from: usize) -> bool {
        let is_complete = self.planned[at].iter().all(|place| self.brokers[*place].state.is_running);
        (is_complete || self.brokers[from].state.is_disk_full) && self.may_leave(at, from)
    }

    pub(crate) fn lacks_space(&self, at: usize) -> bool {
        self.has_full_broker && self.cluster.lacks_space(self.partition(at), &self.nodes(at))
    }

    /// Ranks a destination by its rack, and then by its bytes or by its replicas.
    pub(crate) fn rank(&self, at: usize, from: usize, to: usize) -> impl Ord + use<> {
        let broker = &self.brokers[to];
        // The bits of a float that is not negative have its order.
        let fill = if broker.is_light(self.partition(at).known_load().balanced_bytes()) {
            0
        } else {
            self.fill(to).to_bits()
        };
        (self.in_rack(at, from, broker.rack), fill, broker.replicas, broker.of_topic(self.topics[at]))
    }

    /// Returns the best broker that [accepts](Self::accepts) a replica.
    pub(crate) fn destination(&self, at: usize, from: usize, fill_max: f64) -> Option<usize> {
        self.members().filter(|to| self.accepts(at, *to, fill_max)).min_by_key(|to| self.rank(at, from, *to))
    }
}
