//! Forwards the log lines of the raft crate from slog to tracing.

use std::fmt::{self, Write as _};

use slog::{Drain, KV, Key, Level, Logger, Never, OwnedKVList, Record, Serializer};

pub(crate) fn logger() -> Logger {
    Logger::root(Tracing, slog::o!())
}

struct Tracing;

struct Line(String);

impl Serializer for Line {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        // These values have the data of entries, and so the hashes of passwords.
        if matches!(key, "msg" | "ents") {
            return Ok(());
        }
        Ok(write!(self.0, " {key}={value}")?)
    }
}

impl Drain for Tracing {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, _: &OwnedKVList) -> Result<(), Never> {
        if !enabled(record.level()) {
            return Ok(());
        }
        let mut line = Line(record.msg().to_string());
        // A value that cannot be formatted is omitted.
        let _omitted = record.kv().serialize(record, &mut line);
        let line = line.0;
        match record.level() {
            Level::Critical | Level::Error => tracing::error!(target: "raft", "{line}"),
            // Every stop of a whole cluster has this line. A node that stays without a quorum warns that it is not ready.
            Level::Warning if line.contains("quorum is not active") => tracing::info!("{line}"),
            Level::Warning => tracing::warn!(target: "raft", "{line}"),
            Level::Info => tracing::debug!(target: "raft", "{line}"),
            Level::Debug | Level::Trace => tracing::trace!(target: "raft", "{line}"),
        }
        Ok(())
    }
}

fn enabled(level: Level) -> bool {
    match level {
        Level::Critical | Level::Error => true,
        Level::Warning => tracing::enabled!(target: "raft", tracing::Level::WARN),
        Level::Info => tracing::enabled!(target: "raft", tracing::Level::DEBUG),
        Level::Debug | Level::Trace => tracing::enabled!(target: "raft", tracing::Level::TRACE),
    }
}

#[test]
fn a_line_omits_the_data_of_entries() {
    let mut line = Line(String::new());
    for key in ["msg", "to", "ents"] {
        line.emit_u8(key, 1).unwrap();
    }
    assert_eq!(line.0, " to=1");
}
