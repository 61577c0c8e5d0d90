//! Counts the system calls of running nodes with `strace`, and their allocations with a preloaded library.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Read as _,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

use quorate_tests::cluster::{Cluster, program, run, wait_for};

use super::TIMEOUT;

/// Prefixes of the names of the threads that work for a Produce or Fetch. The others follow timers.
const THREADS: [&str; 5] = ["network-", "replica-fetcher", "wal-", "sync-", "tokio-"];

/// Omits the calls whose number depends on the scheduler, the allocator and the clock source. `write` wakes an event loop.
const TRACED: &str = "trace=!/^epoll_p?wait,futex,sched_yield,write,restart_syscall,%memory,%clock";

/// Linux's `PID_MAX_LIMIT`.
const THREAD_IDS: u64 = 1 << 22;
const COUNTER_BYTES: u64 = 16;

/// The work of all nodes.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) calls: Vec<String>,
    pub(super) allocations: u64,
    pub(super) allocated_bytes: u64,
}

pub(super) struct Meter {
    pids: Vec<u32>,
    counters: File,
    strace: Child,
    trace: File,
}

impl Meter {
    /// Starts the nodes of a prepared cluster.
    pub(super) fn start(cluster: &mut Cluster) -> Self {
        let [counters, library, trace, log] =
            ["counters", "allocations.so", "trace", "strace.log"].map(|name| cluster.directory().join(name));
        build_library(&library, &counters);
        let counters = File::create_new(counters).expect("a new file");
        counters.set_len(THREAD_IDS * COUNTER_BYTES).expect("a sparse file");
        let mut pids = Vec::new();
        for id in cluster.ids() {
            let node = cluster.node(id);
            node.preload(&library);
            node.start();
            pids.push(node.pid());
        }
        cluster.wait_ready();
        let mut strace = program("strace");
        // A filter on the status keeps each call on one line.
        strace
            .args(["-f", "-e", TRACED, "-e", "raw=all", "-e", "status=successful,failed", "-o"])
            .arg(&trace);
        strace
            .args(pids.iter().map(|pid| format!("-p{pid}")))
            .stderr(File::create(&log).expect("a new file"));
        let trace = File::create_new(trace).expect("a new file");
        let meter = Self { pids, counters, trace, strace: strace.spawn().expect("strace") };
        wait_for("strace", TIMEOUT, || {
            let log = fs::read_to_string(&log).ok()?;
            meter.pids.iter().all(|pid| log.contains(&format!("Process {pid} attached"))).then_some(())
        });
        meter
    }

    /// Returns the work from the start of `request` until the nodes are idle again.
    pub(super) fn measure(&mut self, request: impl FnOnce()) -> Work {
        let threads = self.threads();
        let [allocations, bytes] = self.allocations(&threads);
        self.read_trace();
        request();
        wait_for("idle threads", TIMEOUT, || {
            std::thread::sleep(Duration::from_millis(1));
            threads.values().all(|thread| is_idle(thread)).then_some(())
        });
        let [allocations_after, bytes_after] = self.allocations(&threads);
        let trace = self.read_trace();
        Work {
            calls: threads.keys().flat_map(|thread| calls(&trace, *thread)).collect(),
            allocations: allocations_after - allocations,
            allocated_bytes: bytes_after - bytes,
        }
    }

    /// Returns the ids of the counted threads, with their directories in `/proc`.
    fn threads(&self) -> BTreeMap<u64, PathBuf> {
        let all = self
            .pids
            .iter()
            .flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).expect("a running node"));
        let counted = |entry: fs::DirEntry| {
            let name = fs::read_to_string(entry.path().join("comm")).ok()?;
            let id = entry.file_name().to_str()?.parse().ok()?;
            THREADS.iter().any(|prefix| name.starts_with(prefix)).then(|| (id, entry.path()))
        };
        all.flatten().filter_map(counted).collect()
    }

    /// Returns the number and the bytes of the allocations so far.
    fn allocations(&self, threads: &BTreeMap<u64, PathBuf>) -> [u64; 2] {
        let read = |position| {
            let mut counter = [0; 8];
            self.counters.read_exact_at(&mut counter, position).expect("a counter");
            u64::from_ne_bytes(counter)
        };
        [0, 8].map(|field| threads.keys().map(|thread| read(thread * COUNTER_BYTES + field)).sum())
    }

    fn read_trace(&mut self) -> String {
        let mut lines = String::new();
        self.trace.read_to_string(&mut lines).expect("the trace");
        lines
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}

fn build_library(library: &Path, counters: &Path) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clusters/request_costs/allocations.c");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", &format!("-DCOUNTERS={counters:?}"), "-o"]).arg(library).arg(source);
    let built = run(&mut cc, "", TIMEOUT);
    assert!(built.ok, "{built:?}");
}

/// True if a thread waits for an event or has ended.
fn is_idle(thread: &Path) -> bool {
    fs::read_to_string(thread.join("stat")).ok().is_none_or(|stat| stat.contains(") S "))
}

/// Returns the names of a thread's calls. A transfer counts once, however often a full or empty socket interrupts it.
fn calls(trace: &str, thread: u64) -> Vec<String> {
    let (prefix, mut names, mut interrupted) = (format!("{thread} "), Vec::new(), None);
    for line in trace.lines().filter_map(|line| line.strip_prefix(&prefix)) {
        let Some((call, result)) = line.rsplit_once(" = ") else { continue };
        let words: Vec<&str> = call.split(['(', ',', ')']).map(str::trim).collect();
        let (name, socket, is_partial) = match *words {
            [name @ ("recvfrom" | "sendto"), socket, _, length, ..]
            | [name @ "sendfile", socket, _, _, length, ..] => (name, socket, result != length),
            [name, ..] => (name, "", false),
            [] => continue,
        };
        if interrupted != Some((name, socket)) {
            names.push(name.to_owned());
        }
        interrupted = is_partial.then_some((name, socket));
    }
    names
}

#[test]
fn an_interrupted_transfer_counts_once() {
    let trace = "7  sendfile(0x5, 0x6, 0x1, 0x30) = 0x10\n\
                 70 fdatasync(0x6)                = 0\n\
                 7  sendfile(0x5, 0x6, 0x1, 0x20) = -1 EAGAIN (Resource temporarily unavailable)\n\
                 7  sendfile(0x5, 0x6, 0x1, 0x20) = 0x20\n\
                 7  sendfile(0x5, 0x6, 0x1, 0x30) = 0x30\n\
                 7  getpid()                      = 0x7\n";
    assert_eq!(calls(trace, 7), ["sendfile", "sendfile", "getpid"]);
}
