//! The traffic and the lags of the last minutes, which DescribeHistory reports.
//!
//! A thread samples the counters that requests keep anyway, so producing and fetching do no more work.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_client::status::{Sample, SampledLag, Samples, Traffic};
use quorate_consensus::{
    ids::TopicId,
    runtime::{Clock, Moment, TaskScope},
};
use quorate_core::{
    handler::{self, Handlers},
    metrics::HistogramSnapshot,
};

use super::summary;

const WINDOW: Duration = Duration::from_secs(300);
const INTERVAL: Duration = Duration::from_secs(10);
/// Each interval is twice the previous one up to [`INTERVAL`], so that a node has a history soon after its start.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);
/// The busiest topics of an interval. All samples of them take 2.4 MB.
const TOPICS_MAX: usize = 2000;
/// The pairs of a group and a topic in a sample, those of the groups with the largest lags. All samples take 15 MB.
const LAGS_MAX: usize = 2000;
/// The partitions of such a pair. A chart has six lines.
const PARTITIONS_MAX: usize = 8;
/// The offsets that are read from a partition of `__consumer_offsets`, whose coordinator serves no request meanwhile.
const SHARD_OFFSETS_MAX: usize = 2000;
/// A sample of more offsets takes the place of several, so that the cost per second has a limit.
const OFFSETS_PER_INTERVAL: usize = 10_000;

/// Produced records, produced bytes and fetched bytes.
type Counts = [u64; 3];
/// A group, a topic, a partition and its lag.
type Lag = (Arc<str>, Arc<str>, i32, Option<i64>);

pub(crate) struct History {
    clock: Clock,
    traffic: Mutex<Window<Increase>>,
    lags: Mutex<Window<GroupLags>>,
}

/// Values with the ends and the lengths of their intervals, the oldest first.
struct Window<T> {
    entries: VecDeque<(Moment, Duration, T)>,
    end: Moment,
}

/// The counters at the end of an interval.
#[derive(Default)]
struct Counters {
    topics: BTreeMap<TopicId, Counts>,
    /// Of Produce and of syncs.
    latencies: [HistogramSnapshot; 2],
}

struct Increase {
    node: Traffic,
    /// Those with traffic, ordered by id.
    topics: Box<[(TopicId, Counts)]>,
    /// False if further topics have had traffic.
    has_all_topics: bool,
}

/// By group.
type GroupLags = BTreeMap<Arc<str>, Vec<TopicLag>>;

struct TopicLag {
    topic: Arc<str>,
    /// `None` if that of a partition is not known.
    total: Option<i64>,
    largest: Vec<SampledLag>,
}

impl History {
    /// Samples until `scope` stops, and lets `handlers` serve the result.
    pub(crate) fn start(handlers: &Arc<Handlers>, scope: &TaskScope) {
        let history = Arc::new(Self::new(handlers.broker().runtime.clock.clone()));
        handlers.expose_history(history.clone());
        let (handlers, stopping) = (Arc::downgrade(handlers), scope.clone());
        // A sample visits all running replicas, which would delay the other tasks of an event loop.
        scope.spawn_thread("history", async move {
            tokio::select! { biased;
                () = stopping.stopping() => {}
                () = history.sample_periodically(handlers) => {}
            }
        });
    }

    fn new(clock: Clock) -> Self {
        let now = clock.now();
        Self { clock, traffic: Mutex::new(Window::new(now)), lags: Mutex::new(Window::new(now)) }
    }

    async fn sample_periodically(&self, handlers: Weak<Handlers>) {
        let (mut previous, mut interval, mut skipped_lags) = (Counters::default(), FIRST_INTERVAL, 0);
        loop {
            self.clock.sleep(interval).await;
            interval = INTERVAL.min(2 * interval);
            let Some(handlers) = handlers.upgrade() else { return };
            let counters = Counters::read(&handlers);
            let increase = counters.since(&previous);
            self.traffic.lock().push(self.clock.now(), increase);
            previous = counters;
            if skipped_lags > 0 {
                skipped_lags -= 1;
                continue;
            }
            let lags = handlers.broker().committed_lags(SHARD_OFFSETS_MAX).await;
            skipped_lags = lags.len() / OFFSETS_PER_INTERVAL;
            let lags = by_group(lags.into_iter().map(|one| (one.group, one.topic, one.partition, one.lag)));
            self.lags.lock().push(self.clock.now(), lags);
        }
    }

    fn traffic(&self, select: impl Fn(&Increase) -> Option<Traffic>) -> Bytes {
        let window = self.traffic.lock();
        Samples::encode_all(window.samples(self.clock.now()).map(|(mut sample, increase)| {
            sample.traffic = select(increase);
            sample
        }))
    }
}

impl handler::History for History {
    fn of_node(&self) -> Bytes {
        self.traffic(|increase| Some(increase.node.clone()))
    }

    fn of_topic(&self, topic: TopicId) -> Bytes {
        self.traffic(|increase| {
            let index = increase.topics.binary_search_by_key(&topic, |(id, _)| *id).ok();
            let counts = index.and_then(|index| increase.topics.get(index)).map(|(_, counts)| *counts);
            counts.or(increase.has_all_topics.then_some([0; 3])).map(traffic)
        })
    }

    fn of_group(&self, group: &str) -> Vec<(String, Bytes)> {
        let mut topics = BTreeMap::<String, Vec<Sample>>::new();
        for (sample, groups) in self.lags.lock().samples(self.clock.now()) {
            for lag in groups.get(group).into_iter().flatten() {
                let mut sample = sample.clone();
                (sample.lag, sample.partitions) = (lag.total, lag.largest.clone());
                topics.entry(lag.topic.to_string()).or_default().push(sample);
            }
        }
        topics.into_iter().map(|(topic, samples)| (topic, Samples::encode_all(samples))).collect()
    }
}

impl<T> Window<T> {
    fn new(start: Moment) -> Self {
        Self { entries: VecDeque::new(), end: start }
    }

    fn push(&mut self, now: Moment, value: T) {
        self.entries.retain(|(end, _, _)| now.since(*end) < WINDOW);
        self.entries.push_back((now, now.since(self.end), value));
        self.end = now;
    }

    /// Returns each value with a sample that has only its times.
    fn samples(&self, now: Moment) -> impl Iterator<Item = (Sample, &T)> {
        self.entries.iter().map(move |(end, interval, value)| {
            let mut sample = Sample::default();
            (sample.age_ms, sample.interval_ms) =
                (now.since(*end).as_millis() as u64, interval.as_millis() as u64);
            (sample, value)
        })
    }
}

impl Counters {
    fn read(handlers: &Handlers) -> Self {
        let (broker, image) = (handlers.broker(), handlers.broker().image_arc());
        let topics = broker.partitions.metrics().topics.into_iter().filter_map(|(name, counts)| {
            Some((
                image.topic(&name)?.id,
                [counts.produced_records, counts.produced_bytes, counts.fetched_bytes],
            ))
        });
        Self { topics: topics.collect(), latencies: summary::latencies(handlers) }
    }

    fn since(&self, earlier: &Self) -> Increase {
        let (mut topics, mut sum) = (Vec::new(), [0; 3]);
        for (id, counts) in &self.topics {
            let (mut increase, before) = (*counts, earlier.topics.get(id).copied().unwrap_or_default());
            for ((count, before), sum) in increase.iter_mut().zip(before).zip(&mut sum) {
                // A counter begins at 0 again if its topic has left the node meanwhile.
                *count = count.checked_sub(before).unwrap_or(*count);
                *sum += *count;
            }
            topics.extend((increase != [0; 3]).then_some((*id, increase)));
        }
        let has_all_topics = topics.len() <= TOPICS_MAX;
        if !has_all_topics {
            topics.sort_unstable_by_key(|(_, [_, produced, fetched])| Reverse(produced + fetched));
            topics.truncate(TOPICS_MAX);
            topics.sort_unstable();
        }
        let mut latencies = self.latencies.clone();
        latencies.iter_mut().zip(&earlier.latencies).for_each(|(now, before)| now.subtract(before));
        let [produce_latency, sync_latency] = latencies.map(HistogramSnapshot::into_buckets);
        Increase {
            node: Traffic { produce_latency, sync_latency, ..traffic(sum) },
            topics: topics.into(),
            has_all_topics,
        }
    }
}

fn traffic([produced_records, produced_bytes, fetched_bytes]: Counts) -> Traffic {
    Traffic { produced_records, produced_bytes, fetched_bytes, ..Traffic::default() }
}

/// Keeps only whole groups, because a part would look like a smaller lag.
fn by_group(lags: impl Iterator<Item = Lag>) -> GroupLags {
    let mut groups = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    for (group, topic, partition, lag) in lags {
        groups.entry(group).or_default().entry(topic).or_default().push((partition, lag));
    }
    let summed = groups
        .into_iter()
        .map(|(group, topics)| (group, Vec::from_iter(topics.into_iter().map(TopicLag::new))));
    let mut groups = Vec::from_iter(summed);
    groups.sort_by_cached_key(|(_, topics)| {
        Reverse(topics.iter().filter_map(|lag| lag.total).fold(0, i64::saturating_add))
    });
    let mut left = LAGS_MAX;
    groups.retain(|(_, topics)| left.checked_sub(topics.len()).inspect(|rest| left = *rest).is_some());
    groups.into_iter().collect()
}

impl TopicLag {
    fn new((topic, mut partitions): (Arc<str>, Vec<(i32, Option<i64>)>)) -> Self {
        let total = partitions.iter().try_fold(0, |sum: i64, (_, lag)| Some(sum.saturating_add((*lag)?)));
        partitions.sort_unstable_by_key(|(partition, lag)| (Reverse(*lag), *partition));
        let largest = partitions.iter().take(PARTITIONS_MAX);
        let largest = largest.filter_map(|(partition, lag)| Some(SampledLag::new(*partition, (*lag)?)));
        Self { topic, total, largest: largest.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> TopicId {
        TopicId(uuid::Uuid::from_u128(number as u128))
    }

    fn counters(records: &[u64]) -> Counters {
        let topics = records.iter().enumerate().map(|(number, count)| (id(number), [*count, *count, 0]));
        Counters { topics: topics.collect(), ..Counters::default() }
    }

    #[test]
    fn an_interval_has_only_the_busiest_topics_but_the_sum_of_all() {
        let increase = counters(&[7, 5, 2]).since(&counters(&[7, 4, 9, 100]));
        assert_eq!(*increase.topics, [(id(1), [1, 1, 0]), (id(2), [2, 2, 0])]);
        assert_eq!((increase.node.produced_records, increase.has_all_topics), (3, true));
        let many = counters(&[&[1][..], &[2; TOPICS_MAX]].concat()).since(&Counters::default());
        assert_eq!((many.topics.len(), many.topics[0].0, many.has_all_topics), (TOPICS_MAX, id(1), false));
        assert_eq!(many.node.produced_records, 1 + 2 * TOPICS_MAX as u64);
    }

    #[test]
    fn the_window_ends_after_five_minutes() {
        let mut window = Window::new(Moment::default());
        (1..=100).for_each(|number| window.push(Moment::default().plus(INTERVAL * number), number));
        let (oldest, number) = window.samples(window.end).next().unwrap();
        assert_eq!(
            (oldest.age_ms, oldest.interval_ms, *number, window.entries.len()),
            (290_000, 10_000, 71, 30)
        );
    }

    #[test]
    fn the_groups_with_the_largest_lags_are_kept_whole() {
        let lag = |group: &str, topic: &str, partition, lag| (group.into(), topic.into(), partition, lag);
        let mut lags = Vec::from_iter((0..20).map(|index| lag("large", "a", index, Some(index.into()))));
        lags.extend([lag("large", "b", 0, None), lag("large", "b", 1, Some(1))]);
        lags.extend([
            lag("split", "a", 0, Some(1)),
            lag("split", "b", 0, Some(0)),
            lag("idle", "a", 0, Some(0)),
        ]);
        lags.extend((3..LAGS_MAX).map(|number| lag(&number.to_string(), "a", 0, Some(5))));
        let groups = by_group(lags.into_iter());
        assert_eq!(["split", "idle"].map(|group| groups.contains_key(group)), [false, true]);
        let [a, b] = &groups["large"][..] else { panic!("two topics") };
        assert_eq!(
            (a.total, a.largest.len(), a.largest[0].partition, b.total),
            (Some(190), PARTITIONS_MAX, 19, None)
        );
    }
}
