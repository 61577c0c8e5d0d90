//! The time slice of a thread: the time for which the kernel runs it before it schedules others.
//!
//! A thread that mostly waits for a disk runs only for a moment after each operation. On busy processors it still waits
//! until the slices of other threads end, often longer than for the disk. Since Linux 6.12 a thread can request a
//! shorter slice without a privilege, and is scheduled sooner in return.

use std::{io, time::Duration};

/// Sets the time slice of the calling thread, without a change of its policy and nice value. The kernel limits the
/// slice to 0.1 to 100 ms. Kernels before 6.12 ignore it. The call has no effect on a thread with a real-time policy.
///
/// # Errors
/// The system's error.
pub fn set_time_slice(slice: Duration) -> io::Result<()> {
    let mut attributes = attributes()?;
    let policy = i32::try_from(attributes.sched_policy);
    if policy != Ok(libc::SCHED_OTHER) && policy != Ok(libc::SCHED_BATCH) {
        return Ok(());
    }
    attributes.sched_runtime = u64::try_from(slice.as_nanos()).unwrap_or(u64::MAX);
    // SAFETY: the kernel reads `attributes` only during the call, and only the number of bytes in its field `size`.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The scheduling attributes of the calling thread.
fn attributes() -> io::Result<libc::sched_attr> {
    let mut attributes = libc::sched_attr {
        size: 0,
        sched_policy: 0,
        sched_flags: 0,
        sched_nice: 0,
        sched_priority: 0,
        sched_runtime: 0,
        sched_deadline: 0,
        sched_period: 0,
    };
    let size = size_of::<libc::sched_attr>();
    // SAFETY: the kernel writes at most `size` bytes, the size of `attributes`, and every bit pattern is valid for its
    // fields.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    let result = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0) };
    if result == 0 { Ok(attributes) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_slice_changes_and_only_on_kernels_that_support_it() {
        let before = attributes().unwrap();
        set_time_slice(Duration::from_micros(200)).unwrap();
        let after = attributes().unwrap();
        assert_eq!((after.sched_policy, after.sched_nice), (before.sched_policy, before.sched_nice));
        // Kernels without a time slice per thread return 0.
        assert!([0, 200_000].contains(&after.sched_runtime), "{}", after.sched_runtime);
    }
}
