//! Output, prompts and signals of a command. The server's own commands use them too.

pub mod escape;
pub mod json;
#[macro_use]
pub mod output;

// It needs the macros of `output`.
pub mod confirmation;
pub mod plural;
pub mod shell;
pub mod signals;
pub(crate) mod table;
pub mod units;
