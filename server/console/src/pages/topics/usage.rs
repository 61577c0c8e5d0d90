//! The sizes of topics, and their rates between two ticks.

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    status::{self, TopicUsage, Usage},
};
use quorate_consensus::runtime::Moment;
use quorate_protocol::status::TOPICS_MAX;

use crate::{
    pages::traffic::Rates,
    ui::{self, Tone},
};

/// The counters of the last tick, which a page keeps in its memory.
pub(super) type Previous = Option<(Moment, Usage)>;

/// The counters of this tick, and those of the previous one with their age.
#[derive(Default)]
pub(super) struct Sample {
    current: Usage,
    previous: Option<(Duration, Usage)>,
}

impl Sample {
    /// `now` precedes the request, whose end a slow broker delays.
    pub(super) async fn take(
        cluster: &mut ClusterClient,
        topics: &[String],
        (now, wait): (Moment, Duration),
        previous: &mut Previous,
    ) -> Result<Self, AttemptError> {
        let mut current = Usage { is_complete: true, ..Usage::default() };
        for topics in topics.chunks(TOPICS_MAX) {
            let part = status::topic_usage(cluster, topics, wait).await?;
            current.topics.extend(part.topics);
            current.brokers.extend(part.brokers);
            current.is_complete &= part.is_complete;
        }
        let previous = previous.replace((now, current.clone()));
        Ok(Self { current, previous: previous.map(|(then, usage)| (now.since(then), usage)) })
    }

    pub(super) fn usage(&self, topic: &str) -> Option<&TopicUsage> {
        self.current.topics.get(topic)
    }

    /// `None` if the counters are sums over different brokers, or a replica has taken its counts away.
    pub(super) fn rates(&self, topic: &str) -> Option<Rates> {
        let (age, previous) =
            self.previous.as_ref().filter(|(_, usage)| usage.brokers == self.current.brokers)?;
        let (before, now) = (previous.topics.get(topic)?, self.usage(topic)?);
        let rate = |before: u64, now: u64| Some(now.checked_sub(before)? as f64 / age.as_secs_f64());
        Some(Rates {
            produced_records: rate(before.produced_records, now.produced_records)?,
            produced_bytes: rate(before.produced_bytes, now.produced_bytes)?,
            fetched_bytes: rate(before.fetched_bytes, now.fetched_bytes)?,
        })
    }

    pub(super) fn warning(&self) -> Markup {
        html! {
            @if !self.current.is_complete {
                (ui::notice(Tone::Warning, "Sizes and rates may be too low: not all brokers have reported theirs."))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(brokers: &[i32], produced_records: u64) -> Usage {
        let topics = [("t".to_owned(), TopicUsage { produced_records, ..TopicUsage::default() })];
        Usage { topics: topics.into(), brokers: brokers.to_vec(), is_complete: true }
    }

    #[test]
    fn a_rate_needs_two_comparable_counts() {
        let rate = |previous: Option<Usage>| {
            let previous = previous.map(|usage| (Duration::from_secs(2), usage));
            Sample { current: usage(&[1, 2], 100), previous }.rates("t").map(|rates| rates.produced_records)
        };
        assert_eq!(rate(Some(usage(&[1, 2], 40))), Some(30.0));
        assert_eq!(rate(None), None);
        assert_eq!(rate(Some(usage(&[1], 40))), None);
        assert_eq!(rate(Some(usage(&[1, 2], 101))), None);
    }
}
