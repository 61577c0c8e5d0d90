//! Evens out the bytes, the writes and the numbers of replicas, in this order. The broker with the most gives to the one with
//! the least that can take a replica.

use std::{cmp::Reverse, collections::BinaryHeap};

use crate::{
    Reason,
    cluster::FILL_LOW,
    layout::{LIGHT_FILL, Layout, PlannedBroker, Replica},
    scale::{Scale, band_of_rate},
};

/// The band of the fill is a tenth of its mean, and at most this.
const FILL_BAND_MAX: f64 = 0.05;
/// Retention deletes whole segments, so sizes rise and fall under a steady load. Automatic moves begin only beyond as many bands,
/// or beyond [`FILL_BAND_MAX`].
const FILL_TOLERANCE_BANDS: f64 = 4.0;

/// The passes over the replicas of a broker. In each, it must have as many more of a topic than the destination. Only the last one
/// gives to a broker above the mean while others are below it, because that broker may have to give another replica.
const TOPIC_SURPLUSES: [Option<u32>; 4] = [Some(2), Some(1), None, None];

/// A move may make another one possible. After as many rounds, those are left to the next plan.
const ROUNDS_MAX: usize = 20;

/// In one round, a broker offers as many of its busiest replicas for an exchange, to as many of the quietest brokers.
const SWAPS_MAX: usize = 16;
const SWAP_PARTNERS_MAX: usize = 3;

const MEASURES: [Reason; 3] = [Reason::Bytes, Reason::Traffic, Reason::Counts];
const BYTES: usize = 0;
const TRAFFIC: usize = 1;
const COUNTS: usize = 2;

struct Balance<'a, 'b> {
    layout: &'a mut Layout<'b>,
    /// The scales of [`MEASURES`].
    scales: [Scale; 3],
    /// The members, in ascending order of the present measure.
    ascending: Vec<usize>,
    /// For each broker, the other racks that could take none of its replicas at the start of the round.
    closed_racks: Vec<Vec<usize>>,
}

/// The replicas that a broker has yet to offer.
#[derive(Clone, Default)]
struct Offers {
    /// The number of the passes that have begun.
    passes: usize,
    replicas: Vec<Replica>,
    topics: BinaryHeap<TopicOffers>,
}

/// The replicas of one topic. Topics take turns so that each gives the same part of its replicas.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct TopicOffers {
    /// A plan has added these replicas, so they move on without a further copy.
    are_added: bool,
    turn: Reverse<u64>,
    turn_interval: u64,
    /// Their positions in [`Offers::replicas`].
    start: u32,
    end: u32,
}

pub(crate) fn balance(layout: &mut Layout<'_>) {
    let members = Vec::from_iter(layout.members().filter(|place| layout.offline(*place).is_empty()));
    let scale = |measure: &dyn Fn(&PlannedBroker) -> (u64, u64), band: &dyn Fn(f64) -> f64| {
        let brokers =
            layout.brokers.iter().map(measure).map(|(amount, capacity)| (amount as f64, capacity as f64));
        Scale::new(brokers.collect(), &members, band)
    };
    // A broker without a report is not empty.
    let knows_space = members.iter().all(|place| layout.brokers[*place].state.space.is_some());
    let mut scales = [
        scale(&|broker| (broker.bytes, broker.state.space.unwrap_or_default().capacity_bytes()), &|mean| {
            if knows_space { (mean / 10.0).clamp(LIGHT_FILL, FILL_BAND_MAX) } else { f64::INFINITY }
        }),
        scale(&|broker| (broker.write_rate, 1), &band_of_rate),
        scale(&|broker| (broker.replicas, 1), &|mean| {
            if layout.goals.is_requested { 0.0 } else { (mean / 10.0).max(1.0) }
        }),
    ];
    if !layout.goals.is_requested && !layout.goals.continues_balance {
        scales[BYTES].tolerate(|band| (band * FILL_TOLERANCE_BANDS).min(FILL_BAND_MAX).max(band));
    }
    let mut balance = Balance { layout, scales, ascending: members, closed_racks: Vec::new() };
    for _ in 0..ROUNDS_MAX {
        balance.closed_racks = closed_racks(balance.layout);
        // A later measure begins only when the earlier ones are even.
        if !(0..MEASURES.len())
            .any(|measure| balance.level(measure) || (measure == TRAFFIC && balance.swap()))
        {
            return;
        }
    }
}

fn closed_racks(layout: &Layout<'_>) -> Vec<Vec<usize>> {
    let racks = (0..layout.brokers.len()).filter(|place| layout.brokers[*place].rack == *place);
    let others = |broker: &PlannedBroker| Vec::from_iter(racks.clone().filter(|rack| *rack != broker.rack));
    let mut closed = Vec::from_iter(layout.brokers.iter().map(others));
    for (at, places) in layout.planned.iter().enumerate() {
        places.iter().for_each(|from| closed[*from].retain(|rack| !layout.keeps_racks(at, *from, *rack)));
    }
    closed
}

fn amounts(replica: Replica) -> [f64; 3] {
    [replica.bytes as f64, replica.write_rate as f64, 1.0]
}

impl Balance<'_, '_> {
    /// Returns whether a replica has moved.
    fn level(&mut self, measure: usize) -> bool {
        // The bits of a float that is not negative have its order.
        let level = |this: &Self, place: usize| this.scales[measure].level(place).to_bits();
        // Of equal brokers, one that has gained replicas gives first.
        let mut sources =
            BinaryHeap::from_iter(self.ascending.iter().map(|place| (level(self, *place), false, *place)));
        let (mut offers, mut has_moved) = (vec![Offers::default(); self.layout.brokers.len()], false);
        self.ascending.sort_by_key(|place| (self.scales[measure].level(*place).to_bits(), *place));
        while let Some((queued_level, _, from)) = sources.pop() {
            if queued_level != level(self, from) {
                continue;
            }
            let Some((replica, to)) = self.next_move(&mut offers[from], from, measure) else { continue };
            self.shift(replica, (from, to), measure);
            sources.extend([(level(self, from), false, from), (level(self, to), true, to)]);
            (offers[to], has_moved) = (Offers::default(), true);
        }
        has_moved
    }

    fn shift(&mut self, replica: Replica, (from, to): (usize, usize), measure: usize) {
        for (scale, amount) in self.scales.iter_mut().zip(amounts(replica)) {
            scale.shift((from, to), amount);
        }
        self.layout.shift(replica.at(), (from, to), MEASURES[measure]);
        let key = |place: usize| (self.scales[measure].level(place).to_bits(), place);
        self.ascending.retain(|place| *place != from && *place != to);
        for place in [from, to] {
            self.ascending.insert(self.ascending.partition_point(|other| key(*other) < key(place)), place);
        }
    }

    /// Returns the brokers that should get replicas of `from`, in ascending order.
    fn lower(&self, from: usize, measure: usize) -> Vec<usize> {
        let scale = &self.scales[measure];
        let end = self.ascending.partition_point(|to| scale.is_far_above(from, *to));
        let is_open = |to: usize| !self.closed_racks[from].contains(&self.layout.brokers[to].rack);
        self.ascending[..end]
            .iter()
            .copied()
            .filter(|to| scale.is_uneven(from, *to) && is_open(*to))
            .collect()
    }

    fn may_move(&self, replica: Replica, from: usize, to: usize) -> bool {
        let (layout, at) = (&self.layout, replica.at());
        layout.keeps_racks(at, from, layout.brokers[to].rack)
            && layout.accepts(at, to, FILL_LOW)
            && layout.may_balance(at, from)
    }

    /// Exchanges busy replicas for quiet ones where single moves would make the bytes uneven. Returns whether any have moved.
    fn swap(&mut self) -> bool {
        let mut has_moved = false;
        for from in self.ascending.clone().into_iter().rev() {
            has_moved |= self
                .lower(from, TRAFFIC)
                .into_iter()
                .take(SWAP_PARTNERS_MAX)
                .any(|to| self.swap_between(from, to));
        }
        has_moved
    }

    fn swap_between(&mut self, from: usize, to: usize) -> bool {
        let [mut busy, mut quiet] = [from, to].map(|place| Vec::from_iter(self.layout.brokers[place].own()));
        busy.sort_by_key(|replica| Reverse(replica.write_rate));
        quiet.sort_by_key(|replica| replica.write_rate);
        let count = quiet.len();
        for one in
            Vec::from_iter(busy.into_iter().filter(|one| self.may_move(*one, from, to)).take(SWAPS_MAX))
        {
            let mut quieter = quiet.iter().take_while(|other| 2 * other.write_rate < one.write_rate);
            let found = quieter.position(|&other| {
                let net = |measure: usize| amounts(one)[measure] - amounts(other)[measure];
                self.scales[TRAFFIC].narrows((from, to), net(TRAFFIC), self.layout.brokers[from].replicas)
                    && !self.scales[BYTES].worsens((from, to), net(BYTES))
                    && self.may_move(other, to, from)
            });
            if let Some(position) = found.filter(|_| self.may_move(one, from, to)) {
                self.shift(one, (from, to), TRAFFIC);
                self.shift(quiet.remove(position), (to, from), TRAFFIC);
            }
        }
        quiet.len() < count
    }

    /// Returns the next replica that another broker can take, and that broker.
    fn next_move(&self, offers: &mut Offers, from: usize, measure: usize) -> Option<(Replica, usize)> {
        let lower = self.lower(from, measure);
        let below = lower.partition_point(|to| self.scales[measure].is_below_mean(*to));
        while !lower.is_empty() {
            let Some(mut topic) = offers.topics.pop() else {
                TOPIC_SURPLUSES.get(offers.passes)?;
                offers.begin_pass(&self.layout.brokers[from], measure);
                continue;
            };
            let surplus = TOPIC_SURPLUSES[offers.passes - 1];
            let lower =
                if below > 0 && offers.passes < TOPIC_SURPLUSES.len() { &lower[..below] } else { &lower[..] };
            while topic.start < topic.end {
                topic.end -= 1;
                let replica = offers.replicas[topic.end as usize];
                if let Some(to) = self.destination((replica, from), lower, measure, surplus) {
                    topic.turn.0 += topic.turn_interval;
                    offers.topics.push(topic);
                    return Some((replica, to));
                }
            }
        }
        None
    }

    fn destination(
        &self,
        (replica, from): (Replica, usize),
        lower: &[usize],
        measure: usize,
        surplus: Option<u32>,
    ) -> Option<usize> {
        let (brokers, amounts) = (&self.layout.brokers, amounts(replica));
        let of_topic = |place: usize| brokers[place].of_topic(replica.topic);
        lower.iter().copied().find(|&to| {
            self.scales[measure].narrows((from, to), amounts[measure], brokers[from].replicas)
                && surplus.is_none_or(|surplus| of_topic(to) + surplus <= of_topic(from))
                && !(0..measure).any(|earlier| self.scales[earlier].worsens((from, to), amounts[earlier]))
                && self.may_move(replica, from, to)
        })
    }
}

impl Offers {
    fn begin_pass(&mut self, broker: &PlannedBroker, measure: usize) {
        let own = broker
            .own()
            .filter(|one| amounts(*one)[measure] > 0.0 && (measure != COUNTS || broker.is_light(one.bytes)));
        (self.passes, self.replicas) = (self.passes + 1, own.collect());
        self.replicas.sort_by_key(|one| (one.is_added, one.partition));
        let mut end = 0;
        let topics =
            self.replicas.chunk_by(|one, next| (one.is_added, one.topic) == (next.is_added, next.topic));
        let topics = topics.zip(0_u32..).map(|(replicas, number)| {
            let (start, count) = (end, replicas.len() as u32);
            end += count;
            // The first turns are scattered over the first interval, so that small topics take part.
            let (turn, turn_interval) =
                (Reverse((number.reverse_bits() / count).into()), (u32::MAX / count).into());
            TopicOffers { are_added: replicas[0].is_added, turn, turn_interval, start, end }
        });
        self.topics = topics.collect();
    }
}
