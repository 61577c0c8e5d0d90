//! Output, prompts and signals of a command. The server's own commands use them too.

mod compat;
pub mod escape;
pub mod json;
#[macro_use]
pub mod output;

// It needs the macros of `output`.
pub mod confirmation;
pub mod plural;
mod printer;
pub mod shell;
pub mod signals;
#[macro_use]
pub(crate) mod table;
pub mod units;

pub(crate) use printer::Output;
pub use printer::Printer;
