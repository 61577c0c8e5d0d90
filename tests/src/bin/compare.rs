//! `make compare`: starts Quorate and Apache Kafka for the differential test in `tests/compare`.

use std::{env, net::SocketAddr, process::ExitCode, time::Duration};

use quorate_tests::{
    cluster::{Backend, Cluster, api_versions, wait_for},
    kafka::Kafka,
    scenarios,
};

const START_TIMEOUT: Duration = Duration::from_secs(300);

fn main() -> ExitCode {
    let kafka = Kafka::start(1, scenarios::PROPERTIES);
    let mut quorate = Cluster::start_with(1, &Backend::Raftrs, scenarios::PROPERTIES);
    quorate.wait_ready();
    let kafka_port = kafka.bootstrap().parse::<SocketAddr>().expect("one address").port();
    wait_for("Kafka", START_TIMEOUT, || api_versions(kafka_port).ok());
    let ports = [kafka_port, quorate.node(1).port()].map(|port| port.to_string());
    let has_passed = scenarios::run("Compare", ports.into_iter().chain(env::args().skip(1)));
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
