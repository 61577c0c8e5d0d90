//! Producers that run for the duration of a procedure.

use std::{process::Command, thread, time::Duration};

use quorate_checker::ProduceResult;
use quorate_tests::cluster::run;

pub(super) const TOPIC: &str = "orders";
pub(super) const PARTITIONS: u32 = 3;

/// Produces with the Go `client` while `procedure` runs, with new connections every 2 s. Every record must be
/// acknowledged. Returns their number.
pub(super) fn under_load(mut client: Command, bootstrap: &str, procedure: impl FnOnce() + Send) -> usize {
    client.args(["workload", bootstrap, TOPIC, &PARTITIONS.to_string(), "2"]);
    thread::scope(|threads| {
        let (procedure, mut acknowledged) = (threads.spawn(procedure), 0);
        loop {
            let workload = run(&mut client, "", Duration::from_secs(90));
            assert!(workload.ok, "{}", workload.stderr);
            for line in workload.stdout.lines() {
                assert_eq!(serde_json::from_str::<ProduceResult>(line).expect("JSON").error, None);
                acknowledged += 1;
            }
            if procedure.is_finished() {
                return acknowledged;
            }
        }
    })
}
