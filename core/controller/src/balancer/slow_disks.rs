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
    /// Since when a demoted broker is healthy, or another one slow.
    since: BTreeMap<(NodeId, bool), Moment>,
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
            self.since.clear();
            return demoted.into_iter().map(|node| (node, None)).collect();
        }
        self.times.retain(|node, _| image.is_active(*node));
        let (settings, limit) = (Settings::of(image), (image.brokers.len() / 10).max(1));
        let (slow, earlier) = (self.slow(image, limit), std::mem::take(&mut self.since));
        let mut has_lasted = |key: (NodeId, bool), time: Duration| {
            now.since(*self.since.entry(key).or_insert(earlier.get(&key).copied().unwrap_or(now))) >= time
        };
        let healthy = demoted.iter().filter(|node| !slow.contains_key(node));
        let restored = Vec::from_iter(healthy.filter(|node| has_lasted((**node, true), settings.probation)));
        let new = slow.iter().filter(|(node, _)| !demoted.contains(node));
        let new = Vec::from_iter(new.filter(|(node, _)| has_lasted((**node, false), settings.interval)));
        let room = limit.saturating_sub(demoted.len() - restored.len());
        let new = new.into_iter().take(room).map(|(node, time)| (*node, Some(*time)));
        restored.into_iter().map(|node| (*node, None)).chain(new).collect()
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
                self.metadata.accept(balancer::set_demotions(&changes));
            }
            balancer::demoted(&self.metadata.image).map(|broker| broker.node).collect()
        }
    }

    #[test]
    fn a_broker_leaves_after_ten_slow_seconds_and_returns_after_five_healthy_minutes() {
        let mut bench = Bench::new(3);
        assert_eq!([bench.after(9, &[400]), bench.after(1, &[]), bench.after(10, &[400])], [[0; 0]; 3]);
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
        assert_eq!([bench.after(30, &[400; 2]), bench.after(30, &[2, 2, 400])], [[1, 2]; 2]);
    }
}
