//! Limits the connections of a secured listener that have not logged in. A new connection is never refused for them: it
//! evicts an earlier one, and a login takes a few round trips.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// Limits the TLS handshake, and the wait for its first byte or that of SASL.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Each holds at most 192 KiB: a TLS handshake or a SASL frame of 64 KiB, and buffers. A silent one has no buffer.
const PENDING_MAX: usize = 1024;
/// This many may log in at once also at the limit of connections.
const PENDING_MIN: usize = 4;

#[derive(Debug)]
pub(crate) struct PendingLogins {
    listener: String,
    queues: Mutex<Queues>,
}

/// The tokens that close the connections, by arrival. The longer queue loses one, so that a flood of either kind does
/// not evict the other.
#[derive(Debug, Default)]
struct Queues {
    silent: BTreeMap<u64, CancellationToken>,
    begun: BTreeMap<u64, CancellationToken>,
    arrivals: u64,
}

/// A connection that counts as not logged in until this is dropped.
#[derive(Debug)]
pub(crate) struct PendingLogin {
    logins: Arc<PendingLogins>,
    number: u64,
}

impl PendingLogins {
    pub(crate) fn new(listener: &str) -> Arc<Self> {
        Arc::new(Self { listener: listener.to_owned(), queues: Mutex::default() })
    }

    /// Adds a connection that `evicted` closes. The listener's limits permit `free` further connections; pending ones
    /// do not exceed that number, so that they never use up a limit.
    pub(crate) fn add(self: &Arc<Self>, evicted: CancellationToken, free: usize) -> PendingLogin {
        let mut queues = self.queues.lock();
        let Queues { silent, begun, arrivals } = &mut *queues;
        let is_full = silent.len() + begun.len() >= free.clamp(PENDING_MIN, PENDING_MAX);
        let closed = if !is_full {
            None
        } else if silent.len() >= begun.len() {
            silent.pop_first()
        } else {
            // The older half can finish. Otherwise a crowd of clients that retry would evict each login before its end.
            let middle = begun.keys().nth(begun.len() / 2).copied();
            middle.and_then(|number| begun.remove_entry(&number))
        };
        *arrivals += 1;
        let number = *arrivals;
        silent.insert(number, evicted);
        drop(queues);
        if let Some((_, closed)) = closed {
            closed.cancel();
            warn!(
                listener = self.listener,
                "too many connections have not logged in: some of them are closed"
            );
        }
        PendingLogin { logins: self.clone(), number }
    }
}

impl PendingLogin {
    /// Records that the peer has sent its first byte.
    pub(crate) fn begin(&self) {
        let mut queues = self.logins.queues.lock();
        let entry = queues.silent.remove_entry(&self.number);
        queues.begun.extend(entry);
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        let mut queues = self.logins.queues.lock();
        queues.silent.remove(&self.number);
        queues.begun.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(logins: &Arc<PendingLogins>, free: usize) -> (CancellationToken, PendingLogin) {
        let evicted = CancellationToken::new();
        (evicted.clone(), logins.add(evicted, free))
    }

    #[test]
    fn silent_connections_evict_the_oldest_silent_ones_only() {
        let logins = PendingLogins::new("CLIENT");
        let (logged_in, _) = connect(&logins, usize::MAX);
        let (slow, login) = connect(&logins, usize::MAX);
        login.begin();
        let flood: Vec<_> = (0..10_000).map(|_| connect(&logins, usize::MAX)).collect();
        assert!(!logged_in.is_cancelled() && !slow.is_cancelled());
        assert_eq!(flood.iter().skip_while(|(evicted, _)| evicted.is_cancelled()).count(), PENDING_MAX - 1);
    }

    #[test]
    fn a_crowd_that_retries_faster_than_it_logs_in_gets_through() {
        let (logins, mut waiting) = (PendingLogins::new("CLIENT"), 4 * PENDING_MAX);
        let begin = || {
            let (evicted, login) = connect(&logins, usize::MAX);
            login.begin();
            (evicted, login)
        };
        for _ in 0..8 {
            let attempts: Vec<_> = (0..waiting).map(|_| begin()).collect();
            let failed = || attempts.iter().filter(|(evicted, _)| evicted.is_cancelled());
            let _retries: Vec<_> = failed().map(|_| begin()).collect();
            waiting = failed().count();
        }
        assert_eq!(waiting, 0);
    }

    #[test]
    fn stalled_logins_leave_half_of_the_free_connections() {
        let (logins, mut open) = (PendingLogins::new("CLIENT"), Vec::new());
        for _ in 0..1000 {
            let (evicted, login) = connect(&logins, 100 - open.len());
            login.begin();
            open.push((evicted, login));
            open.retain(|(evicted, _)| !evicted.is_cancelled());
        }
        assert_eq!(open.len(), 50);
    }
}
