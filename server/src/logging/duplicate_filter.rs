//! Drops duplicate log lines: a lasting condition is logged when it begins, and then once a minute.
//! So a loop can log its state each time.

use std::{
    collections::HashMap,
    fmt::{self, Write as _},
    hash::{DefaultHasher, Hasher as _},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Moment};
use tracing::{
    Event, Level, Subscriber,
    callsite::Identifier,
    field::{Field, Visit},
};
use tracing_subscriber::layer::{Context, Layer};

/// The time after which a duplicate line is written again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The most equal lines in an interval, for a condition that begins and ends all the time.
const DUPLICATES_MAX: u32 = 10;
/// The most distinct lines that are remembered. A node writes some dozens in a minute.
const LINES_MAX: usize = 4096;
/// The minimal time between two scans for old lines, so that a burst of distinct lines does not scan once for each.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// Drops log lines that equal one of the last minute. Lines of the levels debug and trace are not filtered.
pub(crate) struct DuplicateFilter {
    clock: Clock,
    seen: Mutex<Seen>,
}

impl Default for DuplicateFilter {
    fn default() -> Self {
        Self { clock: Clock::system(), seen: Mutex::default() }
    }
}

impl<S: Subscriber> Layer<S> for DuplicateFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::INFO {
            return true;
        }
        let mut hash = LineHash::default();
        event.record(&mut hash);
        self.seen.lock().is_due(metadata.target(), metadata.callsite(), hash.0.finish(), self.clock.now())
    }
}

#[derive(Default)]
struct Seen {
    modules: HashMap<&'static str, Module>,
    lines: HashMap<(Identifier, u64), Line>,
    next_expiry: Moment,
}

/// Counts changes of conditions: a line from another call site of the same module, such as `ready` between two `not ready`.
struct Module {
    last_callsite: Identifier,
    changes: u64,
}

struct Line {
    since: Moment,
    times: u32,
    /// [`Module::changes`] when the line was last written.
    changes: u64,
}

impl Seen {
    fn is_due(&mut self, module: &'static str, callsite: Identifier, hash: u64, now: Moment) -> bool {
        let module =
            self.modules.entry(module).or_insert(Module { last_callsite: callsite.clone(), changes: 0 });
        if module.last_callsite != callsite {
            module.last_callsite = callsite.clone();
            module.changes += 1;
        }
        let changes = module.changes;
        let is_recent = |line: &Line| now.since(line.since) < REPEAT_INTERVAL;
        if self.lines.len() >= LINES_MAX && now >= self.next_expiry {
            self.next_expiry = now.plus(EXPIRY_INTERVAL);
            self.lines.retain(|_, line| is_recent(line));
        }
        let known = self.lines.get_mut(&(callsite.clone(), hash)).filter(|line| is_recent(line));
        match known {
            Some(line) if line.changes == changes || line.times >= DUPLICATES_MAX => false,
            Some(line) => {
                (line.times, line.changes) = (line.times + 1, changes);
                true
            }
            None => {
                // With more distinct lines in a minute, some duplicates are written.
                if self.lines.len() < LINES_MAX {
                    self.lines.insert((callsite, hash), Line { since: now, times: 1, changes });
                }
                true
            }
        }
    }
}

/// The hash of a line, including its fields.
#[derive(Default)]
struct LineHash(DefaultHasher);

impl Visit for LineHash {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Hashing does not fail.
        let _ = write!(self, "{field}={value:?};");
    }
}

impl fmt::Write for LineHash {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    /// Counts the written lines.
    struct Written(Arc<AtomicUsize>);

    impl<S: Subscriber> Layer<S> for Written {
        fn on_event(&self, _: &Event<'_>, _: Context<'_, S>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A logger that counts the written lines, on simulated time.
    fn count() -> (Arc<AtomicUsize>, tracing::subscriber::DefaultGuard) {
        let written = Arc::new(AtomicUsize::new(0));
        let duplicate_filter = DuplicateFilter { clock: Clock::simulated(0).0, seen: Mutex::default() };
        let lines = tracing_subscriber::registry().with(Written(written.clone())).with(duplicate_filter);
        (written, tracing::subscriber::set_default(lines))
    }

    fn interrupted(leader: i32) {
        tracing::info!(leader, "replication interrupted");
    }

    fn resumed(leader: i32) {
        tracing::info!(leader, "replication resumed");
    }

    #[tokio::test(start_paused = true)]
    async fn a_lasting_condition_is_logged_once_a_minute_for_each_value_of_its_fields() {
        let (written, _guard) = count();
        for _ in 0..6000 {
            interrupted(2);
            interrupted(3);
            Clock::system().sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(written.load(Ordering::Relaxed), 2 * 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_recurring_condition_is_logged_at_once_up_to_a_limit() {
        let (written, _guard) = count();
        for _ in 0..3 {
            interrupted(2);
            interrupted(2);
            resumed(2);
        }
        assert_eq!(written.load(Ordering::Relaxed), 3 * 2);
        for _ in 0..1000 {
            interrupted(2);
            resumed(2);
        }
        assert_eq!(written.load(Ordering::Relaxed), 2 * DUPLICATES_MAX as usize);
    }
}
