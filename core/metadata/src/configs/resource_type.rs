//! Kafka's numbers of the resources that have configs.

pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
/// The log levels of a broker.
pub const BROKER_LOGGER: i8 = 8;
/// A subscription to metrics of clients (KIP-714).
pub const CLIENT_METRICS: i8 = 16;
pub const GROUP: i8 = 32;
