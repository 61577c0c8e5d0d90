//! Producers that run for the duration of a procedure.

use std::{process::Command, thread, time::Duration};

use quorate_checker::ProduceResult;
use quorate_tests::cluster::run;

pub(super) const TOPIC: &str = "orders";
pub(super) const PARTITIONS: u32 = 3;

/// franz-go gives up, before it has sent a record, if a node stops between the accept and the first response of a new client.
const STOPPED_AT_CONNECT: &str = "unable to initialize a producer ID due to request failures: broker closed the \
                                  connection immediately during api versions negotiation";

/// Produces with the Go `client` while `procedure` runs, with new connections every 2 s. Every record must be
/// acknowledged, except those of one client that meets a stopping node. Returns their number.
pub(super) fn under_load(mut client: Command, bootstrap: &str, procedure: impl FnOnce() + Send) -> usize {
    client.args(["workload", bootstrap, TOPIC, &PARTITIONS.to_string(), "2"]);
    thread::scope(|threads| {
        let (procedure, mut acknowledged) = (threads.spawn(procedure), 0);
        let (mut round, mut stopped_round) = (0, None);
        loop {
            round += 1;
            let workload = run(&mut client, "", Duration::from_secs(90));
            assert!(workload.ok, "{}", workload.stderr);
            for line in workload.stdout.lines() {
                match serde_json::from_str::<ProduceResult>(line).expect("JSON").error {
                    None => acknowledged += 1,
                    Some(error) => assert!(
                        error.starts_with(STOPPED_AT_CONNECT) && *stopped_round.get_or_insert(round) == round,
                        "{error}"
                    ),
                }
            }
            if procedure.is_finished() {
                return acknowledged;
            }
        }
    })
}
