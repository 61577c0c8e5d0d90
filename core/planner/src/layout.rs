//! The planned replicas, and their sums on each broker. Brokers and partitions are positions in vectors.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashMap;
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
    pub(crate) topics: Vec<u32>,
    /// The replicas by topic and broker.
    of_topic: HashMap<(u32, u32), u32>,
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
    /// Also has the partitions that have left again.
    partitions: Vec<usize>,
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
            of_topic: HashMap::new(),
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
                partitions: Vec::new(),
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

    /// Returns the partitions of a broker in their order.
    pub(crate) fn partitions_of(&self, place: usize) -> Vec<usize> {
        let present =
            self.brokers[place].partitions.iter().copied().filter(|at| self.planned[*at].contains(&place));
        BTreeSet::from_iter(present).into_iter().collect()
    }

    fn add(&mut self, at: usize, place: usize) {
        let (load, broker) = (self.partition(at).known_load(), &mut self.brokers[place]);
        broker.replicas += 1;
        broker.bytes += load.bytes;
        broker.write_rate += load.write_rate;
        broker.partitions.push(at);
        *self.of_topic.entry((self.topics[at], place as u32)).or_default() += 1;
    }

    /// Moves a replica, which keeps its position among the replicas.
    pub(crate) fn shift(&mut self, at: usize, (from, to): (usize, usize), reason: Reason) {
        self.planned[at].iter_mut().filter(|place| **place == from).for_each(|place| *place = to);
        self.brokers[from].peak_bytes -= self.copied_bytes(at, from);
        self.brokers[to].peak_bytes += self.copied_bytes(at, to);
        let (load, source) = (self.partition(at).known_load(), &mut self.brokers[from]);
        source.replicas -= 1;
        source.bytes -= load.bytes;
        source.write_rate -= load.write_rate;
        self.of_topic.entry((self.topics[at], from as u32)).and_modify(|count| *count -= 1);
        self.add(at, to);
        self.reasons.entry(at).or_insert(reason);
    }

    fn copied_bytes(&self, at: usize, place: usize) -> u64 {
        let partition = self.partition(at);
        if partition.is_on(self.brokers[place].node) { 0 } else { partition.known_load().bytes }
    }

    /// Returns the replicas of the partition's topic on a broker.
    pub(crate) fn of_topic(&self, at: usize, place: usize) -> u32 {
        self.of_topic.get(&(self.topics[at], place as u32)).copied().unwrap_or(0)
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
        broker.state.space.map_or(0.0, |space| match bytes > space.largest_free_bytes {
            true => f64::INFINITY,
            false => space.fill(broker.peak_bytes + bytes),
        })
    }

    pub(crate) fn is_light(&self, at: usize, place: usize) -> bool {
        let bytes = self.partition(at).known_load().bytes;
        self.brokers[place].state.space.is_none_or(|space| space.fill(bytes) <= LIGHT_FILL)
    }

    /// Returns whether a healthy broker can get the partition, and stay at `fill_max`.
    pub(crate) fn accepts(&self, at: usize, to: usize, fill_max: f64) -> bool {
        let PlannedBroker { state, is_member, .. } = &self.brokers[to];
        *is_member
            && !state.is_disk_full
            && !state.is_slow
            && !self.planned[at].contains(&to)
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

    pub(crate) fn lacks_space(&self, at: usize) -> bool {
        self.has_full_broker && self.cluster.lacks_space(self.partition(at), &self.nodes(at))
    }

    /// Ranks a destination by its rack, and then by its bytes or by its replicas.
    pub(crate) fn rank(&self, at: usize, from: usize, to: usize) -> impl Ord + use<> {
        let broker = &self.brokers[to];
        // The bits of a float that is not negative have its order.
        let fill = if self.is_light(at, to) { 0 } else { self.fill(to).to_bits() };
        (self.in_rack(at, from, broker.rack), fill, broker.replicas, self.of_topic(at, to))
    }

    /// Returns the best broker that [accepts](Self::accepts) a replica.
    pub(crate) fn destination(&self, at: usize, from: usize, fill_max: f64) -> Option<usize> {
        self.members().filter(|to| self.accepts(at, *to, fill_max)).min_by_key(|to| self.rank(at, from, *to))
    }
}
