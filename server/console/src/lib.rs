//! The web console. It is a client of the cluster, and has exactly the permissions of the logged-in user.
//!
//! `pages` exports a table of routes. Each is an async function of a `Context`, and renders with [`ui`]:
//!
//! | route | function | requests |
//! |---|---|---|
//! | view | returns a page | `GET PATH`; `GET /live/PATH` repeats it and sends the regions that change |
//! | action | a form, its command line, and the change | `GET PATH`, `POST /command/PATH`, `POST PATH` |
//! | stream | sends events of its own | `GET PATH` |
//! | file | writes a download | `GET PATH` |
//!
//! `server` has all that concerns HTTP: guards, logins, limits and event streams. Its router alone enforces the read-only
//! mode.
//!
//! - All data arrives over the Kafka protocol. Quorate's own APIs add health, counters and elections (DescribeStatus), the
//!   samples of the last minutes (DescribeHistory), record counts (DescribeCounts) and the sizes of both tiers
//!   (DescribeTiers).
//! - A view omits a broker that does not respond to a probe. An action or a download never does.
//! - A page uses only the schemas of records that its visitor may read, and the subjects of topics that the visitor may
//!   write.
#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod action;
mod command;
mod context;
mod download;
mod error;
mod events;
mod pages;
mod params;
mod route;
mod server;
pub mod ui;

pub use server::{Console, Options, Settings};
