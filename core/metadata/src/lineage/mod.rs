//! The state and the commands with which one metadata log succeeds another. They are plain data, which images and entries
//! contain; `generation`, `switch` and `adoption` export them.

mod codec;
pub(crate) mod commands;
pub(crate) mod generation;
pub(crate) mod switch;
