//! The guards of a rolling update on real processes: `can-stop`, the deferred shutdown and `/readyz?caught-up`.

use std::time::Duration;

use quorate_tests::cluster::{Backend, Cluster, http_get, wait_for};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(60);

fn wait_for_log(cluster: &mut Cluster, id: u32, text: &str) {
    wait_for(text, TIMEOUT, || cluster.node(id).log_tail().contains(text).then_some(()));
}

#[test]
fn a_second_broker_stops_when_the_first_is_back_or_at_a_second_signal() {
    let configs = "quorate.shutdown.wait.ms=600000\nmin.insync.replicas=2\nbroker.session.timeout.ms=9000\n";
    let mut cluster = Cluster::start_with(3, &Backend::Raftrs, configs);
    cluster.wait_ready();
    cluster.create_topic("t", 1, 3);
    let can_stop = |cluster: &Cluster, nodes: &str, seconds: &str| {
        cluster.quorate(&["broker", "can-stop", nodes, "--timeout", seconds], "")
    };
    assert!(can_stop(&cluster, "--each", "60").ok);
    assert!(can_stop(&cluster, "7", "60").stderr.contains("unknown node 7"));

    assert_eq!(cluster.node(1).terminate(), Some(0));
    assert!(can_stop(&cluster, "1", "60").ok, "it is down already");
    wait_for("the refusal", TIMEOUT, || {
        let refused = can_stop(&cluster, "2", "0");
        let names_both = refused.stderr.contains("t-0 (isr") && refused.stderr.contains("1 does not respond");
        (!refused.ok && names_both).then_some(())
    });
    cluster.node(2).signal(Signal::TERM);
    wait_for_log(&mut cluster, 2, "shutdown deferred");
    assert!(cluster.quorate(&["produce", "t"], "during the wait").ok);

    cluster.node(1).start();
    assert_eq!(cluster.node(2).wait_exit(TIMEOUT), Some(0));
    let port = cluster.node(1).http_port();
    wait_for("the catch-up", TIMEOUT, || {
        http_get(port, "/readyz?caught-up").ok().filter(|(code, _)| *code == 200)
    });

    cluster.node(3).signal(Signal::TERM);
    wait_for_log(&mut cluster, 3, "shutdown deferred");
    // Signals in quick succession count as one.
    assert!(!can_stop(&cluster, "3", "0").ok);
    assert_eq!(cluster.node(3).terminate(), Some(0));
}
