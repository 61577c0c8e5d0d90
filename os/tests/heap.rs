//! The heap belongs to the process, so this test has its own.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::{fs, hint::black_box, sync::Barrier, thread};

const THREADS: usize = 40;
const BLOCK_MIB: usize = 4;

#[cfg(test)]
fn anonymous_mib() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<usize>().unwrap() >> 10
}

#[test]
fn memory_that_waiting_threads_have_freed_stays_for_reuse_until_the_next_trim() {
    // As on a machine with many cores, glibc would give each thread an arena.
    // SAFETY: the call takes no pointer.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    unsafe {
        libc::mallopt(libc::M_ARENA_TEST, 1000);
    }
    quorate_os::limit_arenas();
    quorate_os::trim_heap();
    let step = Barrier::new(THREADS + 1);
    let [before, freed, trimmed] = thread::scope(|threads| {
        for _ in 0..THREADS {
            threads.spawn(|| {
                (0..2).for_each(|_| _ = step.wait());
                let block = black_box(vec![1_u8; BLOCK_MIB << 20]);
                step.wait();
                drop(block);
                (0..2).for_each(|_| _ = step.wait());
            });
        }
        step.wait();
        let before = anonymous_mib();
        (0..3).for_each(|_| _ = step.wait());
        let freed = anonymous_mib();
        // Arenas without a thread use up turns of the first trim.
        (0..2).for_each(|_| quorate_os::trim_heap());
        let trimmed = anonymous_mib();
        step.wait();
        [before, freed, trimmed]
    });
    println!("{before} MiB, {freed} after the free, and {trimmed} after the trim");
    assert!(freed > before + THREADS * BLOCK_MIB / 2, "{before} MiB, and {freed} after the free");
    let arenas = thread::available_parallelism().unwrap().get().max(16);
    // Each arena keeps 128 KiB.
    assert!(trimmed < before + arenas / 8 + BLOCK_MIB, "{before} MiB, and {trimmed} after the trim");
}
