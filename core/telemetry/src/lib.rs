//! Client telemetry (KIP-714): subscriptions select metrics of clients, the clients push them, and the broker keeps the
//! last push of each for Prometheus. Pure: time is an argument.
//!
//! The `LOGGER` of a file is its path in `quorate_core`, by which operators set the level.
#![forbid(unsafe_code)]

mod instances;
mod otlp;
mod protobuf;
mod series;
mod subscriptions;

#[cfg(test)]
mod telemetry_test;

pub use instances::{Instances, Push, TelemetryStatus};
pub use otlp::decode;
pub use series::{ClientSeries, Labels};
pub use subscriptions::{ClientAttributes, ClientMatcher, ClientSubscription, Subscriptions};
