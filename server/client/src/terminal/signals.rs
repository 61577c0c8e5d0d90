//! Handles the signals TERM, INT and HUP.

use std::{io, time::Duration};

use quorate_consensus::runtime::{Clock, Moment};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Programs that forward a signal often send it to the process and to its process group. The second one within this time
/// is ignored.
const DUPLICATE_SIGNAL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessSignal {
    /// TERM, or INT (Ctrl-C): shut down.
    Shutdown,
    /// HUP: the terminal was closed, or a daemon is to reload its configuration.
    Hangup,
}

/// Receives the signals of this process, whose default actions are disabled from then on.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    clock: Clock,
    last_shutdown: Option<Moment>,
}

impl Signals {
    /// Installs the signal handlers. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// If a handler cannot be installed.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
            clock: Clock::system(),
            last_shutdown: None,
        })
    }

    /// The next signal. Cancel safe.
    pub async fn next(&mut self) -> ProcessSignal {
        loop {
            tokio::select! { biased;
                _ = self.terminate.recv() => {}
                _ = self.interrupt.recv() => {}
                _ = self.hangup.recv() => return ProcessSignal::Hangup,
            }
            let now = self.clock.now();
            let is_duplicate =
                self.last_shutdown.is_some_and(|last| now.since(last) < DUPLICATE_SIGNAL_INTERVAL);
            self.last_shutdown = Some(now);
            if !is_duplicate {
                return ProcessSignal::Shutdown;
            }
        }
    }

    /// Waits for the next TERM or INT. Cancel safe.
    pub async fn wait_for_shutdown(&mut self) {
        while self.next().await != ProcessSignal::Shutdown {}
    }
}
