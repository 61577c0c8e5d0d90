//! The intended send time of each record, and the latencies from that time.
//!
//! Records are numbered, and go to the streams in turn. A stream is one producer's records for one partition. They stay in
//! order, so counters describe any backlog, and a stalled server costs no memory.

use std::{
    mem,
    ops::Range,
    time::{Duration, Instant},
};

use crate::{
    options::Latency,
    report::{Latencies, Report},
};

/// At higher rates one timer releases several records, which counts as lateness.
const TIMERS_PER_SECOND_MAX: usize = 10_000;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// The number of records that are due before `time`.
pub(super) fn records_in(time: Duration, rate: usize) -> usize {
    (time.as_nanos() * rate as u128).div_ceil(NANOS_PER_SECOND) as usize
}

#[derive(Clone, Copy)]
pub(super) struct Schedule {
    start: Instant,
    rate: usize,
    streams: usize,
    /// The number of uncounted records.
    pub(super) lead_in: usize,
    pub(super) total: usize,
}

impl Schedule {
    pub(super) fn starting_now(options: &Latency, streams: usize) -> Self {
        let lead_in = records_in(options.common.lead_in, options.rate);
        let total = lead_in + records_in(options.common.seconds, options.rate);
        Self { start: Instant::now(), rate: options.rate, streams, lead_in, total }
    }

    pub(super) fn due(&self, record: usize) -> Instant {
        self.start + Duration::from_nanos((record as u128 * NANOS_PER_SECOND / self.rate as u128) as u64)
    }

    /// The time to wake up if `record` is the next one.
    pub(super) fn timer(&self, record: usize) -> Instant {
        self.due(record + (self.rate - 1) / TIMERS_PER_SECOND_MAX)
    }
}

/// A point that every record passes: its release to the producer, its acknowledgement or its delivery.
pub(super) struct Stage {
    name: &'static str,
    schedule: Schedule,
    passed_by_stream: Vec<usize>,
    pub(super) passed: usize,
    pub(super) interval: Latencies,
    earlier: Latencies,
}

impl Stage {
    pub(super) fn new(name: &'static str, schedule: Schedule) -> Self {
        let (interval, earlier) = Default::default();
        Self { name, schedule, passed_by_stream: vec![0; schedule.streams], passed: 0, interval, earlier }
    }

    pub(super) fn passed_in(&self, stream: usize) -> usize {
        self.passed_by_stream.get(stream).copied().unwrap_or_default()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.passed == self.schedule.total
    }

    /// Ends the schedule after `total` records.
    pub(super) fn end_at(&mut self, total: usize) {
        self.schedule.total = total;
    }

    /// Records the latencies of the next `count` records of a stream. Returns how many of them follow the lead-in.
    pub(super) fn pass(&mut self, stream: usize, count: usize, now: Instant) -> usize {
        let Some(passed) = self.passed_by_stream.get_mut(stream) else { return 0 };
        let positions = *passed..*passed + count;
        *passed += count;
        self.passed += count;
        self.record(stream, positions, now)
    }

    /// Records the age of each record that has not passed, a lower bound of its latency. Returns their number, with those
    /// of the lead-in.
    pub(super) fn expire(&mut self, now: Instant) -> usize {
        let Schedule { total, streams, .. } = self.schedule;
        for stream in 0..streams.min(total) {
            self.record(stream, self.passed_in(stream)..(total - stream).div_ceil(streams), now);
        }
        total - self.passed
    }

    pub(super) fn end_interval(&mut self, report: Report) -> Report {
        self.earlier.merge(&self.interval);
        report.with(self.name, mem::take(&mut self.interval).summary())
    }

    pub(super) fn end_run(&mut self, report: Report) -> Report {
        self.earlier.merge(&self.interval);
        report.with(self.name, self.earlier.summary())
    }

    fn record(&mut self, stream: usize, positions: Range<usize>, now: Instant) -> usize {
        let mut counted = 0;
        for record in positions.map(|position| position * self.schedule.streams + stream) {
            if record >= self.schedule.lead_in {
                self.interval.record(now.saturating_duration_since(self.schedule.due(record)));
                counted += 1;
            }
        }
        counted
    }
}
