//! Reads the counters of the machine and of processes, and waits until the machine is quiet.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use quorate_tests::cluster::wait_within;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::cpu_seconds;

/// The load of other programs above which no measurement starts.
const BUSY_CORES_MAX: f64 = 0.15;
const BUSY_SAMPLE_TIME: Duration = Duration::from_secs(2);
const QUIET_SAMPLE_TIME: Duration = Duration::from_millis(40);
const QUIET_DISK_TIME: Duration = Duration::from_millis(300);
const QUIET_DISK_TIMEOUT: Duration = Duration::from_secs(10);
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// The seconds of all cores since the start of the machine.
#[derive(Clone, Copy)]
pub(crate) struct MachineCpu {
    /// Includes kernel threads and interrupts.
    pub(crate) busy: f64,
    /// Withheld by the host of a virtual machine.
    pub(crate) stolen: f64,
    waiting_for_disk: f64,
}

impl MachineCpu {
    pub(crate) fn now() -> Self {
        Self::parse(&read("/proc/stat"), tick_seconds())
    }

    fn parse(stat: &str, tick: f64) -> Self {
        let ticks: Vec<f64> = stat.split_whitespace().skip(1).take(8).flat_map(str::parse).collect();
        let [user, nice, system, _, iowait, irq, softirq, steal] = ticks.try_into().expect("/proc/stat");
        Self {
            busy: (user + nice + system + irq + softirq) * tick,
            stolen: steal * tick,
            waiting_for_disk: iowait * tick,
        }
    }

    fn check_idle_since(self, before: Self, time: Duration) -> Result<(), String> {
        let used = |cpu: Self| cpu.busy + cpu.stolen + cpu.waiting_for_disk;
        let cores = (used(self) - used(before)) / time.as_secs_f64();
        if cores > BUSY_CORES_MAX {
            return Err(format!(
                "the machine is busy: {cores:.2} cores are in use, and {BUSY_CORES_MAX} are allowed; stop other programs"
            ));
        }
        Ok(())
    }
}

/// Refuses a busy machine. The load average would still contain the build, whose write-back gets a few attempts to end.
pub(crate) fn check_idle() -> Result<(), String> {
    let sample = || {
        rustix::fs::sync();
        let before = MachineCpu::now();
        thread::sleep(BUSY_SAMPLE_TIME);
        MachineCpu::now().check_idle_since(before, BUSY_SAMPLE_TIME)
    };
    sample().or_else(|_| sample()).or_else(|_| sample())
}

/// Refuses a directory in memory, as `/tmp` is in many distributions.
pub(crate) fn check_on_disk(directory: &Path) -> Result<(), String> {
    if rustix::fs::statfs(directory).is_ok_and(|file_system| file_system.f_type == TMPFS_MAGIC) {
        return Err(
            "the logs would be on a tmpfs, where an fsync does nothing: set TMPDIR=/var/tmp".to_owned()
        );
    }
    Ok(())
}

/// The CPU times of some processes at one moment.
pub(crate) struct ProcessCpu {
    pids: Vec<u32>,
    /// Seconds, exact to a nanosecond, by path. The flag marks the JIT compilers of a JVM.
    threads: BTreeMap<PathBuf, (f64, bool)>,
    /// Includes threads that have ended, and is exact to two clock ticks a process.
    coarse: f64,
}

/// CPU seconds in an interval.
pub(crate) struct Usage {
    pub(crate) total: f64,
    pub(crate) jit: f64,
}

impl ProcessCpu {
    pub(crate) fn now(pids: &[u32]) -> Self {
        let tasks = pids.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
        let threads = tasks.map(|task| task.path()).filter_map(|task| {
            let nanoseconds: f64 = read(task.join("schedstat")).split(' ').next()?.parse().ok()?;
            let is_jit = read(task.join("comm")).contains("CompilerThre");
            Some((task, (nanoseconds / 1e9, is_jit)))
        });
        Self {
            pids: pids.to_vec(),
            threads: threads.collect(),
            coarse: pids.iter().map(|pid| cpu_seconds(*pid)).sum(),
        }
    }

    /// The CPU seconds that the threads with this name have used since.
    pub(crate) fn used_by(&self, name: &str) -> f64 {
        let mut threads = Self::now(&self.pids).threads;
        threads.retain(|task, _| read(task.join("comm")).trim_end() == name);
        assert!(!threads.is_empty(), "no thread is named {name}");
        threads.iter().map(|(task, now)| now.0 - self.threads.get(task).map_or(0.0, |before| before.0)).sum()
    }

    pub(crate) fn used(&self) -> Usage {
        let (now, mut total, mut jit) = (Self::now(&self.pids), 0.0, 0.0);
        for (task, (seconds, is_jit)) in &now.threads {
            let used = seconds - self.threads.get(task).map_or(0.0, |before| before.0);
            total += used;
            jit += if *is_jit { used } else { 0.0 };
        }
        let coarse = now.coarse - self.coarse;
        let misses_ended_threads = coarse - total > 2.0 * tick_seconds() * self.pids.len() as f64;
        Usage { total: if misses_ended_threads { coarse } else { total }, jit }
    }
}

/// Waits until the processes are idle, for at most `timeout`.
pub(crate) fn wait_idle(pids: &[u32], timeout: Duration) {
    wait_within(timeout, || {
        let (begun, cpu) = (Instant::now(), ProcessCpu::now(pids));
        thread::sleep(QUIET_SAMPLE_TIME);
        (cpu.used().total < BUSY_CORES_MAX * begun.elapsed().as_secs_f64()).then_some(())
    });
}

/// Writes all dirty pages, and waits for the discards that follow a deletion.
pub(crate) fn drain_disks() {
    rustix::fs::sync();
    wait_within(QUIET_DISK_TIMEOUT, || {
        let before = read("/proc/diskstats");
        thread::sleep(QUIET_DISK_TIME);
        (read("/proc/diskstats") == before).then_some(())
    });
}

/// Child processes inherit the limit.
pub(crate) fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).expect("more descriptors");
}

/// Describes the date, the commit, the hardware and the software of a measurement.
pub(crate) fn describe() -> String {
    let field = |file: &str, name: &str| {
        let text = read(file);
        let line = text.lines().find(|line| line.starts_with(name));
        line.and_then(|line| line.split_once(':')).map_or("unknown", |(_, value)| value.trim()).to_owned()
    };
    let first_line = |program: &str, args: &[&str]| {
        let stdout = Command::new(program).args(args).output().map(|out| out.stdout).unwrap_or_default();
        String::from_utf8_lossy(&stdout).lines().next().unwrap_or("unknown").to_owned()
    };
    let memory_kib: f64 = field("/proc/meminfo", "MemTotal").trim_end_matches(" kB").parse().unwrap_or(0.0);
    format!(
        "{}, commit {}: {} {}cores of {}, {:.0} GiB, Linux {}, {}, {}",
        first_line("date", &["-u", "+%F"]),
        first_line("git", &["rev-parse", "--short", "HEAD"]),
        thread::available_parallelism().map_or(0, usize::from),
        if field("/proc/cpuinfo", "flags").contains("hypervisor") { "virtual " } else { "" },
        field("/proc/cpuinfo", "model name"),
        memory_kib / f64::from(1 << 20),
        first_line("uname", &["-r"]).split('-').next().unwrap_or_default(),
        first_line("findmnt", &["-no", "FSTYPE", "-T", &std::env::temp_dir().to_string_lossy()]),
        first_line("java", &["--version"]),
    )
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn tick_seconds() -> f64 {
    1.0 / rustix::param::clock_ticks_per_second() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_memory_is_refused() {
        assert!(check_on_disk(Path::new("/dev/shm")).is_err());
    }

    #[test]
    fn every_state_but_idle_makes_the_machine_busy() {
        let cpu = |ticks: [u32; 8]| {
            MachineCpu::parse(&format!("cpu  {} 0 0\ncpu0 1", ticks.map(|n| n.to_string()).join(" ")), 0.01)
        };
        for state in 0..8 {
            for (added, is_busy) in [(20, false), (40, state != 3)] {
                let mut ticks = [5000; 8];
                ticks[state] += added;
                let check = cpu(ticks).check_idle_since(cpu([5000; 8]), Duration::from_secs(2));
                assert_eq!(check.is_err(), is_busy, "{ticks:?}");
            }
        }
    }
}
