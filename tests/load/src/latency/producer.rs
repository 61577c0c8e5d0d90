//! An idempotent producer with `linger.ms=0` on one connection: it batches only records that had to wait.

use std::{collections::VecDeque, time::Instant};

use anyhow::{Context as _, Result};
use quorate_consensus::ids::ProducerId;

use super::schedule::Stage;
use crate::{
    cluster::Route,
    produce::{self, Records},
    report::Volume,
};

/// The most that idempotence permits.
const IN_FLIGHT_MAX: usize = 5;

/// The batches of one request, as with librdkafka's defaults.
pub(super) const REQUEST_BYTES_MAX: usize = 1_000_000;

pub(super) struct Stream {
    pub(super) producer: usize,
    pub(super) partition: i32,
    pub(super) sent: usize,
    /// Records that are due and not sent.
    pub(super) waiting: usize,
}

pub(super) struct Producer {
    pub(super) route: Route,
    pub(super) identity: (ProducerId, i16),
    /// The streams with waiting records, each once.
    pub(super) ready: VecDeque<usize>,
    in_flight: VecDeque<Vec<SentBatch>>,
}

struct SentBatch {
    stream: usize,
    records: usize,
    bytes: usize,
}

impl Producer {
    pub(super) fn new(route: Route, identity: (ProducerId, i16)) -> Self {
        Self { route, identity, ready: VecDeque::new(), in_flight: VecDeque::new() }
    }

    pub(super) fn send(&mut self, streams: &mut [Stream], prepared: &Records) -> Result<()> {
        while self.in_flight.len() < IN_FLIGHT_MAX && !self.ready.is_empty() {
            self.queue_request(streams, prepared)?;
        }
        self.route.connection.flush()
    }

    /// Reads the available acknowledgements, and returns the volume that follows the lead-in.
    pub(super) fn receive(&mut self, acknowledged: &mut Stage) -> Result<Volume> {
        let mut volume = Volume::default();
        while let Some(response) = self.route.connection.receive()? {
            let (now, before) = (Instant::now(), volume.records);
            let batches = self.in_flight.pop_front().unwrap_or_default();
            produce::check_response(&response.body, batches.len())?;
            for batch in batches {
                let records = acknowledged.pass(batch.stream, batch.records, now);
                volume += Volume { requests: 0, records, bytes: batch.bytes * records / batch.records };
            }
            volume.requests += usize::from(volume.records > before);
        }
        Ok(volume)
    }

    fn queue_request(&mut self, streams: &mut [Stream], prepared: &Records) -> Result<()> {
        let (mut batches, mut sent, mut bytes_left) = (Vec::new(), Vec::new(), REQUEST_BYTES_MAX);
        while let Some(&index) = self.ready.front() {
            let stream = streams.get_mut(index).context("an unknown stream")?;
            // A record above the limit is sent alone.
            let records = prepared.fitting(bytes_left).max(batches.is_empty().into()).min(stream.waiting);
            if records == 0 {
                break;
            }
            let batch = prepared.idempotent(records, self.identity, stream.sent)?;
            stream.sent += records;
            stream.waiting -= records;
            bytes_left = bytes_left.saturating_sub(batch.len());
            sent.push(SentBatch { stream: index, records, bytes: batch.len() });
            batches.push((stream.partition, batch));
            self.ready.pop_front();
            if stream.waiting > 0 {
                self.ready.push_back(index);
                break;
            }
        }
        produce::queue(&mut self.route, &batches);
        self.in_flight.push_back(sent);
        Ok(())
    }
}
