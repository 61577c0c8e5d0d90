//! Closed-loop runs: each response is followed by the next request. The time counts until the last response.

use std::{
    panic::resume_unwind,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use quorate_consensus::ids::Offset;

use crate::{
    cluster::{Cluster, Partition, Route, find},
    connection::Poller,
    fetch::Session,
    options::{Common, Fetch, Produce},
    produce::{self, Records},
    report::{Latencies, Report, Usage, Volume},
};

pub(crate) fn produce(options: &Produce) -> Result<Report> {
    let batch = Records::prepare(options.batch_records, options.record_bytes)?.batch;
    run("produce", &options.common, connect(&options.common)?, options.threads, &|_| {
        Ok(Box::new(Producer {
            batch: batch.clone(),
            records: options.batch_records,
            depth: options.depth,
            sent: 0,
        }))
    })
}

pub(crate) fn fetch(options: &Fetch) -> Result<Report> {
    run("fetch", &options.common, connect(&options.common)?, options.threads, &|route| {
        let session =
            Session::new(route, options.fetch_bytes.try_into()?, |partition| partition.offsets.start);
        let passes = options.passes.unwrap_or(usize::MAX);
        let passes_left = route
            .partitions
            .iter()
            .map(|partition| (partition.clone(), if partition.offsets.is_empty() { 0 } else { passes }));
        Ok(Box::new(Consumer { session, passes_left: passes_left.collect() }))
    })
}

fn connect(options: &Common) -> Result<Vec<Route>> {
    Cluster::discover(options)?.connect(options.connections)
}

/// The requests of one connection. `bytes_left` is the rest of `--max-bytes`, which all connections share.
pub(crate) trait Workload: Send {
    /// Queues as many requests as may be in flight.
    fn queue(&mut self, route: &mut Route, bytes_left: &AtomicUsize);

    fn complete(&mut self, response: &Bytes, bytes_left: &AtomicUsize) -> Result<Volume>;
}

struct Producer {
    batch: Bytes,
    records: usize,
    depth: usize,
    sent: usize,
}

impl Workload for Producer {
    fn queue(&mut self, route: &mut Route, bytes_left: &AtomicUsize) {
        while route.connection.in_flight() < self.depth
            && let Some(&Partition { index, .. }) = route.partitions.get(self.sent % route.partitions.len())
            && bytes_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(self.batch.len())).is_ok()
        {
            produce::queue(route, &[(index, self.batch.clone())]);
            self.sent += 1;
        }
    }

    fn complete(&mut self, response: &Bytes, _: &AtomicUsize) -> Result<Volume> {
        produce::check_response(response, 1)?;
        Ok(Volume { requests: 1, records: self.records, bytes: self.batch.len() })
    }
}

struct Consumer {
    session: Session,
    passes_left: Vec<(Partition, usize)>,
}

impl Workload for Consumer {
    fn queue(&mut self, route: &mut Route, bytes_left: &AtomicUsize) {
        if route.connection.in_flight() == 0
            && bytes_left.load(Relaxed) > 0
            && self.passes_left.iter().any(|(_, left)| *left > 0)
        {
            self.session.queue(&mut route.connection);
        }
    }

    fn complete(&mut self, response: &Bytes, bytes_left: &AtomicUsize) -> Result<Volume> {
        let mut volume = Volume { requests: 1, ..Volume::default() };
        self.session.advance(response, &mut |index, batch| {
            volume += Volume { requests: 0, records: batch.count.try_into()?, bytes: batch.size_bytes };
            let (partition, left) = find(&mut self.passes_left, index, |(partition, _)| partition.index)?;
            let at_end = batch.next_offset().0 >= partition.offsets.end;
            *left = left.saturating_sub(at_end.into());
            Ok(if at_end && *left > 0 { Offset(partition.offsets.start) } else { batch.next_offset() })
        })?;
        bytes_left.update(Relaxed, Relaxed, |left| left.saturating_sub(volume.bytes));
        Ok(volume)
    }
}

struct Bounds {
    count_from: Instant,
    send_until: Instant,
    deadline: Instant,
    bytes_left: AtomicUsize,
}

type Client = (Route, Box<dyn Workload>);

pub(crate) fn run(
    mode: &str,
    options: &Common,
    routes: Vec<Route>,
    threads: usize,
    workload: &dyn Fn(&Route) -> Result<Box<dyn Workload>>,
) -> Result<Report> {
    let mut clients = Vec::new();
    for route in routes {
        let workload = workload(&route)?;
        clients.push((route, workload));
    }
    let connections = clients.len();
    let mut start = Usage::now(&options.pids)?;
    let count_from = Instant::now() + options.lead_in;
    let send_until = count_from + options.seconds;
    let bounds = Bounds {
        count_from,
        send_until,
        deadline: send_until + options.timeout,
        bytes_left: options.max_bytes.into(),
    };
    let (mut volume, mut latencies) = (Volume::default(), Latencies::default());
    thread::scope(|scope| {
        let shares = clients.chunks_mut(connections.div_ceil(threads));
        let threads: Vec<_> = shares.map(|share| scope.spawn(|| drive(share, &bounds))).collect();
        if !options.lead_in.is_zero() {
            thread::sleep(count_from.saturating_duration_since(Instant::now()));
            start = Usage::now(&options.pids)?;
        }
        for thread in threads {
            let counted = thread.join().unwrap_or_else(|panic| resume_unwind(panic))?;
            volume += counted.0;
            latencies.merge(&counted.1);
        }
        anyhow::Ok(())
    })?;
    ensure!(
        volume.records > 0,
        "no record was counted: the topic is empty, or --max-bytes or --passes is too small"
    );
    let report = Report::of_run(mode, volume, &start, &Usage::now(&options.pids)?);
    Ok(report.with("connections", connections).with("request_us", latencies.summary()))
}

fn drive(clients: &mut [Client], bounds: &Bounds) -> Result<(Volume, Latencies)> {
    let mut poller = Poller::new(&mut clients.iter().map(|(route, _)| &route.connection))?;
    let (mut volume, mut latencies, mut in_flight) = (Volume::default(), Latencies::default(), 0);
    for (route, workload) in &mut *clients {
        workload.queue(route, &bounds.bytes_left);
        in_flight += route.connection.in_flight();
    }
    while in_flight > 0 {
        ensure!(Instant::now() < bounds.deadline, "{in_flight} requests have no response within --timeout");
        for index in poller.wait(bounds.deadline)? {
            let (route, workload) = clients.get_mut(index).context("an unknown connection")?;
            in_flight -= route.connection.in_flight();
            while let Some(response) = route.connection.receive()? {
                let (now, completed) =
                    (Instant::now(), workload.complete(&response.body, &bounds.bytes_left)?);
                if now >= bounds.count_from {
                    volume += completed;
                    latencies.record(now - response.requested_at);
                }
            }
            if Instant::now() < bounds.send_until {
                workload.queue(route, &bounds.bytes_left);
            }
            route.connection.flush()?;
            in_flight += route.connection.in_flight();
        }
    }
    Ok((volume, latencies))
}
