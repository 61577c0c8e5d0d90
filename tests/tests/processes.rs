//! `quorate conformance` on all backends, with a process for each node.
//!
//! Each backend runs the short list of cases, or with `CONFORMANCE=full`, which `make conformance` sets, the full one.

use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, Output},
    sync::{Mutex, MutexGuard, PoisonError},
};

use quorate_tests::{
    backend::copied_library,
    cluster::{binary, program},
    etcd::{EtcdServer, Release},
    test_clusters::library::{build_c_example, build_fixture},
};
use rustix::fs::{StatVfsMountFlags, statvfs};
use serde_json::{Value, json};

/// Runs one suite at a time, as each uses all cores.
fn lock() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

fn full() -> bool {
    std::env::var_os("CONFORMANCE").is_some_and(|list| list == "full")
}

fn quorate(arguments: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.envs(memory_directory().filter(|_| !full()).map(|directory| ("TMPDIR", directory)));
    command.arg("conformance").args(arguments).output().expect("quorate runs")
}

/// A directory for the nodes' files that no other program can stall: cases limit the time of a start or an election, which
/// include fsyncs. The suite injects the faults of disks itself, with a library that it writes there.
fn memory_directory() -> Option<&'static str> {
    const PATH: &str = "/dev/shm";
    const FREE_BYTES_MIN: u64 = 1 << 30;
    let found = statvfs(PATH).ok()?;
    let has_space = found.f_bavail * found.f_frsize >= FREE_BYTES_MIN;
    (has_space && !found.f_flag.contains(StatVfsMountFlags::NOEXEC)).then_some(PATH)
}

/// Runs the suite and returns its report.
///
/// # Panics
/// If a case fails.
fn run_suite(arguments: &[&str]) -> Value {
    let _lock = lock();
    let folder = tempfile::tempdir().expect("a temporary directory");
    let json = folder.path().join("report.json");
    let mut arguments = arguments.to_vec();
    arguments.extend(["--json", json.to_str().expect("a path in UTF-8")]);
    let out = quorate(&arguments);
    let text = String::from_utf8_lossy(&out.stdout);
    println!("{text}");
    assert!(out.status.success(), "{text}\n{}", String::from_utf8_lossy(&out.stderr));
    serde_json::from_slice(&std::fs::read(json).expect("a report")).expect("JSON")
}

/// Runs the suite on a backend. Only the expected cases may be skipped.
fn test_backend(arguments: &[&str], skipped: &[&str]) {
    let mut arguments = arguments.to_vec();
    if full() {
        arguments.push("--full");
    }
    let report = run_suite(&arguments);
    let cases = report["cases"].as_array().expect("cases");
    let is_skipped = |case: &&Value| case["outcome"] == "skipped";
    let names: BTreeSet<&str> =
        cases.iter().filter(is_skipped).map(|case| case["name"].as_str().expect("a name")).collect();
    assert_eq!(names, skipped.iter().copied().collect());
}

/// Skipped by backends without an external quorum.
const WITHOUT_EXTERNAL: [&str; 3] = [
    "start_returns_without_the_external_quorum",
    "outage_of_the_external_quorum_heals",
    "two_clusters_share_one_external_store",
];

/// Skipped by backends whose voters can be changed.
const WITH_MEMBERSHIP: &str = "external_voters_do_not_change";

/// Skipped by built-in backends.
const OF_LIBRARIES: [&str; 6] = [
    "two_logs_share_a_process",
    "ended_node_releases_its_files_and_ports",
    "destroy_without_shutdown_is_a_crash",
    "process_survives_the_end_of_its_nodes",
    "nodes_share_a_process",
    "options_hold_any_text",
];

/// Skipped by backends whose nodes share a directory, and have no connections that can be cut.
const WITHOUT_LINKS: [&str; 6] = [
    "suspended_epoch_resumes_only_with_the_same_opening_entry",
    "isolated_leader_steps_down_within_bound",
    "returning_node_does_not_disrupt_the_leader",
    "deposed_leader_is_fenced",
    "retry_inside_backend_commits_once",
    "flapping_link",
];

/// Skipped by backends with an external store: their nodes do not vote, do not connect to each other, and store nothing.
const OF_MEETING_NODES: [&str; 25] = [
    "start_returns_without_peers",
    "no_leader_before_a_quorum_has_started",
    "initialisation_waits_for_leader_event",
    "unwritable_folder_fails_in_start",
    "three_of_five_down_have_no_leader",
    "silent_peer_does_not_block_commits",
    "queue_full_is_busy_not_memory",
    "read_barrier_fails_without_quorum",
    "slow_sync_commits_or_loses_leadership",
    "failed_sync_is_fatal_not_retried",
    "lost_sync_on_a_minority_loses_no_ack",
    "lost_sync_on_one_node_is_detected",
    "torn_last_record_is_truncated",
    "flipped_bit_in_the_middle_fails_start",
    "disk_full_is_reported_and_recovers",
    "slow_links_keep_the_leader",
    "kill_during_snapshot_install_is_all_or_nothing",
    "add_learner_then_promote",
    "removed_leader_is_replaced",
    "removed_node_does_not_disrupt_the_leader",
    "same_change_twice_is_one",
    "change_during_partition",
    "wiped_node_rejoins_only_as_learner",
    "asymmetric_partition",
    "majority_side_elects_the_leader",
];

fn test_raft_backend(consensus: &str) {
    let skipped: Vec<&str> =
        WITHOUT_EXTERNAL.into_iter().chain([WITH_MEMBERSHIP]).chain(OF_LIBRARIES).collect();
    test_backend(&["--consensus", consensus], &skipped);
}

#[test]
fn raftrs_passes_the_conformance_suite() {
    test_raft_backend("raftrs");
}

#[test]
fn openraft_passes_the_conformance_suite() {
    test_raft_backend("openraft");
}

/// Writes the test configuration to a file and returns its path.
fn write_config(folder: &Path, config: &Value) -> String {
    let path = folder.join("config.json");
    std::fs::write(&path, config.to_string()).expect("a configuration");
    path.to_str().expect("a path in UTF-8").to_owned()
}

fn test_etcd(release: Release, arguments: &[&str]) {
    let server = EtcdServer::start_with(release, arguments);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let config = write_config(folder.path(), &json!({ "options": { "endpoints": server.address() } }));
    let skipped: Vec<&str> = OF_MEETING_NODES.into_iter().chain(OF_LIBRARIES).collect();
    test_backend(&["--consensus", "etcd", "--config", &config], &skipped);
}

#[test]
fn the_current_etcd_passes_the_conformance_suite() {
    // The suite causes no failure of the operating system, which alone could lose unsynced data.
    test_etcd(Release::Current, &["--unsafe-no-fsync"]);
}

#[test]
fn the_oldest_etcd_passes_the_conformance_suite() {
    test_etcd(Release::Oldest, &[]);
}

/// Runs the suite on an example plugin with its test configuration.
fn test_example(folder: &Path, library: &Path) {
    let known = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/shared-folder.json");
    let text = std::fs::read(known).expect("the configuration of the examples");
    let mut config: Value = serde_json::from_slice(&text).expect("JSON");
    config["options"]["store"] = format!("{}/store/{{cluster}}", folder.display()).into();
    let config = write_config(folder, &config);
    let library = library.to_str().expect("a path in UTF-8");
    let skipped = OF_MEETING_NODES.into_iter().chain(WITHOUT_EXTERNAL).chain(WITHOUT_LINKS);
    let skipped: Vec<&str> = skipped.collect();
    test_backend(&["--plugin", library, "--config", &config], &skipped);
}

#[test]
fn the_example_plugin_in_rust_passes_the_conformance_suite() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    test_example(folder.path(), &copied_library(folder.path(), "libshared_folder.so"));
}

#[test]
fn the_example_plugin_in_c_passes_the_conformance_suite() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    test_example(folder.path(), &build_c_example(folder.path()));
}

#[test]
fn a_plugin_that_checks_its_leadership_only_between_writes_fails() {
    let _lock = lock();
    let folder = tempfile::tempdir().expect("a temporary directory");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let example = root.join("examples/shared-folder-c");
    let engine = std::fs::read_to_string(example.join("engine.c")).expect("the example");
    let fence = "!failed && node->is_leader && memcmp(found.token, node->own_record.token, 16) == 0";
    assert!(engine.contains(fence));
    let (unfenced, library) = (folder.path().join("engine.c"), folder.path().join("libunfenced.so"));
    std::fs::write(&unfenced, engine.replace(fence, "!failed && node->is_leader")).expect("a source file");
    let mut cc = program("cc");
    cc.current_dir(example).args(["-D_GNU_SOURCE", "-shared", "-fPIC", "-pthread", "-I."]);
    cc.arg("-I").arg(root.join("consensus/plugin/include")).arg(unfenced).arg("-o").arg(&library);
    cc.args(["backend.c", "config.c", "store.c", "log.c", "snapshot.c", "format.c"]);
    assert!(cc.status().expect("a C compiler").success());

    let options = json!({ "store": folder.path().join("store"), "lease.ms": "100" });
    let config = write_config(folder.path(), &json!({ "options": options, "quiet_ms": 300 }));
    let mut suite = Command::new(binary());
    // The full list ends at the first violation too, and has enough pauses not to miss it.
    suite.args(["conformance", "--full", "--nodes", "3", "--config", &config, "--plugin"]).arg(library);
    suite.args(["--case", "leader_paused_during_proposals_is_fenced", "--keep"]).arg(folder.path());
    let out = suite.output().expect("quorate runs");
    let text = String::from_utf8_lossy(&out.stdout);
    assert!(text.contains("was opened"), "{text}");
}

#[test]
fn a_relative_path_of_a_plugin_is_resolved() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let library = build_c_example(folder.path());
    let name = library.file_name().expect("a file");
    let config = write_config(folder.path(), &json!({ "options": { "store": folder.path().join("store") } }));
    let mut command = Command::new(binary());
    command.current_dir(folder.path()).args(["conformance", "--plugin"]).arg(Path::new(".").join(name));
    let out = command.args(["--config", &config, "--case", "construct_does_not_block"]).output();
    let out = out.expect("quorate runs");
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
}

/// Runs one case on a plugin with the fault `does`. Returns the report, or `None` if the case passes.
fn failure(library: &Path, does: &str, case: &str) -> Option<String> {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let config = json!({
        "options": { "does": does },
        "bad_options": { "does": "panic in create" },
        "quiet_ms": 500,
        "timeout_ms": 5000,
    });
    let config = write_config(folder.path(), &config);
    let library = library.to_str().expect("a path in UTF-8");
    // The files of failed cases are removed with the directory.
    let keep = folder.path().to_str().expect("a path in UTF-8");
    let out = quorate(&["--plugin", library, "--config", &config, "--case", case, "--keep", keep]);
    (!out.status.success()).then(|| String::from_utf8_lossy(&out.stdout).into_owned())
}

#[test]
fn the_report_names_the_rule_that_a_plugin_violates() {
    let _lock = lock();
    let folder = tempfile::tempdir().expect("a temporary directory");
    let library = build_fixture(folder.path(), "hostile", &[]);
    for (does, case, expected) in [
        ("need shutdown", "destroy_without_shutdown_is_a_crash", "exited unexpectedly (signal: 6"),
        ("crash in destroy", "process_survives_the_end_of_its_nodes", "exited unexpectedly (signal: 6"),
        ("crash in destroy", "shutdown_ends_streams_and_is_idempotent", "exited unexpectedly (signal: 6"),
        (
            "after destroy",
            "process_survives_the_end_of_its_nodes",
            "called the host after destroy had returned",
        ),
        (
            "open at shutdown",
            "process_survives_the_end_of_its_nodes",
            "completed shutdown before next_leader",
        ),
        ("be alone", "nodes_share_a_process", "there is a node already"),
        ("be alone", "two_logs_share_a_process", "there is a node already"),
        (
            "leak socket",
            "ended_node_releases_its_files_and_ports",
            "still open after shutdown and destroy: {\"socket:",
        ),
        ("trip", "options_hold_any_text", "panicked in create"),
        ("refuse silently", "options_hold_any_text", "rejected its configuration without a reason"),
        ("nothing", "bad_config_fails_in_construct", "panicked in create"),
        ("twice", "shutdown_ends_streams_and_is_idempotent", "completed propose a second time"),
        ("no opening", "process_survives_the_end_of_its_nodes", "an epoch begins with an empty entry"),
        ("late opening", "process_survives_the_end_of_its_nodes", "the opening entry is missing"),
        ("nothing", "isolated_leader_steps_down_within_bound", r#""lacks": {"cut": "why"}"#),
    ] {
        let text = failure(&library, does, case).unwrap_or_else(|| panic!("'{does}' passes {case}"));
        assert!(text.contains(expected), "'{does}' in {case}:\n{text}");
    }
    for case in [
        "ended_node_releases_its_files_and_ports",
        "process_survives_the_end_of_its_nodes",
        "options_hold_any_text",
        "shutdown_ends_streams_and_is_idempotent",
    ] {
        assert_eq!(failure(&library, "nothing", case), None);
    }
}

#[test]
fn a_failed_run_writes_junit_xml_that_a_parser_reads() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let library = build_fixture(folder.path(), "hostile", &[]);
    let config = json!({ "options": { "does": "be alone" }, "lacks": { "cut": "<\"&\u{1}]]>" } });
    let (config, xml) = (write_config(folder.path(), &config), folder.path().join("report.xml"));
    let mut suite = Command::new(binary());
    suite.args(["conformance", "--config", &config, "--nodes", "3", "--plugin"]).arg(library);
    suite.args(["--case", "nodes_share_a_process", "--case", "deposed_leader_is_fenced"]);
    let out = suite.arg("--keep").arg(folder.path()).arg("--junit").arg(&xml).output().expect("quorate runs");
    assert_eq!(out.status.code(), Some(1));
    let script = "import sys, xml.etree.ElementTree as tree\n\
                  for result in tree.parse(sys.argv[1]).findall('*/testcase/*'): print(result.tag, result.get('message'))";
    let parsed = program("python3").args(["-c", script]).arg(&xml).output().expect("Python runs");
    let text = String::from_utf8_lossy(&parsed.stdout);
    assert!(text.starts_with("skipped cut: <\"&\\u{1}]]>\nfailure "), "{parsed:?}");
    assert!(text.contains("there is a node already"), "{text}");
}

#[test]
fn invalid_arguments_have_another_exit_code_than_failed_cases() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let config = folder.path().join("wrong.json");
    std::fs::write(&config, r#"{"lacks": {"flight": "no wings"}}"#).expect("a configuration");
    let config = config.to_str().expect("a path in UTF-8");
    for (arguments, sentence) in [
        (vec!["--consensus", "nothing"], "unknown backend"),
        (vec!["--consensus", "raftrs", "--case", "nothing"], "unknown case or group"),
        (vec!["--consensus", "raftrs", "--config", config], "there is no capability 'flight'"),
        (vec!["--consensus", "etcd"], r#"--config with a file such as {"options": {"endpoints": "#),
        (vec!["--plugin", "/nowhere.so"], "/nowhere.so"),
        (vec![], "--plugin"),
    ] {
        let out = quorate(&arguments);
        let error = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{arguments:?}: {error}");
        assert!(error.contains(sentence), "{arguments:?}: {error}");
    }
    assert!(!Path::new("/nowhere.so").exists());
}
