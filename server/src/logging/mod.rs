//! Configures logging to standard error, as text or JSON, with levels that can change at run time.
//!
//! `RUST_LOG` selects lines by the names of their loggers, so these are stable: a module whose path differs from the name of
//! its logger has a constant `LOGGER`.

mod duplicate_filter;

use std::{
    collections::BTreeMap,
    fmt,
    io::{self, IsTerminal as _},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use quorate_client::terminal::escape::Escaping;
use quorate_core::handler::{Loggers, ROOT_LOGGER};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{
    Registry,
    field::RecordFields,
    filter::Targets,
    fmt::format::{DefaultFields, FormatFields, Writer},
    fmt::writer::OptionalWriter,
    layer::SubscriberExt as _,
    reload,
    util::SubscriberInitExt as _,
};

use self::duplicate_filter::DuplicateFilter;
use crate::process::exit::Failure;

/// The default of `RUST_LOG`. openraft is off because it logs an error for each message to a node that is down; Quorate's
/// backend logs such a node once.
const DEFAULT_FILTER: &str = "warn,quorate=info,openraft=off";

/// The loggers besides those in `RUST_LOG`. Each covers the modules whose path begins with its name. Clients see `.` for `::`,
/// which `kafka-configs` rejects in a key.
const LOGGERS: &[&str] = &[
    "openraft",
    "quorate",
    "quorate_consensus",
    "quorate_core::broker::controller",
    "quorate_core::broker::coordinator",
    "quorate_core::broker::metadata_log",
    "quorate_core::broker::replication",
    "quorate_core::broker::storage",
    "quorate_core::handler",
    "quorate_core::log",
    "quorate_core::partition",
];

/// The filter of the process's log.
pub(crate) struct LogFilter {
    current: reload::Handle<Targets, Registry>,
    /// The levels at the start, to which a deletion returns.
    initial: Targets,
}

/// Starts logging with the value of `RUST_LOG`, if set.
///
/// # Errors
/// If the filter is invalid.
pub(crate) fn start(json: bool, filter: Option<&str>) -> Result<LogFilter, Failure> {
    let filter = filter.filter(|filter| !filter.is_empty()).unwrap_or(DEFAULT_FILTER).replace('.', "::");
    let targets: Targets =
        filter.parse().map_err(|error| Failure::config(format!("invalid RUST_LOG: {error}")))?;
    // A misspelt level is parsed as the name of a logger, and must not turn off all others.
    let defaults = Targets::new().with_default(LevelFilter::WARN).with_target("openraft", LevelFilter::OFF);
    let targets = if targets.default_level().is_some() { targets } else { defaults.with_targets(targets) };
    let initial = targets.clone();
    let (targets, current) = reload::Layer::new(targets);
    let filtered = tracing_subscriber::registry().with(targets).with(DuplicateFilter::default());
    let lines = tracing_subscriber::fmt::layer().with_writer(writer);
    let started = match json {
        true => filtered.with(lines.json()).try_init(),
        false => {
            filtered.with(lines.fmt_fields(EscapedFields).with_ansi(io::stderr().is_terminal())).try_init()
        }
    };
    started.map(|()| LogFilter { current, initial }).map_err(Failure::new)
}

/// Read and changed with the lock of standard error.
static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// Ends the log, so that the reason of an exit is the last line although other threads still run.
pub(crate) fn stop() {
    let _stderr = io::stderr().lock();
    IS_STOPPED.store(true, Relaxed);
}

fn writer() -> OptionalWriter<io::StderrLock<'static>> {
    let stderr = io::stderr().lock();
    (!IS_STOPPED.load(Relaxed)).then_some(stderr).into()
}

/// Formats the message and the fields of an event on one line.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

impl Loggers for LogFilter {
    fn levels(&self) -> BTreeMap<String, LevelFilter> {
        let targets = self.current.clone_current().unwrap_or_default();
        let names = targets.iter().map(|(name, _)| name).chain(LOGGERS.iter().copied()).chain([ROOT_LOGGER]);
        names.map(|name| (name.replace("::", "."), effective_level(&targets, name))).collect()
    }

    fn set_level(&self, logger: &str, level: Option<LevelFilter>) {
        let target = logger.replace('.', "::");
        let level =
            level.or_else(|| self.initial.iter().find(|(name, _)| *name == target).map(|(_, level)| level));
        let changed = self.current.modify(|targets| {
            let others = targets.iter().filter(|(name, _)| *name != target).collect::<Targets>();
            let others = others.with_default(effective_level(targets, ROOT_LOGGER));
            *targets = match level {
                Some(level) if logger == ROOT_LOGGER => others.with_default(level),
                Some(level) => others.with_target(target, level),
                None => others,
            };
        });
        match (changed, level) {
            (Ok(()), Some(level)) => {
                tracing::info!("logger {logger} has the level {level} until the next start")
            }
            (Ok(()), None) => tracing::info!("logger {logger} has the level of its parent"),
            (Err(error), _) => tracing::error!("the level of logger {logger} was not changed: {error}"),
        }
    }
}

fn effective_level(targets: &Targets, logger: &str) -> LevelFilter {
    let nearest =
        targets.iter().filter(|(name, _)| logger.starts_with(name)).max_by_key(|(name, _)| name.len());
    nearest.map(|(_, level)| level).or(targets.default_level()).unwrap_or(LevelFilter::OFF)
}
