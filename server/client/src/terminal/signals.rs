//! Handles the signals TERM, INT and HUP.

use std::{
    io, process,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use quorate_consensus::runtime::{Clock, Moment};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Programs that forward a signal often send it to the process and to its process group. The second one within this time
/// is ignored.
const DUPLICATE_SIGNAL_INTERVAL: Duration = Duration::from_millis(100);

/// Shells report a process that a signal has ended with this code plus the signal's number.
const SIGNAL_EXIT_CODE_BASE: i32 = 128;

/// Set by the first [`Signals`].
static ARE_HANDLED: AtomicBool = AtomicBool::new(false);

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
        let signals = Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
            clock: Clock::system(),
            last_shutdown: None,
        };
        ARE_HANDLED.store(true, Ordering::Relaxed);
        Ok(signals)
    }

    /// The next signal. Cancel safe.
    pub async fn next(&mut self) -> ProcessSignal {
        if self.receive().await == SignalKind::hangup() {
            ProcessSignal::Hangup
        } else {
            ProcessSignal::Shutdown
        }
    }

    /// Waits for the next signal, and returns the exit code of a process that it ends. Cancel safe.
    pub(crate) async fn next_exit_code(&mut self) -> u8 {
        u8::try_from(SIGNAL_EXIT_CODE_BASE + self.receive().await.as_raw_value()).unwrap_or(u8::MAX)
    }

    async fn receive(&mut self) -> SignalKind {
        loop {
            let received = tokio::select! { biased;
                _ = self.terminate.recv() => SignalKind::terminate(),
                _ = self.interrupt.recv() => SignalKind::interrupt(),
                _ = self.hangup.recv() => return SignalKind::hangup(),
            };
            let now = self.clock.now();
            let is_duplicate =
                self.last_shutdown.is_some_and(|last| now.since(last) < DUPLICATE_SIGNAL_INTERVAL);
            self.last_shutdown = Some(now);
            if !is_duplicate {
                return received;
            }
        }
    }

    /// Waits for the next TERM or INT. Cancel safe.
    pub async fn wait_for_shutdown(&mut self) {
        while self.next().await != ProcessSignal::Shutdown {}
    }
}

/// Lets TERM and INT end process 1 of a container until it has [`Signals`]. Linux disables their default action there.
///
/// # Errors
/// If a handler cannot be installed.
pub fn emulate_default_actions() -> io::Result<()> {
    if process::id() != 1 {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let entered = runtime.enter();
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    drop(entered);
    let watch = async move {
        let received = tokio::select! { biased;
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
        };
        if !ARE_HANDLED.load(Ordering::Relaxed) {
            process::exit(SIGNAL_EXIT_CODE_BASE + received.as_raw_value());
        }
    };
    thread::Builder::new().name("signals".to_owned()).spawn(move || runtime.block_on(watch)).map(drop)
}
