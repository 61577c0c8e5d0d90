//! `make soak`: checks that memory, descriptors and latency of three nodes stay flat at half their maximum rate.

mod features;

use std::{
    fs,
    io::{BufRead as _, BufReader},
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::Stdio,
    time::{Duration, UNIX_EPOCH},
};

use quorate_tests::{
    cluster::{Backend, Cluster},
    command::Background,
};
use serde::{Deserialize, Serialize};

use self::features::FeatureLoad;
use crate::{
    generator::{self, Figures, P50, P99, RECORDS, UNDELIVERED},
    machine, median, memory_mib,
    options::Options,
    output, resident,
};

const DURATION: Duration = Duration::from_hours(1);
/// The slowest counts. A virtual disk may start with twice the speed that it sustains, and half of that would saturate it.
const PROBES: usize = 5;
const SAMPLE_SECONDS: f64 = 10.0;
const DISK_BYTES_MAX: u64 = 10_000_000_000;
/// A broker frees deleted segments in steps, for up to four minutes.
const DELETION_TIME_MAX: Duration = Duration::from_mins(5);
/// Each of 18 replicas keeps 256 MiB and a segment: 6 GB.
const CONFIGS: &str = "log.retention.bytes=268435456\nlog.segment.bytes=67108864\n\
    log.retention.check.interval.ms=1000\nlog.segment.delete.delay.ms=1000\n";
const TOPIC_ARGS: &str = "--topic soak --partitions 6 --replicas 3 --record-bytes 1000";

pub(crate) const ELAPSED: &str = "elapsed_seconds";
const MEMORY: &str = "memory_mib";
const DESCRIPTORS: &str = "descriptors";
/// By node. Resident memory also has the pages of files, whose eviction hides a leak.
const ANONYMOUS: [&str; 3] = ["node_1_anonymous_mib", "node_2_anonymous_mib", "node_3_anonymous_mib"];

/// The start and the end of a trend, in minutes of an hour. A soak of another length has the same shares.
type Periods = [Range<usize>; 2];
/// The logs grow to their retention for six minutes.
const AFTER_RETENTION: Periods = [6..24, 42..60];
/// The arenas of glibc grow for 25 minutes, although the live heap is flat.
const AFTER_ARENAS: Periods = [25..35, 50..60];
const SAMPLES_MIN: usize = 9;

/// A figure is flat if it ends below `factor` times its start, plus `margin`.
pub(crate) struct Check {
    pub(crate) figure: &'static str,
    pub(crate) title: &'static str,
    periods: Periods,
    factor: f64,
    margin: f64,
}

/// The plot shows the first four.
pub(crate) const CHECKS: [Check; 7] = [
    Check {
        figure: MEMORY,
        title: "memory of the largest node, MiB",
        periods: AFTER_ARENAS,
        factor: 1.1,
        margin: 2.0,
    },
    Check {
        figure: DESCRIPTORS,
        title: "most descriptors of a node",
        periods: AFTER_RETENTION,
        factor: 1.05,
        margin: 4.0,
    },
    Check { figure: P50, title: "p50 ms", periods: AFTER_RETENTION, factor: 1.5, margin: 0.0 },
    Check { figure: P99, title: "p99 ms", periods: AFTER_RETENTION, factor: 1.5, margin: 0.0 },
    leak_check(ANONYMOUS[0], "anonymous memory of node 1, MiB"),
    leak_check(ANONYMOUS[1], "anonymous memory of node 2, MiB"),
    leak_check(ANONYMOUS[2], "anonymous memory of node 3, MiB"),
];

const fn leak_check(figure: &'static str, title: &'static str) -> Check {
    Check { figure, title, periods: AFTER_ARENAS, factor: 1.0, margin: 3.0 }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Soak {
    pub(crate) machine: String,
    pub(crate) records_per_second: f64,
    pub(crate) disk_bytes_max: u64,
    pub(crate) samples: Vec<Figures>,
    pub(crate) failure: Option<String>,
}

/// The medians of the two periods of a check.
pub(crate) struct Trend {
    pub(crate) start: f64,
    pub(crate) end: f64,
    pub(crate) allowed: f64,
}

pub(crate) fn run(options: &Options) -> Soak {
    let (duration, probes, probe_seconds) =
        if options.is_smoke { (Duration::from_secs(30), 1, 1) } else { (DURATION, PROBES, 40) };
    let seconds = options.time.unwrap_or(duration).as_secs_f64();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (_bucket, configs) = features::start_bucket(directory.path());
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, &(configs + CONFIGS));
    cluster.wait_ready();
    let mut features = FeatureLoad::start(&cluster);
    // Retention starts after 2 GB. Most of a probe must follow, because deletions slow the disk.
    let probe = format!("produce {TOPIC_ARGS} --seconds {probe_seconds} --max-bytes 6000000000");
    let measure =
        |_| generator::figures(&output(&mut generator::command(&probe, &cluster.bootstrap())))[RECORDS];
    let rates = Vec::from_iter((0..probes).map(measure));
    let maximum = rates.iter().copied().fold(f64::INFINITY, f64::min);
    let mut soak =
        Soak { machine: machine::describe(), records_per_second: (maximum / 2.0).round(), ..Soak::default() };
    println!("soak: {seconds} s at half of {maximum:.0} records/s, the lowest of {rates:.0?}");
    soak.failure =
        soak.sample(&mut cluster, &mut features, seconds).and_then(|()| features.finish(&mut cluster)).err();
    if soak.failure.is_some() {
        eprintln!("{}", cluster.logs());
    }
    soak
}

impl Soak {
    pub(crate) fn verdict(&self) -> Result<(), String> {
        self.failure.clone().map_or(Ok(()), Err)?;
        if self.samples.len() < SAMPLES_MIN {
            return Err("too few samples".to_owned());
        }
        for (check, Trend { start, end, allowed }) in self.trends() {
            if end > allowed {
                return Err(format!("{} grew from {start:.1} to {end:.1}", check.title));
            }
        }
        Ok(())
    }

    /// Leaves out the figures that a stored soak lacks.
    pub(crate) fn trends(&self) -> impl Iterator<Item = (Check, Trend)> {
        CHECKS.into_iter().filter_map(|check| {
            let [start, end] = check.periods.clone().map(|period| self.median_in(period, check.figure));
            let (start, end) = start.zip(end)?;
            let allowed = start * check.factor + check.margin;
            Some((check, Trend { start, end, allowed }))
        })
    }

    fn median_in(&self, period: Range<usize>, figure: &str) -> Option<f64> {
        let at = |minute: usize| self.samples.len() * minute / 60;
        let samples = &self.samples[at(period.start)..at(period.end)];
        let mut values: Vec<f64> = samples.iter().filter_map(|sample| sample.get(figure).copied()).collect();
        values.sort_by(f64::total_cmp);
        (!values.is_empty()).then(|| median(&values))
    }

    fn sample(
        &mut self,
        cluster: &mut Cluster,
        features: &mut FeatureLoad,
        seconds: f64,
    ) -> Result<(), String> {
        let (rate, interval) = (self.records_per_second, SAMPLE_SECONDS.min(seconds / 16.0));
        let bytes = rate * seconds * 2000.0;
        let args = format!(
            "latency {TOPIC_ARGS} --rate {rate} --seconds {seconds} --interval {interval} --max-bytes {bytes}"
        );
        let mut command = generator::command(&args, &cluster.bootstrap());
        let mut client = Background(command.stdout(Stdio::piped()).spawn().expect("quorate-load"));
        let pids = [1, 2, 3].map(|id| cluster.node(id).pid());
        let largest = |of: fn(u32) -> f64| pids.map(of).into_iter().fold(0.0, f64::max);
        for line in BufReader::new(client.0.stdout.take().expect("a pipe")).lines().map_while(Result::ok) {
            features.check_running()?;
            let mut sample = generator::figures(&line);
            match sample.get(UNDELIVERED) {
                Some(0.0) => return Ok(()),
                Some(records) => return Err(format!("{records} records were not delivered")),
                None => sample.retain(|name, _| [ELAPSED, P50, P99].contains(&name.as_str())),
            }
            for (figure, pid) in ANONYMOUS.into_iter().zip(pids) {
                sample.insert(figure.to_owned(), memory_mib(pid, "RssAnon").ok_or("a node has exited")?);
            }
            sample.insert(MEMORY.to_owned(), largest(|pid| resident(pid).0));
            sample.insert(
                DESCRIPTORS.to_owned(),
                largest(|pid| fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count) as f64),
            );
            println!("  {sample:.1?}");
            self.samples.push(sample);
            self.disk_bytes_max =
                self.disk_bytes_max.max(retained_bytes(cluster.directory(), DELETION_TIME_MAX));
            if self.disk_bytes_max > DISK_BYTES_MAX {
                return Err(format!("the logs take {} bytes despite their retention", self.disk_bytes_max));
            }
        }
        Err("the generator ended with an error".to_owned())
    }
}

/// The allocated bytes, without the files that were renamed for their deletion within `grace`.
fn retained_bytes(path: &Path, grace: Duration) -> u64 {
    let Ok(metadata) = path.symlink_metadata() else { return 0 };
    if metadata.is_dir() {
        return fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| retained_bytes(&entry.path(), grace))
            .sum();
    }
    let changed = UNIX_EPOCH + Duration::from_secs(metadata.ctime().unsigned_abs());
    let is_deleted = path.extension().is_some_and(|extension| extension == "deleted");
    if is_deleted && changed.elapsed().unwrap_or_default() < grace { 0 } else { metadata.blocks() * 512 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All other figures are constant.
    fn soak(figure: &str, value: fn(u32) -> u32) -> Soak {
        let sample = |at| {
            CHECKS
                .map(|check| {
                    (check.figure.to_owned(), if check.figure == figure { value(at).into() } else { 50.0 })
                })
                .into()
        };
        Soak { samples: (0..180).map(sample).collect(), ..Soak::default() }
    }

    #[test]
    fn steady_growth_of_any_figure_fails() {
        for check in CHECKS {
            assert!(soak(check.figure, |at| 50 + at).verdict().unwrap_err().contains(check.title));
        }
    }

    #[test]
    fn a_leak_of_nine_mebibytes_an_hour_on_any_node_fails() {
        for figure in ANONYMOUS {
            assert!(soak(figure, |at| 45 + at / 20).verdict().is_err());
        }
    }

    #[test]
    fn growth_at_the_start_and_single_peaks_pass() {
        for figure in [MEMORY, ANONYMOUS[0]] {
            assert_eq!(soak(figure, |at| at.min(75)).verdict(), Ok(()));
        }
        assert_eq!(soak(P99, |at| if at > 175 { 900 } else { 50 }).verdict(), Ok(()));
    }

    #[test]
    fn a_deleted_segment_counts_once_it_is_overdue() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["0.log.deleted", "1.log"] {
            fs::write(directory.path().join(name), vec![1; 65_536]).unwrap();
        }
        let [recent, overdue] =
            [DELETION_TIME_MAX, Duration::ZERO].map(|grace| retained_bytes(directory.path(), grace));
        assert!(0 < recent && recent < overdue, "{recent}, {overdue}");
    }

    #[test]
    fn a_soak_that_ends_early_fails() {
        assert!(Soak::default().verdict().is_err());
        assert!(Soak { failure: Some("error".to_owned()), ..soak(P50, |_| 50) }.verdict().is_err());
    }
}
