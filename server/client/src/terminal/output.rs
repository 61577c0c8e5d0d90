//! Prints the text of commands. Unlike the macros of `std`, these do not panic: if the reader of a pipe has ended, as `head`
//! does, the command completes its work without output. Control characters are escaped.
//!
//! With `--json`, `output!` and `outputln!` print to standard error.

use std::{
    fmt::{Arguments, Display},
    io::{self, ErrorKind, Write as _},
    sync::OnceLock,
};

pub use super::compat::with_json;
use super::{escape::escaped, json};

static FIRST_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Prints lines to standard output. Text from a cluster must be [`escaped`] before it is joined with other lines.
#[macro_export]
macro_rules! output {
    ($($argument:tt)*) => { $crate::terminal::output::write_lines(&format!($($argument)*)) };
}

/// Prints exactly one line to standard output.
#[macro_export]
macro_rules! outputln {
    ($($argument:tt)*) => { $crate::terminal::output::write_line(format_args!($($argument)*)) };
}

/// Prints exactly one line to standard error.
#[macro_export]
macro_rules! errorln {
    ($($argument:tt)*) => { $crate::terminal::output::write_error(format_args!($($argument)*)) };
}

pub fn write_lines(text: &str) {
    write_unescaped(text.split('\n').map(escaped).collect::<Vec<_>>().join("\n"));
}

pub fn write_line(line: Arguments<'_>) {
    write_unescaped(escaped(line) + "\n");
}

/// Prints this program's own text with colours.
pub fn write_unescaped(text: impl Display) {
    if json::is_on() {
        // There is no other place to report this error.
        return drop(io::stderr().write_all(text.to_string().as_bytes()));
    }
    write!(io::stdout(), "{text}").unwrap_or_else(record_error);
}

/// Records an error of standard output for [`check`].
pub(crate) fn record_error(error: io::Error) {
    if error.kind() != ErrorKind::BrokenPipe {
        FIRST_ERROR.get_or_init(|| error);
    }
}

pub fn write_error(line: Arguments<'_>) {
    // There is no other place to report this error.
    drop(io::stderr().write_all((escaped(line) + "\n").as_bytes()));
}

/// Returns the error message if output was lost for another reason than a closed pipe, such as a full disk.
pub fn check() -> Result<(), String> {
    FIRST_ERROR.get().map_or(Ok(()), |error| Err(format!("cannot write to standard output: {error}")))
}
