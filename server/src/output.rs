//! Prints the text of commands. Unlike the macros of `std`, these do not panic: if the reader of a pipe has ended, as `head`
//! does, the command completes its work without output.

use std::{
    fmt::Arguments,
    io::{self, ErrorKind, Write as _},
    sync::OnceLock,
};

static FIRST_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Prints to standard output.
macro_rules! output {
    ($($argument:tt)*) => { $crate::output::write(format_args!($($argument)*)) };
}

/// Prints a line to standard output.
macro_rules! outputln {
    ($($argument:tt)*) => { $crate::output::write(format_args!("{}\n", format_args!($($argument)*))) };
}

/// Prints a line to standard error.
macro_rules! errorln {
    ($($argument:tt)*) => { $crate::output::write_error(format_args!("{}\n", format_args!($($argument)*))) };
}

pub(crate) fn write(text: Arguments<'_>) {
    io::stdout().write_fmt(text).unwrap_or_else(record_error);
}

/// Records an error of standard output for [`check`].
pub(crate) fn record_error(error: io::Error) {
    if error.kind() != ErrorKind::BrokenPipe {
        FIRST_ERROR.get_or_init(|| error);
    }
}

pub(crate) fn write_error(text: Arguments<'_>) {
    // There is no other place to report this error.
    drop(io::stderr().write_fmt(text));
}

/// Returns the error message if output was lost for another reason than a closed pipe, such as a full disk.
pub(crate) fn check() -> Result<(), String> {
    FIRST_ERROR.get().map_or(Ok(()), |error| Err(format!("cannot write to standard output: {error}")))
}
