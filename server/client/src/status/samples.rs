//! The samples that a node keeps of its last minutes.
//!
//! Nodes and clients of different releases exchange them, so the numbers of the fields are never reused. Times are ages by the
//! node's monotonic clock, so that the wall clocks of nodes need not agree.

use bytes::Bytes;
use prost::Message;

use super::node::Traffic;

/// The oldest first.
#[derive(Clone, Message)]
#[non_exhaustive]
pub struct Samples {
    #[prost(message, repeated, tag = "1")]
    pub samples: Vec<Sample>,
}

/// The traffic in an interval, or the lag at its end. A value that is not known is absent.
#[derive(Clone, Message)]
#[non_exhaustive]
pub struct Sample {
    /// The time since the end of the interval.
    #[prost(uint64, tag = "1")]
    pub age_ms: u64,
    #[prost(uint64, tag = "2")]
    pub interval_ms: u64,
    /// The increase of the counters. A topic has no latencies.
    #[prost(message, optional, tag = "3")]
    pub traffic: Option<Traffic>,
    /// Of a group in one topic.
    #[prost(int64, optional, tag = "4")]
    pub lag: Option<i64>,
    /// The partitions with the largest lags.
    #[prost(message, repeated, tag = "5")]
    pub partitions: Vec<SampledLag>,
}

#[derive(Clone, Copy, Message)]
#[non_exhaustive]
pub struct SampledLag {
    #[prost(int32, tag = "1")]
    pub partition: i32,
    #[prost(int64, tag = "2")]
    pub lag: i64,
}

impl Samples {
    #[must_use]
    pub fn encode_all(samples: impl IntoIterator<Item = Sample>) -> Bytes {
        Self { samples: samples.into_iter().collect() }.encode_to_vec().into()
    }

    /// The sample that is nearest to an age, unless that is outside of the node's history.
    pub(super) fn near(&self, age_ms: u64) -> Option<&Sample> {
        let distance = |sample: &Sample| sample.age_ms.abs_diff(age_ms);
        self.samples
            .iter()
            .min_by_key(|sample| distance(sample))
            .filter(|found| distance(found) <= found.interval_ms)
    }
}

impl SampledLag {
    pub fn new(partition: i32, lag: i64) -> Self {
        Self { partition, lag }
    }
}
