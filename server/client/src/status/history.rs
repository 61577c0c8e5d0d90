//! The last minutes of traffic and lag, by Quorate's API DescribeHistory. Kafka and earlier releases have none.
//!
//! Each function returns values with their ages, the oldest first, summed over the brokers that respond.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use prost::Message as _;
use quorate_protocol::history::{DescribeHistoryRequest, DescribeHistoryResponse};

use super::{
    activity::Activity,
    broadcast::send_to_all,
    samples::{Sample, Samples},
};
use crate::{
    cluster::{AttemptError, ClusterClient},
    offsets::TopicPartition,
};

/// The lag of a group at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastLag {
    /// `None` if the lag of a partition was not known.
    pub total: Option<i64>,
    /// The partitions of each topic with the largest lags.
    pub partitions: BTreeMap<TopicPartition, i64>,
}

/// Returns the traffic of a topic, or that of the cluster with its latencies. It needs Describe on that resource.
pub async fn traffic_history(
    cluster: &mut ClusterClient,
    topic: Option<&str>,
    wait: Duration,
) -> Result<Vec<(Duration, Option<Activity>)>, AttemptError> {
    let mut request = DescribeHistoryRequest::default();
    (request.include_node, request.topic) = (topic.is_none(), topic.map(str::to_owned));
    let (responses, _) = send_to_all(cluster, &[request], wait, check).await?;
    let encoded = responses.into_iter().map(|(_, one)| if topic.is_none() { one.node } else { one.topic });
    Ok(sum_traffic(&Vec::from_iter(encoded.filter_map(|bytes| Samples::decode(bytes).ok()))))
}

/// Returns the lag of a group in the topics that the client may describe. It needs Describe on the group.
pub async fn lag_history(
    cluster: &mut ClusterClient,
    group: &str,
    is_share: bool,
    wait: Duration,
) -> Result<Vec<(Duration, PastLag)>, AttemptError> {
    let mut request = DescribeHistoryRequest::default();
    request.group = Some(group.to_owned());
    let (responses, is_complete) = send_to_all(cluster, &[request], wait, check).await?;
    let brokers = Vec::from_iter(responses.into_iter().map(|(_, response)| decode_lags(response)));
    Ok(match is_share {
        // Each broker has some of the share-partitions.
        true if is_complete => sum_lags(&brokers.concat()),
        true => Vec::new(),
        // Each broker has the whole group for the time in which it was the coordinator.
        false => {
            let mut all = Vec::from_iter(brokers.iter().flat_map(|topics| sum_lags(topics)));
            all.sort_by_key(|(age, _)| Reverse(*age));
            all
        }
    })
}

fn check(response: &DescribeHistoryResponse) -> Result<(), AttemptError> {
    AttemptError::check(response.error, "the history", response.message.as_deref())
}

/// Returns the samples of a group on one broker, by topic.
fn decode_lags(response: DescribeHistoryResponse) -> Vec<(String, Samples)> {
    let topics = response.lags.into_iter();
    topics.filter_map(|lags| Some((lags.topic, Samples::decode(lags.samples).ok()?))).collect()
}

/// Brokers sample at different times. The sums are at those of the longest history.
fn times<'a>(histories: impl Iterator<Item = &'a Samples>) -> impl Iterator<Item = u64> {
    let longest = histories.max_by_key(|history| history.samples.first().map(|first| first.age_ms));
    longest.into_iter().flat_map(|history| &history.samples).map(|sample| sample.age_ms)
}

fn sum_traffic(brokers: &[Samples]) -> Vec<(Duration, Option<Activity>)> {
    let times = Vec::from_iter(times(brokers.iter()));
    let aligned = Vec::from_iter(brokers.iter().map(|broker| align(broker, &times)));
    let sum = |age_ms| {
        let mut sum = Activity::default();
        for samples in aligned.iter().filter_map(|broker| broker.get(age_ms)) {
            let interval_ms = samples.iter().map(|sample| sample.interval_ms).fold(0, u64::saturating_add);
            for sample in samples {
                sum.add(sample.traffic.as_ref()?, interval_ms);
            }
        }
        Some(sum)
    };
    times.iter().map(|age_ms| (Duration::from_millis(*age_ms), sum(age_ms))).collect()
}

/// Assigns every sample of a broker to one of `times`. A broker that has just started has several for each.
fn align<'a>(broker: &'a Samples, times: &[u64]) -> BTreeMap<u64, Vec<&'a Sample>> {
    let nearest =
        |age_ms: u64| times.iter().copied().min_by_key(|time| time.abs_diff(age_ms)).unwrap_or(age_ms);
    // Half an interval apart, the nearest time would alternate between the earlier and the later one.
    let shift =
        broker.samples.first().and_then(|first| nearest(first.age_ms).checked_signed_diff(first.age_ms));
    let mut aligned = BTreeMap::<_, Vec<_>>::new();
    for sample in &broker.samples {
        aligned
            .entry(nearest(sample.age_ms.saturating_add_signed(shift.unwrap_or(0))))
            .or_default()
            .push(sample);
    }
    for time in times {
        aligned.entry(*time).or_insert_with(|| Vec::from_iter(broker.near(*time)));
    }
    aligned
}

fn sum_lags(topics: &[(String, Samples)]) -> Vec<(Duration, PastLag)> {
    let sum = |age_ms| {
        let mut sum = PastLag { total: Some(0), partitions: BTreeMap::new() };
        for (topic, history) in topics {
            let Some(Sample { lag, partitions, .. }) = history.near(age_ms) else { continue };
            sum.total = sum.total.zip(*lag).map(|(total, lag)| total.saturating_add(lag));
            sum.partitions.extend(partitions.iter().map(|one| ((topic.clone(), one.partition), one.lag)));
        }
        sum
    };
    let times = times(topics.iter().map(|(_, history)| history));
    times.map(|age_ms| (Duration::from_millis(age_ms), sum(age_ms))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::Traffic;

    /// Each sample is an age in seconds, with the records of 10 s that are also the lag.
    fn history(samples: &[(u64, Option<u64>)]) -> Samples {
        let sample = |&(age, value): &(u64, Option<u64>)| Sample {
            age_ms: age * 1000,
            interval_ms: 10_000,
            traffic: value.map(|produced_records| Traffic { produced_records, ..Traffic::default() }),
            lag: value.map(u64::cast_signed),
            partitions: Vec::new(),
        };
        Samples::decode(Samples::encode_all(samples.iter().map(sample))).unwrap()
    }

    #[test]
    fn no_sample_is_skipped_of_a_broker_that_is_half_an_interval_apart() {
        let idle = history(&[(46, Some(0)), (36, Some(0)), (24, Some(0)), (14, Some(0))]);
        let busy = history(&[(40, Some(0)), (30, Some(500)), (20, Some(0)), (10, Some(0))]);
        let rates = sum_traffic(&[idle, busy]).into_iter().map(|(_, sum)| sum.unwrap().produced_records);
        assert_eq!(Vec::from_iter(rates), [0.0, 0.0, 50.0, 0.0]);
    }

    #[test]
    fn the_short_samples_after_a_start_are_averaged() {
        let idle = history(&[(30, Some(0)), (20, Some(0)), (10, Some(0))]);
        let mut started = history(&[(20, Some(0)), (18, Some(300)), (14, Some(0))]);
        started.samples.iter_mut().zip([1000, 2000, 4000]).for_each(|(sample, ms)| sample.interval_ms = ms);
        let rates = sum_traffic(&[idle, started]).into_iter().map(|(_, sum)| sum.unwrap().produced_records);
        assert_eq!(Vec::from_iter(rates), [0.0, 100.0, 0.0]);
    }

    #[test]
    fn a_restarted_broker_counts_from_its_start_and_an_unknown_value_is_a_gap() {
        let restarted = history(&[(14, Some(100)), (4, Some(200))]);
        let older = history(&[(31, Some(10)), (21, Some(20)), (11, None), (1, Some(40))]);
        let rates = sum_traffic(&[restarted.clone(), older.clone(), history(&[])]).into_iter();
        let rates = rates.map(|(age, sum)| (age.as_secs(), sum.map(|sum| sum.produced_records)));
        assert_eq!(Vec::from_iter(rates), [(31, Some(1.0)), (21, Some(12.0)), (11, None), (1, Some(24.0))]);
        let lags = sum_lags(&[("a".to_owned(), restarted), ("b".to_owned(), older)]);
        assert_eq!(
            Vec::from_iter(lags.iter().map(|(_, lag)| lag.total)),
            [Some(10), Some(120), None, Some(240)]
        );
    }
}
