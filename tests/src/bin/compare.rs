//! `make compare`: starts Quorate and Apache Kafka, open and secured, for the differential test in `tests/compare`.

use std::{env, fs, net::SocketAddr, path::Path, process::ExitCode};

use quorate_tests::{
    cluster::{Backend, Cluster},
    kafka::Kafka,
    scenarios,
    security::{ADMIN, Credentials, Login},
};

/// `tests/compare/README.md` has their ACLs.
const PRINCIPALS: [&str; 7] = [ADMIN, "allowed", "denied", "unlisted", "describer", "first", "second"];

fn main() -> ExitCode {
    let kafka = Kafka::start(1, scenarios::PROPERTIES);
    let secured_kafka = Kafka::start_secured(1, scenarios::PROPERTIES);
    let mut quorate = Cluster::start_with(1, &Backend::Raftrs, scenarios::PROPERTIES);
    let mut secured_quorate = Cluster::start_secured(1, &Backend::Raftrs, scenarios::PROPERTIES);
    quorate.wait_ready();
    secured_quorate.wait_ready();
    kafka.wait_ready();
    secured_kafka.wait_ready();

    let ports =
        [kafka.bootstrap(), quorate.bootstrap(), secured_kafka.bootstrap(), secured_quorate.bootstrap()]
            .map(|address| address.parse::<SocketAddr>().expect("one address").port().to_string());
    let client_files = secured_quorate.directory();
    write_client_files(secured_kafka.credentials(), &client_files.join(&ports[2]));
    write_client_files(secured_quorate.credentials(), &client_files.join(&ports[3]));
    let arguments = ports.into_iter().chain([client_files.display().to_string()]).chain(env::args().skip(1));
    if scenarios::run("Compare", arguments) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn write_client_files(credentials: &Credentials, directory: &Path) {
    fs::create_dir(directory).expect("a directory");
    for principal in PRINCIPALS {
        let files = credentials.client_files(&Login::certificate(principal));
        fs::copy(files.java, directory.join(principal)).expect("the settings of a client");
    }
}
