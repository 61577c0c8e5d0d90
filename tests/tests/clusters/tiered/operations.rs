//! The operator's commands on a bucket, and second clusters beside its owner.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use quorate_tests::{
    cluster::{Backend, Cluster, quorate, wait_for},
    command::Output,
    migration,
};
use serde_json::{Value, json};

use super::steps::*;

fn prepare(bucket: &Path) -> Cluster {
    let keys =
        format!("quorate.tiered.url=file://{}\nquorate.tiered.owner.timeout.ms=4000\n", bucket.display());
    Cluster::prepare_with(1, &Backend::Raftrs, &format!("{CONFIGS}{keys}"))
}

/// Returns a node whose first records are only in the bucket, and the tiered end offset.
fn production(bucket: &Path) -> (Cluster, i64) {
    let mut cluster = migration::start(prepare(bucket));
    client(&cluster, &format!("topic create orders {TIERED}"));
    fill(&cluster, "orders", 0..320);
    let end = wait_until_remote(&mut cluster, "orders");
    wait_for_backups(&cluster);
    (cluster, end)
}

/// Runs a command that takes the node's configuration.
fn on_node(cluster: &mut Cluster, command: &str) -> Output {
    let file = cluster.node(1).properties().to_str().unwrap();
    quorate(&Vec::from_iter(command.split(' ').chain([file])), "")
}

fn files(directory: &Path, is_wanted: fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let all = entries.flat_map(|path| if path.is_dir() { files(&path, is_wanted) } else { vec![path] });
    all.filter(|path| is_wanted(path.file_name().unwrap().to_str().unwrap())).collect()
}

/// The objects of topics and the backups.
fn objects(bucket: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let all = ["topics", "backup"].into_iter().flat_map(|prefix| files(&bucket.join(prefix), |_| true));
    all.map(|file| (file.clone(), fs::read(file).unwrap())).collect()
}

#[test]
fn a_lost_manifest_is_reported_and_rebuilt_and_a_lost_segment_stays_a_fault() {
    let bucket = tempfile::tempdir().unwrap();
    let (mut cluster, _) = production(bucket.path());
    let verify = |cluster: &mut Cluster, flags: &str| {
        let out = on_node(cluster, &format!("bucket verify {flags}"));
        (out.ok, serde_json::from_str::<Value>(out.stdout.lines().next().unwrap()).unwrap())
    };
    let mut segments = files(bucket.path(), |name| name.ends_with(".log"));
    let intact =
        json!({ "partition_count": 1, "segment_count": segments.len(), "faults": [], "rebuilt_count": 0 });
    assert_eq!(verify(&mut cluster, "--json --checksums"), (true, intact.clone()));

    assert_eq!(cluster.node(1).terminate(), Some(0));
    fs::remove_file(&files(bucket.path(), |name| name == "manifest")[0]).unwrap();
    let (before, (is_intact, found)) = (objects(bucket.path()), verify(&mut cluster, "--json"));
    let fault = json!([{ "topic": "orders", "partition": 0, "fault": "the manifest is missing" }]);
    assert_eq!((is_intact, &found["faults"]), (false, &fault));
    assert!(objects(bucket.path()) == before);
    let (is_repaired, repaired) = verify(&mut cluster, "--json --repair");
    assert_eq!((is_repaired, &repaired["rebuilt_count"]), (true, &json!(1)));
    assert_eq!(verify(&mut cluster, "--json"), (true, intact));
    let mut cluster = migration::start(cluster);
    assert_records(&cluster, "orders", 0..320);

    segments.sort();
    fs::remove_file(&segments[1]).unwrap();
    let (is_intact, found) = verify(&mut cluster, "--json --repair");
    assert!(!is_intact && found["faults"].to_string().contains("are missing or damaged"), "{found}");
}

#[test]
fn beside_a_running_owner_a_restore_is_refused_and_a_drill_only_reads() {
    let bucket = tempfile::tempdir().unwrap();
    let ((production, end), mut drill) = (production(bucket.path()), prepare(bucket.path()));
    let before = objects(bucket.path());
    let refused = on_node(&mut drill, "consensus restore --yes --from-bucket");
    assert!(!refused.ok && refused.stderr.contains("--drill"), "{refused:?}");
    let prepared = on_node(&mut drill, "consensus restore --yes --drill --from-bucket");
    assert!(prepared.ok, "{prepared:?}");
    let mut drill = migration::start(drill);
    assert_records(&drill, "orders", 0..end);
    client(&drill, "topic delete orders");
    client(&drill, "topic restore orders --yes");
    assert_eq!(offset(&drill, "orders", LATEST), end);
    assert_records(&drill, "orders", 0..end);
    fill(&drill, "orders", 1000..1200);
    delete_records(&mut drill, "orders", end);
    assert_eq!(drill.node(1).terminate(), Some(0));
    assert!(objects(bucket.path()) == before);
    assert_records(&production, "orders", 0..320);

    drop(production);
    let refused = on_node(&mut drill, "consensus restore --yes --from-bucket");
    assert!(!refused.ok && refused.stderr.contains("the data of a drill"), "{refused:?}");
}

#[test]
fn a_copy_that_starts_while_the_owner_is_stopped_changes_nothing() {
    let bucket = tempfile::tempdir().unwrap();
    let ((mut production, end), mut copy) = (production(bucket.path()), prepare(bucket.path()));
    assert_eq!(production.node(1).terminate(), Some(0));
    let directories = [production.node(1).data(), copy.node(1).data()];
    assert!(Command::new("cp").arg("-aT").args(directories).status().unwrap().success());
    let (before, mut copy) = (objects(bucket.path()), migration::start(copy));
    fill(&copy, "orders", 1000..1200);
    client(&copy, "topic delete orders");
    wait_for("the warning", TIMEOUT, || copy.node(1).log_tail().contains("counts as a copy").then_some(()));
    assert!(objects(bucket.path()) == before);

    let mut production = migration::start(production);
    fill(&production, "orders", 320..500);
    assert!(wait_until_remote(&mut production, "orders") > end);
    assert_records(&production, "orders", 0..500);
}
