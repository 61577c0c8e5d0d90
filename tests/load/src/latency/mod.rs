//! An open-loop run: records are due on a fixed schedule, however slow the server is. One thread runs the producers and a
//! consumer for each leader. The consumer identifies records by producer id and sequence number.

mod producer;
mod schedule;

use std::{
    collections::HashMap,
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use self::{
    producer::{Producer, REQUEST_BYTES_MAX, Stream},
    schedule::{Schedule, Stage, records_in},
};
use crate::{
    cluster::Cluster,
    connection::{Connection, Poller},
    fetch::{PARTITION_BYTES_MAX, Session},
    options::Latency,
    produce::{Records, sequence},
    report::{Report, Usage, Volume},
};

/// A short slice lets the generator keep its schedule on cores that it shares with the server.
const TIME_SLICE: Duration = Duration::from_micros(100);

/// Set for `--until-eof`.
static IS_INPUT_CLOSED: AtomicBool = AtomicBool::new(false);

pub(crate) fn run(options: &Latency) -> Result<Report> {
    let common = &options.common;
    let bytes =
        records_in(common.lead_in + common.seconds, options.rate).saturating_mul(options.record_bytes);
    ensure!(bytes <= common.max_bytes, "the schedule has {bytes} bytes of values: raise --max-bytes");
    // If the kernel refuses, the reported lateness shows the effect.
    let _ = quorate_os::set_time_slice(TIME_SLICE);
    let (mut run, mut poller) = Run::connect(options)?;
    let schedule = run.schedule;
    let (count_from, end) = (schedule.due(schedule.lead_in), schedule.due(schedule.total));
    if options.until_eof {
        thread::spawn(|| {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            IS_INPUT_CLOSED.store(true, Relaxed);
        });
    }
    run.drive(&mut poller, count_from, |_| false)?;
    let start = Usage::now(&common.pids)?;
    let mut elapsed = Duration::ZERO;
    while let Some(interval) = options.interval
        && elapsed + interval <= common.seconds
    {
        elapsed += interval;
        run.drive(&mut poller, count_from + elapsed, |_| false)?;
        let line = Report::new("interval")
            .with("elapsed_seconds", elapsed.as_secs_f64())
            .with("records", run.acknowledged.interval.count());
        run.stages().fold(line, |line, stage| stage.end_interval(line)).print()?;
    }
    run.drive(&mut poller, end, |_| IS_INPUT_CLOSED.load(Relaxed))?;
    let total = run.released.passed;
    run.stages().for_each(|stage| stage.end_at(total));
    let deadline = schedule.due(total) + common.timeout;
    run.drive(&mut poller, deadline, |run| run.acknowledged.is_complete() && run.delivered.is_complete())?;
    let now = Instant::now();
    let report = Report::of_run("latency", run.volume, &start, &Usage::now(&common.pids)?)
        .with("connections", run.producers.len())
        .with("unacknowledged", run.acknowledged.expire(now))
        .with("undelivered", run.delivered.expire(now));
    Ok(run.stages().fold(report, |report, stage| stage.end_run(report)))
}

struct Run {
    schedule: Schedule,
    prepared: Records,
    producers: Vec<Producer>,
    consumers: Vec<(Connection, Session)>,
    streams: Vec<Stream>,
    /// Indexes of `streams` by producer id and partition.
    stream_of: HashMap<(i64, i32), usize>,
    released: Stage,
    acknowledged: Stage,
    delivered: Stage,
    volume: Volume,
}

impl Run {
    fn connect(options: &Latency) -> Result<(Self, Poller)> {
        let prepared =
            Records::prepare(REQUEST_BYTES_MAX.div_ceil(options.record_bytes), options.record_bytes)?;
        let cluster = Cluster::discover(&options.common)?;
        let (mut producers, mut consumers) = (Vec::new(), Vec::new());
        for mut route in cluster.connect(options.common.connections)? {
            let identity = cluster.init_producer(&mut route.connection)?;
            producers.push(Producer::new(route, identity));
        }
        for route in cluster.connect(1)? {
            let session = Session::new(&route, PARTITION_BYTES_MAX, |partition| partition.offsets.end);
            consumers.push((route.connection, session));
        }
        // Consecutive records go to different producers.
        let (mut streams, mut stream_of) = (Vec::new(), HashMap::new());
        for turn in 0..producers.iter().map(|producer| producer.route.partitions.len()).max().unwrap_or(0) {
            for (index, producer) in producers.iter().enumerate() {
                let Some(partition) = producer.route.partitions.get(turn) else { continue };
                stream_of.insert((producer.identity.0.0, partition.index), streams.len());
                streams.push(Stream { producer: index, partition: partition.index, sent: 0, waiting: 0 });
            }
        }
        let producing = producers.iter().map(|producer| &producer.route.connection);
        let poller = Poller::new(&mut consumers.iter().map(|(connection, _)| connection).chain(producing))?;
        let schedule = Schedule::starting_now(options, streams.len());
        let run = Self {
            schedule,
            prepared,
            producers,
            consumers,
            streams,
            stream_of,
            released: Stage::new("lateness_us", schedule),
            acknowledged: Stage::new("acknowledged_us", schedule),
            delivered: Stage::new("end_to_end_us", schedule),
            volume: Volume::default(),
        };
        Ok((run, poller))
    }

    fn stages(&mut self) -> impl Iterator<Item = &mut Stage> {
        [&mut self.released, &mut self.acknowledged, &mut self.delivered].into_iter()
    }

    fn drive(&mut self, poller: &mut Poller, until: Instant, is_done: fn(&Self) -> bool) -> Result<()> {
        while Instant::now() < until && !is_done(self) {
            let timer =
                if self.released.is_complete() { until } else { self.schedule.timer(self.released.passed) };
            let ready = poller.wait(timer.min(until))?;
            if Instant::now() >= timer {
                self.release()?;
            }
            for index in ready {
                match index.checked_sub(self.consumers.len()).and_then(|index| self.producers.get_mut(index))
                {
                    Some(producer) => {
                        self.volume += producer.receive(&mut self.acknowledged)?;
                        producer.send(&mut self.streams, &self.prepared)?;
                    }
                    None => self.consume(index)?,
                }
            }
        }
        self.release()
    }

    /// Passes the records that are due to their producers.
    fn release(&mut self) -> Result<()> {
        let (now, mut woken) = (Instant::now(), Vec::new());
        while !self.released.is_complete() && self.schedule.due(self.released.passed) <= now {
            let index = self.released.passed % self.streams.len();
            self.released.pass(index, 1, now);
            let stream = self.streams.get_mut(index).context("an unknown stream")?;
            stream.waiting += 1;
            if stream.waiting == 1 {
                let ready =
                    &mut self.producers.get_mut(stream.producer).context("an unknown producer")?.ready;
                woken.extend(ready.is_empty().then_some(stream.producer));
                ready.push_back(index);
            }
        }
        for index in woken {
            self.producers
                .get_mut(index)
                .context("an unknown producer")?
                .send(&mut self.streams, &self.prepared)?;
        }
        Ok(())
    }

    fn consume(&mut self, index: usize) -> Result<()> {
        let (connection, session) = self.consumers.get_mut(index).context("an unknown consumer")?;
        while let Some(response) = connection.receive()? {
            let now = Instant::now();
            session.advance(&response.body, &mut |partition, batch| {
                if let Some(&stream) = self.stream_of.get(&(batch.producer_id.0, partition)) {
                    let (found, expected) = (batch.base_sequence, sequence(self.delivered.passed_in(stream)));
                    ensure!(found == expected, "partition {partition} lost or repeated records: sequence {found} instead of {expected}");
                    let (count, sent) = (batch.count.try_into()?, self.streams.get(stream).map_or(0, |stream| stream.sent));
                    ensure!(self.delivered.passed_in(stream) + count <= sent, "partition {partition} has records that were not sent");
                    self.delivered.pass(stream, count, now);
                }
                Ok(batch.next_offset())
            })?;
        }
        if connection.in_flight() == 0 {
            session.queue(connection);
        }
        connection.flush()
    }
}
