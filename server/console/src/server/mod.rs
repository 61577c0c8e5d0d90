//! Serves the routes over HTTP. A request passes `thread`, `guard` and `router`, and becomes a `Visit` of a `Session`.

mod clients;
mod cookies;
mod documents;
mod downloads;
mod forms;
mod guard;
mod login;
mod request;
mod response;
mod router;
mod session;
mod settings;
mod streams;
mod submissions;
mod thread;
mod visit;

pub use settings::{Options, Settings};
pub use thread::Console;
