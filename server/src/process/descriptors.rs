//! Raises the process's limit of open files, which also limits connections.

use quorate_core::metadata::{configs::keys, image::Configs};
use rustix::{
    io::fcntl_dupfd_cloexec,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};
use tracing::{info, warn};

use super::exit::Failure;
use crate::config::ServerConfig;

const LOGGER: &str = "quorate::descriptors";

/// The recommended minimum: fewer are exhausted by a few hundred partitions and clients. Services often have 1024.
const RECOMMENDED_MIN: u64 = 4096;

/// Descriptors of a node without partitions and clients: threads, the consensus backend's files, a few connections.
const NODE_DESCRIPTORS: usize = 128;
/// Descriptors for each log directory.
const LOG_DIR_DESCRIPTORS: usize = 16;
/// Descriptors for each event loop.
const THREAD_DESCRIPTORS: usize = 4;

/// A higher number of fetchers is not used, and a coordinator rarely has more partitions.
const STATED_THREADS_MAX: usize = 64;

/// The descriptors for which the kernel's table has space from the start, at 8 bytes each.
const TABLE_DESCRIPTORS: u64 = 32_768;

/// Raises the soft limit of open files to the hard limit, as the JVM does.
///
/// # Errors
/// If the hard limit is too low to start a node.
pub(crate) fn raise_limit(config: &ServerConfig) -> Result<(), Failure> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
    {
        warn!(target: LOGGER, %error, "cannot raise the limit of open files");
    }
    let needed = needed(config.log_dirs.len(), config.network_thread_count() + stated_threads(&config.file));
    match getrlimit(Resource::Nofile).current {
        Some(descriptors) if descriptors < needed => {
            return Err(Failure::Config(format!(
                "the limit of open files is {descriptors}, and this node needs at least {needed}: raise it to \
                 {RECOMMENDED_MIN} or more (LimitNOFILE= in the systemd unit, or ulimit -Hn)"
            )));
        }
        Some(descriptors) if descriptors < RECOMMENDED_MIN => warn!(
            target: LOGGER,
            descriptors,
            "low limit of open files, which also limits connections: raise it to {RECOMMENDED_MIN} or more (LimitNOFILE= in the \
             systemd unit, or ulimit -Hn)"
        ),
        descriptors => info!(target: LOGGER, descriptors, "limit of open files"),
    }
    grow_table();
    Ok(())
}

/// Grows the kernel's table of descriptors, which never shrinks. In a process with threads, each doubling blocks the
/// thread that opens a file or accepts a connection for an RCU grace period, tens of milliseconds.
fn grow_table() {
    let size = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX).min(TABLE_DESCRIPTORS);
    // After an error the table grows on demand.
    let _ = fcntl_dupfd_cloexec(std::io::stderr(), size as i32 - 1);
}

/// Returns the event loops of fetchers and coordinators that the file asks for. Their default follows the limit of open files.
fn stated_threads(file: &Configs) -> usize {
    let names = [keys::NUM_REPLICA_FETCHERS.key.name, keys::GROUP_COORDINATOR_THREADS.key.name];
    let counts = names.into_iter().filter_map(|name| file.get(name)?.trim().parse::<usize>().ok());
    counts.map(|count| count.min(STATED_THREADS_MAX)).sum()
}

fn needed(log_dirs: usize, threads: usize) -> u64 {
    (NODE_DESCRIPTORS + LOG_DIR_DESCRIPTORS * log_dirs + THREAD_DESCRIPTORS * threads) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stated_fetchers_and_coordinator_threads_count_up_to_their_limit() {
        let file = [("num.replica.fetchers", "1000"), ("group.coordinator.threads", "4")];
        assert_eq!(stated_threads(&file.map(|(key, value)| (key.into(), value.into())).into()), 68);
        assert_eq!(stated_threads(&Configs::new()), 0);
    }
}
