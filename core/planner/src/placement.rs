//! Places the replicas of new partitions. As in Kafka, a partition is spread over the racks, a topic over the brokers, and stopped
//! brokers come last. Among equal brokers, those with the fewest replicas of all topics are more likely.

use std::{cmp::Reverse, collections::BTreeMap};

use quorate_consensus::{ids::NodeId, runtime::Rng};

use crate::{Broker, Nodes, Space, layout::Places};

/// The brokers that may get new replicas. It counts those that it places, for the next topic.
#[derive(Clone, Debug, Default)]
pub struct Placer {
    candidates: Vec<Candidate>,
}

#[derive(Clone, Debug)]
struct Candidate {
    node: NodeId,
    broker: Broker,
    rack: usize,
    replicas: usize,
    preferred_leaders: usize,
}

/// The replicas of one topic on a broker.
#[derive(Clone, Copy, Default)]
struct Share {
    /// The broker is used only if the racks or the replication factor require it, the higher the later.
    strain: u8,
    replicas: usize,
    /// The preferred leaders whose followers are not chosen yet.
    leaders: usize,
}

impl Placer {
    /// Adds a broker with its present replicas and preferred leaders, unless it is cordoned.
    pub fn add(&mut self, node: NodeId, broker: Broker, replicas: usize, preferred_leaders: usize) {
        let all = &mut self.candidates;
        let rack = all.iter().position(|other| other.broker.rack == broker.rack).unwrap_or(all.len());
        all.extend((!broker.is_cordoned).then_some(Candidate {
            node,
            broker,
            rack,
            replicas,
            preferred_leaders,
        }));
    }

    /// Returns the number of brokers, and that of the running ones.
    #[must_use]
    pub fn brokers(&self) -> (usize, usize) {
        (self.candidates.len(), self.candidates.iter().filter(|one| one.broker.is_running).count())
    }

    /// Returns the replicas of each partition: `factor` of them, if there are as many brokers.
    pub fn place(&mut self, partitions: usize, factor: usize, rng: &Rng) -> Vec<Nodes> {
        let mut shares = self.shares();
        let leaders = Vec::from_iter((0..partitions).filter_map(|_| {
            let leader = self.best(rng, |at, one| {
                Some(((shares[at].strain, shares[at].leaders), one.preferred_leaders))
            })?;
            (shares[leader].leaders, shares[leader].replicas) =
                (shares[leader].leaders + 1, shares[leader].replicas + 1);
            self.candidates[leader].preferred_leaders += 1;
            self.candidates[leader].replicas += 1;
            Some(leader)
        }));
        let (mut placed, mut successors) = (Vec::new(), BTreeMap::<(usize, usize), usize>::new());
        for leader in leaders {
            shares[leader].leaders -= 1;
            let mut places = Places::from_slice(&[leader]);
            while places.len() < factor
                && let Some(follower) = self.follower(&places, &shares, rng)
            {
                shares[follower].replicas += 1;
                self.candidates[follower].replicas += 1;
                places.push(follower);
            }
            // The second replica takes over when the leader fails.
            let count = |position: &usize| successors.get(&(leader, places[*position])).copied();
            let ties = rng.below(u64::MAX);
            let second =
                (1..places.len()).min_by_key(|at| (shares[places[*at]].strain, count(at), mixed(ties, *at)));
            if let Some(position) = second {
                places.swap(1, position);
                *successors.entry((leader, places[1])).or_default() += 1;
            }
            placed.push(places.iter().map(|at| self.candidates[*at].node).collect());
        }
        placed
    }

    /// Filling brokers are avoided only while they are a minority: the others would get all traffic of the topic.
    fn shares(&self) -> Vec<Share> {
        let is_filling = |one: &Candidate| one.broker.space.is_some_and(Space::is_filling);
        let avoids_filling =
            self.candidates.iter().filter(|one| is_filling(one)).count() * 2 <= self.candidates.len();
        let strain = |one: &Candidate| match &one.broker {
            broker if !broker.is_running => 3,
            broker if broker.is_disk_full || broker.is_slow => 2,
            _ => u8::from(avoids_filling && is_filling(one)),
        };
        self.candidates.iter().map(|one| Share { strain: strain(one), ..Share::default() }).collect()
    }

    /// A broker that leads more of the remaining partitions has fewer chances to follow.
    fn follower(&self, places: &[usize], shares: &[Share], rng: &Rng) -> Option<usize> {
        self.best(rng, |at, one| {
            let mates = places.iter().filter(|other| self.candidates[**other].rack == one.rack).count();
            let Share { strain, replicas, leaders } = shares[at];
            (!places.contains(&at)).then_some(((mates, strain, replicas, Reverse(leaders)), one.replicas))
        })
    }

    /// `rank` returns a key and a load. Of the brokers with the lowest key, this draws two and returns that with less load. The
    /// least loaded of all would get every new topic after it has joined the cluster.
    fn best<K: Ord>(
        &self,
        rng: &Rng,
        rank: impl Fn(usize, &Candidate) -> Option<(K, usize)>,
    ) -> Option<usize> {
        let ties = rng.below(u64::MAX);
        let mut ranked = Vec::from_iter(
            self.candidates
                .iter()
                .enumerate()
                .filter_map(|(at, one)| rank(at, one).map(|(key, load)| (key, mixed(ties, at), load, at))),
        );
        if ranked.len() > 1 {
            ranked.select_nth_unstable(1);
        }
        ranked.iter().take(2).min_by_key(|(key, _, load, _)| (key, load)).map(|(.., at)| *at)
    }
}

/// Gives the positions another order for each seed.
fn mixed(seed: u64, position: usize) -> u64 {
    const ODD: u64 = 0x9E37_79B9_7F4A_7C15;
    let spread = (seed ^ (position as u64).wrapping_mul(ODD)).wrapping_mul(ODD);
    (spread ^ (spread >> 32)).wrapping_mul(ODD)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, space};

    fn placer(racks: &str, change: impl Fn(i32, &mut Broker) -> usize) -> Placer {
        let mut placer = Placer::default();
        for (node, mut broker) in cluster(racks, &[]).brokers {
            let replicas = change(node.0, &mut broker);
            placer.add(node, broker, replicas, replicas / 3);
        }
        placer
    }

    fn counts(placed: &[Nodes], brokers: i32, positions: usize) -> Vec<usize> {
        let count = |node| {
            placed.iter().filter(|nodes| nodes.iter().take(positions).any(|one| one.0 == node)).count()
        };
        (1..=brokers).map(count).collect()
    }

    #[test]
    fn a_topic_with_a_multiple_of_the_brokers_is_exactly_even() {
        for (brokers, seed) in (1..=7).flat_map(|brokers| (0..20).map(move |seed| (brokers, seed))) {
            for factor in 1..=brokers.min(3) {
                let mut placer = placer(&"a".repeat(brokers), |node, _| node as usize * 5);
                let placed = placer.place(2 * brokers, factor, &Rng::seeded(seed));
                assert_eq!(counts(&placed, brokers as i32, 1), vec![2; brokers]);
                assert_eq!(counts(&placed, brokers as i32, factor), vec![2 * factor; brokers], "{placed:?}");
            }
        }
    }

    #[test]
    fn new_brokers_get_more_of_the_small_topics_but_not_all() {
        let (mut placer, rng) =
            (placer(&"a".repeat(12), |node, _| if node > 9 { 0 } else { 900 }), Rng::seeded(1));
        let placed = Vec::from_iter((0..300).flat_map(|_| placer.place(1, 3, &rng)));
        for positions in [1, 3] {
            let new = counts(&placed, 12, positions)[9..].iter().sum::<usize>() / positions;
            assert!((100..170).contains(&new), "{new} of 300");
        }
    }

    #[test]
    fn the_leaderships_of_a_failed_broker_spread() {
        let (mut placer, rng) = (placer(&"a".repeat(12), |_, _| 0), Rng::seeded(1));
        let placed = Vec::from_iter((0..300).flat_map(|_| placer.place(3, 3, &rng)));
        for leader in 1..=12 {
            let led = placed.iter().filter(|nodes| nodes[0].0 == leader);
            let heirs = counts(&Vec::from_iter(led.map(|nodes| Nodes::from_slice(&nodes[1..]))), 12, 1);
            assert!(
                heirs.iter().sum::<usize>().abs_diff(75) <= 5 && heirs.iter().all(|count| *count <= 25),
                "{heirs:?}"
            );
        }
    }

    #[test]
    fn slow_and_filling_brokers_get_replicas_only_for_the_racks_or_as_a_majority() {
        let placed = |racks, filling: i32| {
            let mut placer = placer(racks, |node, broker| {
                (broker.is_slow, broker.space) =
                    (node == 4, Some(space(if node <= filling { 75 } else { 0 }, 100)));
                0
            });
            counts(&placer.place(6, 2, &Rng::seeded(1)), 4, 2)
        };
        assert_eq!(placed("aaaa", 1), [0, 6, 6, 0]);
        assert_eq!(placed("aaaa", 3), [4, 4, 4, 0]);
        assert_eq!(placed("aaab", 0), [2, 2, 2, 6]);
    }
}
