//! Mirrors of real Kafka brokers and of Quorate: `make migration`.

mod applications;
mod clients;
mod faults;
mod round_trip;
mod secured;
mod standby;

use quorate_tests::{
    cluster::Cluster,
    kafka::{Kafka, Release},
    migration::{CONFIGS, Side, define_source, prepare_target, start},
};

/// Starts a source. Its sessions are short, so that a killed broker is replaced soon.
fn start_kafka(release: Release, count: u16, extra: &str) -> Kafka {
    let kafka = Kafka::start_release(release, count, &kafka_configs(count, extra), None);
    kafka.wait_ready();
    kafka
}

fn kafka_configs(count: u16, extra: &str) -> String {
    format!(
        "{CONFIGS}broker.session.timeout.ms=4000\nbroker.heartbeat.interval.ms=500\n\
         log.flush.start.offset.checkpoint.interval.ms=200\nlog.flush.offset.checkpoint.interval.ms=200\n\
         transaction.state.log.replication.factor={count}\ntransaction.state.log.min.isr=1\n{extra}"
    )
}

/// Starts a cluster that has `source` as its source of that name.
fn start_target(count: u32, source: &Side) -> (Cluster, Side) {
    let cluster = start(prepare_target(count, ""));
    define_source(&cluster, source);
    let side = Side::of(&cluster);
    (cluster, side)
}

/// Creates the mirror unless it exists, and waits until it has no lag.
fn catch_up(target: &Side) {
    target.quorate("mirror create source");
    target.quorate("mirror status source --wait");
}
