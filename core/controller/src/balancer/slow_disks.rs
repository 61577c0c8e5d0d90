//! Demotes the brokers whose syncs delay the acknowledgements, and ends that after a probation.
//!
//! At most one broker, or a tenth of them, is demoted. A broker is compared with the slowest one beyond that number, because a
//! demotion helps only if all remaining brokers are fast.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::{ids::NodeId, runtime::Moment};
use quorate_metadata::{
    Image,
    balancer::{self, Settings},
};

/// A slow broker is above this time, and above [`SLOW_FACTOR`] times that of the others.
const SLOW_TIME: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 5;
/// With fewer brokers, no ISR can do without one.
const BROKERS_MIN: usize = 3;

/// It starts empty in each epoch, so a new controller begins every probation again.
#[derive(Debug, Default)]
pub struct SlowDisks {
    times: BTreeMap<NodeId, Duration>,
    /// The time for which each broker has been slow, less half of that for which it has been fast, up to an interval.
    scores: BTreeMap<NodeId, Duration>,
    /// For each demoted broker that runs and is not slow.
    healthy_since: BTreeMap<NodeId, Moment>,
    decided_at: Option<Moment>,
}

impl SlowDisks {
    /// Records the time of a broker's recent syncs; `None` if it has had none.
    pub fn record(&mut self, node: NodeId, time: Option<Duration>) {
        match time {
            Some(time) => self.times.insert(node, time),
            None => self.times.remove(&node),
        };
    }

    /// Returns the brokers to demote, with their times, and those to restore. Unless `is_enabled`, all are restored.
    pub fn decide(
        &mut self,
        image: &Image,
        is_enabled: bool,
        now: Moment,
    ) -> Vec<(NodeId, Option<Duration>)> {
        let demoted = Vec::from_iter(balancer::stored_demotions(image).map(|broker| NodeId(broker.node)));
        if !is_enabled {
            *self = Self::default();
            return demoted.into_iter().map(|node| (node, None)).collect();
        }
        self.times.retain(|node, _| image.is_active(*node));
        let running = image.brokers.values().filter(|broker| broker.is_active()).count();
        let (settings, limit) = (Settings::of(image), (running / 10).max(1));
        let slow = self.slow(image, limit);
        // A late decision has not seen the time before it.
        let elapsed = now.since(self.decided_at.replace(now).unwrap_or(now)).min(settings.interval / 2);
        self.scores.retain(|node, _| image.is_active(*node) && !demoted.contains(node));
        for node in self.times.keys() {
            let score = self.scores.entry(*node).or_default();
            *score = match slow.contains_key(node) {
                true => settings.interval.min(*score + elapsed),
                false => score.saturating_sub(elapsed / 2),
            };
        }
        let new =
            Vec::from_iter(slow.iter().filter(|(node, _)| self.scores.get(node) == Some(&settings.interval)));
        let mut others = Vec::from_iter(demoted.iter().copied().filter(|node| !slow.contains_key(node)));
        let since = |node: &NodeId| self.healthy_since.get(node).copied().unwrap_or(now);
        let healthy =
            others.iter().filter(|node| image.is_active(**node)).map(|node| (*node, since(node))).collect();
        others.sort_by_key(since);
        let proven = others.iter().filter(|node| now.since(since(node)) >= settings.probation).count();
        self.healthy_since = healthy;
        // A broker that is slow now takes the place of one that was.
        others.truncate(proven.max((demoted.len() + new.len()).saturating_sub(limit)));
        let new = new.into_iter().take(limit.saturating_sub(demoted.len() - others.len()));
        others
            .into_iter()
            .map(|node| (node, None))
            .chain(new.map(|(node, time)| (*node, Some(*time))))
            .collect()
    }

    /// A broker without recent syncs is neither slow nor fast.
    fn slow(&self, image: &Image, limit: usize) -> BTreeMap<NodeId, Duration> {
        let mut times = Vec::from_iter(self.times.values().copied());
        times.sort_unstable_by(|one, other| other.cmp(one));
        let others = times.get(limit).or(times.last()).filter(|_| image.brokers.len() >= BROKERS_MIN);
        let is_slow =
            |time: Duration| others.is_some_and(|others| time > SLOW_TIME.max(*others * SLOW_FACTOR));
        self.times.iter().filter(|(_, time)| is_slow(**time)).map(|(node, time)| (*node, *time)).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::testing::TestMetadata;

    use super::*;

    struct Bench {
        metadata: TestMetadata,
        disks: SlowDisks,
        seconds: u64,
    }

    impl Bench {
        fn new(brokers: i32) -> Self {
            let metadata = TestMetadata::with_brokers(brokers, &[(balancer::NEW_CLUSTER, "")]);
            Self { metadata, disks: SlowDisks::default(), seconds: 0 }
        }

        /// Returns the demoted brokers after some seconds. The first brokers have these times, where 0 is none, and the others 2 ms.
        fn after(&mut self, seconds: u64, times_ms: &[u64]) -> Vec<i32> {
            for (node, ms) in
                self.metadata.image.brokers.keys().zip(times_ms.iter().chain([&2].into_iter().cycle()))
            {
                self.disks.record(*node, (*ms > 0).then(|| Duration::from_millis(*ms)));
            }
            for _ in 0..seconds {
                self.seconds += 1;
                let now = Moment::default().plus(Duration::from_secs(self.seconds));
                let changes = self.disks.decide(&self.metadata.image, true, now);
                self.metadata.accept(balancer::set_demotions(&self.metadata.image, &changes));
            }
            balancer::demoted(&self.metadata.image).map(|broker| broker.node).collect()
        }
    }

    #[test]
    fn a_broker_leaves_after_ten_slow_seconds_and_returns_after_five_healthy_minutes() {
        let mut bench = Bench::new(3);
        assert_eq!([bench.after(9, &[400]), bench.after(20, &[]), bench.after(9, &[400])], [[0; 0]; 3]);
        assert_eq!([bench.after(1, &[400]), bench.after(299, &[]), bench.after(1, &[400])], [[1]; 3]);
        assert_eq!(bench.after(200, &[]), [1]);
        bench.disks = SlowDisks::default();
        assert_eq!(bench.after(300, &[]), [1], "a new controller begins the probation again");
        assert_eq!(bench.disks.decide(&bench.metadata.image, false, Moment::default()), [(NodeId(1), None)]);
        assert!(bench.after(302, &[]).is_empty());
    }

    #[test]
    fn no_broker_leaves_if_that_would_not_help() {
        for times_ms in [&[400, 400, 400][..], &[400, 400], &[400, 90], &[90], &[400, 0, 0]] {
            assert!(Bench::new(3).after(30, times_ms).is_empty(), "{times_ms:?}");
        }
        assert!(Bench::new(2).after(30, &[400]).is_empty());
    }

    #[test]
    fn at_most_a_tenth_of_the_brokers_is_demoted() {
        assert!(Bench::new(20).after(30, &[400; 3]).is_empty());
        let mut bench = Bench::new(20);
        assert_eq!([bench.after(30, &[400; 2]), bench.after(11, &[400, 2, 400])], [[1, 2], [1, 3]]);
    }

    #[test]
    fn a_disk_that_is_mostly_slow_is_demoted_until_its_broker_restarts() {
        let mut bench = Bench::new(3);
        assert_eq!([bench.after(8, &[400]), bench.after(2, &[]), bench.after(60, &[0])], [[0; 0]; 3]);
        assert_eq!(bench.after(8, &[400]), [1]);
        bench.metadata.fence(1);
        assert_eq!(bench.after(400, &[]), [1], "a hanging disk is not healthy");
        bench.metadata.register(1, 2);
        assert!(bench.after(0, &[]).is_empty());
    }
}
