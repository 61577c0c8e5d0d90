//! Prometheus's standard metrics of a process. They are left out on a system without Linux's `/proc`.

use std::{fmt, fs};

use prometheus_client::encoding::DescriptorEncoder;

use super::encoding::{counter, gauge};

/// `USER_HZ`, the unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let (Some(bytes), Some(seconds)) = (resident_bytes(), cpu_seconds()) else { return Ok(()) };
    gauge(encoder, "process_resident_memory_bytes", "Resident memory of the process", bytes)?;
    counter(encoder, "process_cpu_seconds", "User and system CPU time of the process", seconds)
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let kibibytes: u64 = status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}

fn cpu_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // `utime` and `stime` are the 12th and 13th field after the command, which may contain spaces.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: Option<f64> = times.map(|ticks| ticks.parse::<f64>().ok()).sum();
    Some(ticks? / TICKS_PER_SECOND)
}
