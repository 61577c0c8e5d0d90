//! Runs of the binary. Times are only compared with lower bounds, which a slow machine cannot break.
#![expect(clippy::disallowed_methods, reason = "tests real processes in real time")]

mod servers;

use std::{
    hash::{DefaultHasher, Hasher as _},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::Result;
use parking_lot::Mutex;
use quorate_protocol::{apis::ApiKey, fetch::FetchRequest, header::decode_request, primitives::Reader};
use serde_json::Value;
use servers::{Server, lines, run, self_signed};

// Positions of the lowest byte of a field, in a response for one partition.
const PRODUCE_ERROR_AT: usize = 28;
const LIST_OFFSETS_ERROR_AT: usize = 17;
const FETCH_ERROR_AT: usize = 10;
const FETCH_SESSION_AT: usize = 14;
const FETCH_PARTITION_ERROR_AT: usize = 38;
/// For 127 to 16,382 bytes of batches.
const FETCH_SEQUENCE_AT: usize = 126;

#[track_caller]
fn assert_fails(result: Result<Value>, expected: &str) {
    let message = result.expect_err(expected).to_string();
    assert!(message.contains(expected), "{message}");
}

#[test]
fn everything_produced_is_fetched_with_each_kind_of_write() {
    for writes in ["synced", "direct", "unsynced"] {
        let server = Server::start(writes).unwrap();
        let common =
            format!("--partitions 5 --connections 2 --threads 2 --seconds 50 --pids {}", server.process.id());
        let run = |arguments| run(server.address, &format!("{arguments} {common}")).unwrap();
        assert_eq!(run("produce --max-bytes 3500000")["records"], 3000);
        assert_eq!(run("produce --batch-records 1 --depth 400 --max-bytes 535000")["requests"], 500);
        let fetched = run("fetch --passes 2");
        assert_eq!(fetched["records"], 2 * 3500, "{writes}");
        assert_eq!(fetched["bytes"], 2 * (3 * 1_009_997 + 535_000));
        assert!(fetched["server_cpu_seconds"].is_number());
        assert!(run("fetch --max-bytes 1")["requests"].as_u64() <= Some(2));
    }
}

#[test]
fn each_record_after_the_lead_in_is_measured_once() {
    let server = Server::start("unsynced").unwrap();
    for connections in [2, 12] {
        let schedule = "--rate 20000 --record-bytes 10 --lead-in 0.05 --seconds 0.1 --interval 0.05";
        let target =
            format!("--topic t --partitions 5 --connections {connections} --address {}", server.address);
        let [_, second, report] = &lines(&format!("latency {schedule} {target}")).unwrap()[..] else {
            panic!("expected two intervals")
        };
        assert_eq!(second["elapsed_seconds"], 0.1);
        assert!(report["records"] == 2000 && report["connections"] == connections, "{report}");
        assert!(report["unacknowledged"] == 0 && report["undelivered"] == 0, "{report}");
        for histogram in ["lateness_us", "acknowledged_us", "end_to_end_us"] {
            assert_eq!(report[histogram]["count"], 2000, "{histogram}");
        }
    }
}

#[test]
fn a_run_ends_with_its_input() {
    let server = Server::start("unsynced").unwrap();
    let report =
        run(server.address, "latency --rate 100 --record-bytes 10 --seconds 86400 --until-eof").unwrap();
    assert!(report["unacknowledged"] == 0 && report["undelivered"] == 0, "{report}");
    assert_eq!(report["records"], report["lateness_us"]["count"]);
}

#[test]
fn each_bare_loop_writes_whole_blocks_and_leaves_no_file() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    for flag in ["", "--direct"] {
        let arguments = format!("disk --bytes 14000000 --directory {} {flag}", directory.path().display());
        assert_eq!(lines(&arguments).unwrap()[0]["bytes"], 15 << 20);
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
fn a_stall_shows_in_all_records_that_were_due_meanwhile() {
    static STALLED: AtomicBool = AtomicBool::new(false);
    let server = Server::start("unsynced").unwrap();
    let proxy = server.proxy(None, |key, _, _| {
        if key == ApiKey::PRODUCE && !STALLED.swap(true, Relaxed) {
            thread::sleep(Duration::from_millis(400));
        }
    });
    let report = run(proxy.unwrap(), "latency --rate 1000 --seconds 0.2 --record-bytes 20000").unwrap();
    assert!(report["acknowledged_us"]["p50"].as_u64() >= Some(299_000), "{report}");
    assert!(report["end_to_end_us"]["p50"].as_u64() >= Some(200_000), "{report}");
    // Five requests were in flight, and the backlog of 4 MB needs at most five more.
    assert!(report["records"] == 200 && report["requests"].as_u64() <= Some(12), "{report}");
}

#[test]
fn records_without_a_response_are_counted_with_their_age() {
    let server = Server::start("unsynced").unwrap();
    let proxy = server.proxy(None, |key, _, response| {
        if key == ApiKey::PRODUCE || key == ApiKey::FETCH {
            response.clear();
        }
    });
    let proxy = proxy.unwrap();
    let report = run(proxy, "latency --rate 1000 --partitions 3 --seconds 0.05 --timeout 0.1").unwrap();
    assert!(
        report["records"] == 0 && report["unacknowledged"] == 50 && report["undelivered"] == 50,
        "{report}"
    );
    for histogram in [&report["acknowledged_us"], &report["end_to_end_us"]] {
        assert!(histogram["count"] == 50 && histogram["p50"].as_u64() >= Some(120_000), "{report}");
    }
    assert_fails(
        run(proxy, "produce --batch-records 1 --seconds 0.01 --timeout 0.01"),
        "5 requests have no response",
    );
}

#[test]
fn an_error_code_or_a_lost_record_fails_the_run() {
    static FIELD: Mutex<(ApiKey, usize)> = Mutex::new((ApiKey::PRODUCE, 0));
    let server = Server::start("unsynced").unwrap();
    let proxy = server.proxy(None, |key, _, response| {
        let (changed, position) = *FIELD.lock();
        if key == changed && position < response.len() {
            response[position] = 29;
        }
    });
    let (proxy, latency) = (proxy.unwrap(), "latency --rate 100 --seconds 0.01");
    for (key, position, arguments, message) in [
        (ApiKey::PRODUCE, PRODUCE_ERROR_AT, latency, "Produce failed for partition 0: TOPIC_AUTH"),
        (ApiKey::PRODUCE, 3, latency, "correlation id 29"),
        (ApiKey::FETCH, FETCH_SEQUENCE_AT, latency, "sequence 29 instead of 0"),
        (ApiKey::FETCH, FETCH_ERROR_AT, "fetch", "Fetch failed: TOPIC_AUTH"),
        (ApiKey::FETCH, FETCH_PARTITION_ERROR_AT, "fetch", "Fetch failed for partition 0: TOPIC_AUTH"),
        (ApiKey::LIST_OFFSETS, LIST_OFFSETS_ERROR_AT, "fetch", "not available: TOPIC_AUTH"),
        (ApiKey::PRODUCE, PRODUCE_ERROR_AT, "produce --batch-records 1", "TOPIC_AUTH"),
    ] {
        *FIELD.lock() = (key, position);
        assert_fails(run(proxy, arguments), message);
    }
}

#[test]
fn damaged_responses_cause_no_panic_and_no_hang() {
    static SEED: AtomicUsize = AtomicUsize::new(0);
    let server = Server::start("unsynced").unwrap();
    let proxy = server.proxy(None, |key, _, response| {
        let mut random = DefaultHasher::new();
        random.write_usize(SEED.load(Relaxed));
        let [choice, position, value, ..] = random.finish().to_le_bytes();
        // Damaged metadata could name an address that is not the test's.
        if key == [ApiKey::PRODUCE, ApiKey::FETCH, ApiKey::LIST_OFFSETS][usize::from(choice) % 3] {
            let position = usize::from(position) % response.len().min(132);
            response[position] = value;
        }
    });
    let proxy = proxy.unwrap();
    for seed in 0..20 {
        SEED.store(seed, Relaxed);
        if let Err(error) =
            run(proxy, "latency --rate 1000 --seconds 0.001 --timeout 0.05 --setup-timeout 0.2")
        {
            assert!(error.to_string().starts_with("exit status: 1:"), "seed {seed}: {error}");
        }
    }
}

#[test]
fn a_fetch_in_a_session_has_only_the_partitions_that_moved() {
    static REQUESTS: Mutex<Vec<(i32, i32, usize)>> = Mutex::new(Vec::new());
    let server = Server::start("unsynced").unwrap();
    run(server.address, "produce --batch-records 1 --max-bytes 3210").unwrap();
    let proxy = server.proxy(None, |key, request, response| {
        if key == ApiKey::FETCH {
            let mut reader = Reader::new(request);
            let version = decode_request(&mut reader).unwrap().0.version;
            let request = FetchRequest::decode(&reader.rest().to_vec().into(), version).unwrap();
            REQUESTS.lock().push((request.session_id, request.session_epoch, request.partitions.len()));
            response[FETCH_SESSION_AT] = 7;
        }
    });
    run(proxy.unwrap(), "fetch --partitions 5 --fetch-bytes 1 --passes 1 --seconds 50").unwrap();
    assert_eq!(*REQUESTS.lock(), [(0, 0, 5), (7, 1, 1), (7, 2, 1)]);
}

#[test]
fn records_pass_through_tls_only_to_a_trusted_server() {
    let (server, authority) = (Server::start("unsynced").unwrap(), tempfile::NamedTempFile::new().unwrap());
    let proxy = server.proxy(Some(self_signed(authority.path()).unwrap()), |_, _, _| {}).unwrap();
    let run =
        |arguments| run(proxy, &format!("{arguments} --seconds 50 --tls-ca {}", authority.path().display()));
    assert_eq!(run("produce --depth 12 --max-bytes 12500000").unwrap()["records"], 12_000);
    assert_eq!(run("fetch --passes 1").unwrap()["records"], 12_000);
    self_signed(authority.path()).unwrap();
    assert_fails(run("fetch"), "the TLS handshake failed");
}

#[test]
fn invalid_and_unbounded_runs_are_refused() {
    assert!(lines("produce --topic t").unwrap_err().to_string().contains("--address"));
    let server = Server::start("unsynced --max-bytes 1000").unwrap();
    for (arguments, message) in [
        ("latency --rate 0", "--rate"),
        ("latency --rate 1 --interval 0", "--interval"),
        ("latency --rate 400000 --seconds 1800", "raise --max-bytes"),
        ("produce --seconds inf", "--seconds"),
        ("produce --batch-records 1000000", "a batch must be smaller"),
        ("produce --partitions 6", "only 5 partitions"),
        ("produce --pids 0", "cannot read"),
        ("produce --batch-records 3 --depth 1", "closed the connection"),
        ("fetch", "the topic is empty"),
    ] {
        assert_fails(run(server.address, arguments), message);
    }
}
