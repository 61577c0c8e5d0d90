//! Returns free memory to the kernel. A failover or a restart of another node takes several times the memory of the
//! metadata for a moment, which the allocator would keep.

use std::time::Duration;

use quorate_consensus::runtime::{Clock, TaskScope};
use quorate_core::protocol::frame_buffers;

/// Long enough that a busy node spends no measurable time on the page faults that follow.
const TRIM_INTERVAL: Duration = Duration::from_secs(15);

/// Prepares the heap for trimming, unless the environment has glibc's own limit.
pub(crate) fn limit_arenas(environment: &[(String, String)]) {
    let is_limit = |(name, value): &(String, String)| {
        name == "MALLOC_ARENA_MAX" || (name == "GLIBC_TUNABLES" && value.contains("glibc.malloc.arena_max="))
    };
    if !environment.iter().any(is_limit) {
        quorate_os::limit_arenas();
    }
}

/// Trims the heap periodically until `scope` stops.
pub(crate) fn spawn_trimming(scope: &TaskScope) {
    let tasks = scope.clone();
    scope.spawn(async move {
        while Clock::system().timeout(TRIM_INTERVAL, tasks.stopping()).await.is_err() {
            tasks.run_blocking(trim).await;
        }
    });
}

fn trim() {
    frame_buffers::release();
    quorate_os::trim_heap();
}
