//! The programs of `tests/clients/applications`, with exactly-once processing, while brokers and programs are killed.

pub(crate) mod pipeline;
mod postgres;
mod streams_groups;

use std::process::Command;

use pipeline::{Pipeline, Source, TIMEOUT};
use postgres::Postgres;
use quorate_tests::{
    clients::script,
    cluster::{free_ports, installed, program, run},
};

/// The class path has the application's sources too, for their configuration files.
pub(crate) fn java(application: &str, class: &str) -> Command {
    let directory = format!("applications/{application}");
    let path = format!("{0}:{0}/*:{1}", installed(&directory).display(), script(&directory).display());
    let mut java = program("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g"]);
    // A killed JVM leaves its temporary files behind.
    java.args(["-Djava.io.tmpdir=.", "-Dorg.slf4j.simpleLogger.showDateTime=true", "-cp", &path, class]);
    java
}

fn run_one_instance(application: &str, program: &mut Command) {
    let mut pipeline = Pipeline::new(application, Source::Topic);
    pipeline.start("instance", program);
    pipeline.kill_each_broker();
    pipeline.kill("instance");
    pipeline.start("instance", program);
    pipeline.finish();
}

#[test]
fn streams_counts_each_record_once() {
    let mut pipeline = Pipeline::new("streams", Source::Topic);
    let mut program = java("streams", "Count");
    pipeline.start("first", &mut program);
    pipeline.start("second", &mut program);
    pipeline.kill_each_broker();
    let promotions =
        |pipeline: &Pipeline| pipeline.stdout("second").matches("standby replica PROMOTED").count();
    let before = promotions(&pipeline);
    pipeline.kill("first");
    pipeline.feed_until("the promotion of a standby replica", |pipeline| promotions(pipeline) > before);
    pipeline.finish();
}

#[test]
fn connect_with_debezium_captures_each_row_once() {
    let postgres = Postgres::start();
    let mut pipeline = Pipeline::new("connect", Source::Table(&postgres));
    let url = format!("http://127.0.0.1:{}", free_ports(1));
    let mut worker = java("connect", "org.apache.kafka.connect.cli.ConnectDistributed");
    worker.arg(script("applications/connect/worker.properties"));
    worker.env("REST_URL", &url).env("PGPORT", postgres.port());
    pipeline.start("worker", &mut worker);

    let mut curl = program("curl");
    curl.args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "127.0.0.1"]);
    curl.args(["--retry", "200", "--retry-delay", "1", "--retry-all-errors"]);
    curl.args(["--header", "Content-Type: application/json", "--upload-file"]);
    curl.arg(script("applications/connect/connector.json")).arg(format!("{url}/connectors/postgres/config"));
    let response = run(&mut curl, "", TIMEOUT);
    assert!(response.ok, "{response:?}");

    pipeline.kill_each_broker();
    pipeline.kill("worker");
    pipeline.start("worker", &mut worker);
    pipeline.finish();
}

#[test]
fn flink_counts_each_record_once() {
    run_one_instance("flink", java("flink", "Count").arg(script("applications/flink")));
}

#[test]
fn spring_copies_each_record_once() {
    run_one_instance("spring", &mut java("spring", "Copy"));
}

#[test]
fn quix_counts_each_record_once() {
    let mut python = Command::new(installed("applications/quix/bin/python"));
    run_one_instance("quix", python.arg(script("applications/quix/count.py")));
}
