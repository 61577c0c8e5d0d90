//! Evens out the bytes, the writes and the numbers of replicas, in this order. The broker with the most gives to the one with
//! the least that can take a replica.

use std::{cmp::Reverse, collections::BinaryHeap};

use crate::{
    Load, Reason,
    cluster::FILL_LOW,
    layout::{LIGHT_FILL, Layout, Places, PlannedBroker},
    scale::{Scale, band_of_rate},
};

/// The band of the fill is a tenth of its mean, and at most this.
const FILL_BAND_MAX: f64 = 0.05;

/// The passes over the replicas of a broker. In each, it must have as many more of a topic than the destination. Only the last one
/// gives to a broker above the mean while others are below it, because that broker may have to give another replica.
const TOPIC_SURPLUSES: [Option<u32>; 4] = [Some(2), Some(1), None, None];

/// A move may make another one possible. After as many rounds, those are left to the next plan.
const ROUNDS_MAX: usize = 20;

const MEASURES: [Reason; 3] = [Reason::Bytes, Reason::Traffic, Reason::Counts];
const COUNTS: usize = 2;

struct Balance<'a, 'b> {
    layout: &'a mut Layout<'b>,
    /// The scales of [`MEASURES`].
    scales: [Scale; 3],
    /// The members, in ascending order of the present measure.
    ascending: Vec<usize>,
}

/// The replicas that a broker has yet to offer.
#[derive(Clone, Default)]
struct Offers {
    /// The number of the passes that have begun.
    passes: usize,
    topics: BinaryHeap<TopicOffers>,
}

/// The replicas of one topic. Topics take turns so that each gives the same part of its replicas.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct TopicOffers {
    /// A plan has added these replicas, so they move on without a further copy.
    are_added: bool,
    turn: Reverse<u64>,
    turn_interval: u64,
    partitions: Vec<usize>,
}

pub(crate) fn balance(layout: &mut Layout<'_>) {
    let members = Vec::from_iter(layout.members());
    let scale = |measure: &dyn Fn(&PlannedBroker) -> (u64, u64), band: &dyn Fn(f64) -> f64| {
        let brokers =
            layout.brokers.iter().map(measure).map(|(amount, capacity)| (amount as f64, capacity as f64));
        Scale::new(brokers.collect(), &members, band)
    };
    // A broker without a report is not empty.
    let knows_space = members.iter().all(|place| layout.brokers[*place].state.space.is_some());
    let scales = [
        scale(&|broker| (broker.bytes, broker.state.space.unwrap_or_default().capacity_bytes()), &|mean| {
            if knows_space { (mean / 10.0).clamp(LIGHT_FILL, FILL_BAND_MAX) } else { f64::INFINITY }
        }),
        scale(&|broker| (broker.write_rate, 1), &band_of_rate),
        scale(&|broker| (broker.replicas, 1), &|mean| {
            if layout.goals.is_requested { 0.0 } else { (mean / 10.0).max(1.0) }
        }),
    ];
    let mut balance = Balance { layout, scales, ascending: members };
    for _ in 0..ROUNDS_MAX {
        // A later measure begins only when the earlier ones are even.
        if !(0..MEASURES.len()).any(|measure| balance.level(measure)) {
            return;
        }
    }
}

fn amounts(Load { bytes, write_rate, .. }: Load) -> [f64; 3] {
    [bytes as f64, write_rate as f64, 1.0]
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
        while let Some((queued_level, _, from)) = sources.pop() {
            if queued_level != level(self, from) {
                continue;
            }
            let scale = &self.scales[measure];
            self.ascending.sort_by_key(|place| (scale.level(*place).to_bits(), *place));
            let lower =
                Vec::from_iter(self.ascending.iter().copied().filter(|to| scale.is_uneven(from, *to)));
            let Some((at, to)) = self.next_move(&mut offers[from], from, &lower, measure) else { continue };
            for (scale, amount) in self.scales.iter_mut().zip(amounts(self.layout.partition(at).known_load()))
            {
                scale.shift((from, to), amount);
            }
            self.layout.shift(at, (from, to), MEASURES[measure]);
            sources.extend([(level(self, from), false, from), (level(self, to), true, to)]);
            (offers[to], has_moved) = (Offers::default(), true);
        }
        has_moved
    }

    fn topics(&self, from: usize, measure: usize) -> BinaryHeap<TopicOffers> {
        let (layout, mut own) = (&self.layout, self.layout.partitions_of(from));
        own.retain(|at| {
            amounts(layout.partition(*at).known_load())[measure] > 0.0
                && (measure != COUNTS || layout.is_light(*at, from))
        });
        let group =
            |at: &usize| (!layout.partition(*at).is_on(layout.brokers[from].node), layout.topics[*at]);
        own.sort_by_cached_key(group);
        let topics =
            own.chunk_by(|one, next| group(one) == group(next)).zip(0_u32..).map(|(partitions, number)| {
                // The first turns are scattered over the first interval, so that small topics take part.
                let count = partitions.len() as u64;
                TopicOffers {
                    are_added: group(&partitions[0]).0,
                    turn: Reverse(u64::from(number.reverse_bits()) / count),
                    turn_interval: u64::from(u32::MAX) / count,
                    partitions: partitions.to_vec(),
                }
            });
        topics.collect()
    }

    /// Returns the next replica that one of `lower` can take, and that broker.
    fn next_move(
        &self,
        offers: &mut Offers,
        from: usize,
        lower: &[usize],
        measure: usize,
    ) -> Option<(usize, usize)> {
        let mut racks = Places::from_iter(lower.iter().map(|to| self.layout.brokers[*to].rack));
        racks.sort_unstable();
        racks.dedup();
        let below = lower.partition_point(|to| self.scales[measure].is_below_mean(*to));
        while !lower.is_empty() {
            let Some(mut topic) = offers.topics.pop() else {
                TOPIC_SURPLUSES.get(offers.passes)?;
                *offers = Offers { passes: offers.passes + 1, topics: self.topics(from, measure) };
                continue;
            };
            let surplus = TOPIC_SURPLUSES[offers.passes - 1];
            let lower =
                if below > 0 && offers.passes < TOPIC_SURPLUSES.len() { &lower[..below] } else { lower };
            while let Some(at) = topic.partitions.pop() {
                if let Some(to) = self.destination((at, from), (lower, &racks), measure, surplus) {
                    topic.turn.0 += topic.turn_interval;
                    offers.topics.push(topic);
                    return Some((at, to));
                }
            }
        }
        None
    }

    fn destination(
        &self,
        (at, from): (usize, usize),
        (lower, racks): (&[usize], &[usize]),
        measure: usize,
        surplus: Option<u32>,
    ) -> Option<usize> {
        let layout = &self.layout;
        let mates = layout.in_rack(at, from, layout.brokers[from].rack);
        let keeps_racks = |rack: usize| layout.in_rack(at, from, rack) <= mates;
        racks.iter().find(|rack| keeps_racks(**rack)).filter(|_| layout.may_leave(at, from))?;
        let most =
            surplus.map_or(Some(u32::MAX), |surplus| layout.of_topic(at, from).checked_sub(surplus))?;
        let amounts = amounts(layout.partition(at).known_load());
        lower.iter().copied().find(|&to| {
            keeps_racks(layout.brokers[to].rack)
                && self.scales[measure].narrows((from, to), amounts[measure])
                && !(0..measure).any(|earlier| self.scales[earlier].worsens((from, to), amounts[earlier]))
                && layout.accepts(at, to, FILL_LOW)
                && layout.of_topic(at, to) <= most
        })
    }
}
