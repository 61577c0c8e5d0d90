//! The released functions and macros that print a result without a [`Printer`]. New commands do not use them.

use std::{
    fmt::Display,
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
};

use serde_json::Value;

use super::Printer;

/// Like `output!`, for a result that `--json` replaces.
#[macro_export]
macro_rules! text {
    ($($argument:tt)*) => { if !$crate::terminal::json::is_on() { $crate::terminal::output::write_lines(&format!($($argument)*)) } };
}

/// Like `outputln!`, for a result that `--json` replaces.
#[macro_export]
macro_rules! textln {
    ($($argument:tt)*) => { if !$crate::terminal::json::is_on() { $crate::terminal::output::write_line(format_args!($($argument)*)) } };
}

/// Runs a command, and with `as_json` then prints the fields that it has given to [`print()`] and [`push`].
pub fn with_json<E: Display>(as_json: bool, command: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
    Printer::run(as_json, |out| {
        let outcome = command();
        out.fields.append(&mut shared().fields);
        outcome
    })
}

/// Like [`Printer::set`], inside [`with_json`].
pub fn print(object: Value) {
    shared().set(object);
}

/// Like [`Printer::push`], inside [`with_json`].
pub fn push(list: &str, item: Value) {
    shared().push(list, item);
}

fn shared() -> MutexGuard<'static, Printer> {
    static PRINTER: LazyLock<Mutex<Printer>> = LazyLock::new(Mutex::default);
    PRINTER.lock().unwrap_or_else(PoisonError::into_inner)
}
