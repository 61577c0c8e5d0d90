//! Mirrors of real Kafka brokers and of Quorate: `make migration`.

mod access;
mod applications;
mod clients;
mod faults;
mod flags;
mod model;
mod returns;
mod round_trip;
mod secured;
mod share_groups;
mod standby;

use quorate_tests::{
    cluster::Cluster,
    kafka::{Kafka, Release},
    migration::{Side, configs, define_source, prepare_target, start},
};

/// The nodes of a source need this to form a quorum. The operator then passes the fence too.
const SUPER_USER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          super.users=User:ANONYMOUS\n";

/// Starts a source. Its sessions are short, so that a killed broker is replaced soon.
fn start_kafka(release: Release, count: u16, extra: &str) -> Kafka {
    let kafka = Kafka::start_release(release, count, &kafka_configs(count, extra), None);
    kafka.wait_ready();
    kafka
}

fn kafka_configs(count: u16, extra: &str) -> String {
    format!(
        "{}broker.session.timeout.ms=4000\nbroker.heartbeat.interval.ms=500\n\
         log.flush.start.offset.checkpoint.interval.ms=200\nlog.flush.offset.checkpoint.interval.ms=200\n\
         {extra}",
        configs(count.into())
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

/// Creates topics with one partition and three records.
fn fill(side: &Side, topics: &[&str]) {
    for topic in topics {
        side.quorate(&format!("topic create {topic} --partitions 1"));
        side.produce(topic, "a b c");
    }
}
