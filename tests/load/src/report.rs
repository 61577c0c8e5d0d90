//! Measurements and their JSON.

use std::{
    fs,
    io::{self, Write as _},
    ops::AddAssign,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use hdrhistogram::Histogram;
use serde_json::{Map, Value};

/// A histogram of microseconds with three significant digits.
pub(crate) struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        // Twelve days are longer than any run.
        Self(Histogram::new_with_max(1 << 40, 3).expect("valid bounds"))
    }
}

impl Latencies {
    pub(crate) fn record(&mut self, latency: Duration) {
        self.0.saturating_record(latency.as_micros() as u64);
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.0 += &other.0;
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.len()
    }

    pub(crate) fn summary(&self) -> Value {
        let mut summary = Report(Map::new()).with("count", self.count()).with("mean", self.0.mean().round());
        for (name, quantile) in [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p999", 0.999), ("max", 1.0)] {
            summary = summary.with(name, self.0.value_at_quantile(quantile));
        }
        summary.0.into()
    }
}

/// Acknowledged or fetched data.
#[derive(Clone, Copy, Default)]
pub(crate) struct Volume {
    pub(crate) requests: usize,
    pub(crate) records: usize,
    /// The size of the record batches.
    pub(crate) bytes: usize,
}

impl AddAssign for Volume {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

/// The CPU seconds used up to an instant.
pub(crate) struct Usage {
    at: Instant,
    client: f64,
    servers: Option<f64>,
    /// Time in which the hypervisor did not run this machine.
    steal: f64,
}

impl Usage {
    pub(crate) fn now(pids: &[String]) -> Result<Self> {
        let process = |pid: &str| stat_seconds(&format!("/proc/{pid}/stat"), &[11, 12]);
        let mut servers = None;
        for pid in pids {
            *servers.get_or_insert(0.0) += process(pid)?;
        }
        Ok(Self {
            at: Instant::now(),
            client: process("self")?,
            servers,
            steal: stat_seconds("/proc/stat", &[8])?,
        })
    }
}

/// Sums fields of clock ticks, which are numbered from the end of the process name if there is one.
fn stat_seconds(path: &str, fields: &[usize]) -> Result<f64> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {path:?}"))?;
    let (text, mut ticks) = (text.rsplit(')').next().unwrap_or_default(), 0);
    for field in fields {
        ticks += text.split_ascii_whitespace().nth(*field).unwrap_or_default().parse::<u64>()?;
    }
    Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// One line of output.
pub(crate) struct Report(Map<String, Value>);

impl Report {
    pub(crate) fn new(mode: &str) -> Self {
        Self(Map::new()).with("mode", mode)
    }

    pub(crate) fn of_run(mode: &str, volume: Volume, start: &Usage, end: &Usage) -> Self {
        let seconds = (end.at - start.at).as_secs_f64();
        let servers = end.servers.zip(start.servers).map(|(end, start)| end - start);
        let round = |value: f64| (value * 1e4).round() / 1e4;
        Self::new(mode)
            .with("seconds", round(seconds))
            .with("requests", volume.requests)
            .with("records", volume.records)
            .with("bytes", volume.bytes)
            .with("requests_per_second", round(volume.requests as f64 / seconds))
            .with("records_per_second", round(volume.records as f64 / seconds))
            .with("megabytes_per_second", round(volume.bytes as f64 / 1e6 / seconds))
            .with("client_cpu_seconds", round(end.client - start.client))
            .with("server_cpu_seconds", servers.map(round))
            .with(
                "server_cpu_seconds_per_gigabyte",
                servers.map(|cpu| round(cpu * 1e9 / volume.bytes as f64)),
            )
            .with("steal_seconds", round(end.steal - start.steal))
    }

    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.insert(name.to_owned(), value.into());
        self
    }

    pub(crate) fn print(self) -> Result<()> {
        Ok(writeln!(io::stdout(), "{}", Value::from(self.0))?)
    }
}
