use uuid::Uuid;

use super::{meta_properties::remove_previous, *};
use crate::{
    broker::storage::previous_run::{RunFile, StorageState},
    runtime::RealDisk,
};

const NAME: &str = "meta.properties";

struct Machine {
    runtime: Runtime,
    root: tempfile::TempDir,
}

impl Machine {
    fn new() -> Self {
        Self { runtime: Runtime::real(), root: tempfile::tempdir().unwrap() }
    }

    fn open(&self, names: &[&str], node: i32, backend: &str) -> Result<Vec<MetaProperties>, MetaError> {
        let dirs: Vec<PathBuf> = names.iter().map(|name| self.root.path().join(name)).collect();
        open(&self.runtime, (&dirs, &dirs[0]), NodeId(node), backend)
    }

    fn accept_loss(&self, names: &[&str]) -> Result<Vec<MetaProperties>, MetaError> {
        let dirs: Vec<PathBuf> = names.iter().map(|name| self.root.path().join(name)).collect();
        accept_loss(&self.runtime, (&dirs, &dirs[0]), NodeId(1), "raftrs")
    }

    fn rename(&self, from: &str, to: &str) {
        std::fs::rename(self.root.path().join(from), self.root.path().join(to)).unwrap();
    }

    fn swap(&self, one: &str, other: &str) {
        self.rename(one, "between");
        self.rename(other, one);
        self.rename("between", other);
    }

    fn remove(&self, file: &str) {
        std::fs::remove_file(self.root.path().join(file)).unwrap();
    }

    /// Rewrites a file in the format of earlier releases, which keep no list of directories.
    fn remove_list(&self, name: &str) {
        self.edit(name, |text| {
            let lines = text.lines().filter(|line| !line.starts_with("quorate.directory."));
            lines.map(|line| format!("{line}\n")).collect()
        });
    }

    fn edit(&self, name: &str, change: impl FnOnce(String) -> String) {
        let path = self.root.path().join(name).join(NAME);
        std::fs::write(&path, change(std::fs::read_to_string(&path).unwrap())).unwrap();
    }
}

#[tokio::test]
async fn a_directory_keeps_its_id_and_an_added_one_gets_the_cluster_id() {
    let machine = Machine::new();
    let mut first = machine.open(&["a", "b"], 0, "raftrs").unwrap();
    assert_ne!(first[0].directory, first[1].directory);
    assert_eq!(first[0].cluster, None);
    let cluster = Uuid::from_bytes([7; 16]);
    first[1].join(&RealDisk, cluster, 1).unwrap();
    let again = machine.open(&["a", "b", "c"], 0, "raftrs").unwrap();
    assert_eq!(again[0].directory, first[0].directory);
    assert!(again.iter().all(|meta| meta.cluster == Some(cluster)), "{again:?}");
}

#[tokio::test]
async fn a_directory_of_apache_kafka_is_not_used() {
    let machine = Machine::new();
    let dir = machine.root.path().join("a");
    std::fs::create_dir_all(dir.join("orders-0")).unwrap();
    std::fs::write(dir.join("orders-0/partition.metadata"), "version: 0\ntopic_id: x\n").unwrap();
    let kafka =
        "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\ndirectory.id=MkU3OEVBNTcwNTJENDM2Qg\n";
    std::fs::write(dir.join(NAME), kafka).unwrap();
    for _ in 0..2 {
        let error = machine.open(&["a"], 1, "raftrs").unwrap_err();
        assert!(matches!(error, MetaError::Foreign { .. }), "{error}");
        let error = machine.accept_loss(&["a"]).unwrap_err();
        assert!(matches!(error, MetaError::Foreign { .. }), "{error}");
        assert!(error.to_string().contains("'quorate migrate'"), "{error}");
        // Without the file, the directory must not count as a new one: partitions that are not in the metadata are deleted.
        let _ = std::fs::remove_file(dir.join(NAME));
    }
}

#[tokio::test]
async fn directories_of_different_generations_are_rejected() {
    let machine = Machine::new();
    let cluster = Uuid::from_bytes([7; 16]);
    let mut all = machine.open(&["a", "b"], 0, "etcd").unwrap();
    all.iter_mut().for_each(|meta| meta.join(&RealDisk, cluster, 1).unwrap());
    all[0].join(&RealDisk, cluster, 2).unwrap();
    let half = machine.open(&["a", "b"], 0, "etcd").unwrap();
    let error = check_generations(&half).unwrap_err().to_string();
    assert!(error.contains("accept-restore"), "{error}");
    all[1].join(&RealDisk, cluster, 2).unwrap();
    let whole = machine.open(&["a", "b", "added"], 0, "etcd").unwrap();
    assert!(whole.iter().all(|meta| meta.generation == 2), "{whole:?}");
    assert!(check_generations(&whole).is_ok());
}

/// Each case changes the directories `a` and `b` of a node, and lists `log.dirs` for the next start.
#[tokio::test]
async fn a_missing_log_directory_is_rejected_until_its_loss_is_accepted() {
    type Change = fn(&Machine);
    let cases: &[(&str, Change, &[&str], bool)] = &[
        ("no change", |_| {}, &["a", "b"], true),
        ("another order", |_| {}, &["b", "a"], true),
        ("one added", |_| {}, &["a", "b", "c"], true),
        ("another mount point", |machine| machine.rename("b", "c"), &["a", "c"], true),
        ("mount points swapped", |machine| machine.swap("a", "b"), &["a", "b"], true),
        ("one not mounted", |machine| machine.rename("b", "away"), &["a", "b"], false),
        ("the first not mounted", |machine| machine.rename("a", "away"), &["a", "b"], false),
        ("one removed", |_| {}, &["a"], false),
        ("one removed, another added", |_| {}, &["a", "c"], false),
        ("meta.properties missing", |machine| machine.remove("b/meta.properties"), &["a", "b"], false),
        (
            "files of an earlier release",
            |machine| ["a", "b"].iter().for_each(|name| machine.remove_list(name)),
            &["a", "b"],
            true,
        ),
        (
            "first start interrupted before the second directory was created",
            |machine| {
                machine.remove_list("a");
                machine.remove("b/meta.properties");
            },
            &["a", "b"],
            true,
        ),
        (
            "start interrupted before an added directory was in all lists",
            |machine| {
                machine.open(&["a", "b", "c"], 1, "raftrs").unwrap();
                machine.remove_list("b");
            },
            &["a", "b", "c"],
            true,
        ),
    ];
    for (what, change, configured, starts) in cases {
        let machine = Machine::new();
        let before = machine.open(&["a", "b"], 1, "raftrs").unwrap();
        change(&machine);
        let opened = machine.open(configured, 1, "raftrs");
        assert_eq!(opened.is_ok(), *starts, "{what}: {opened:?}");
        let again = machine.open(configured, 1, "raftrs");
        assert_eq!(again.is_ok(), *starts, "{what}, second start: {again:?}");
        let Err(error) = opened else { continue };
        let text = error.to_string();
        assert!(matches!(error, MetaError::Missing { .. }) && text.contains("accept-loss"), "{what}: {text}");
        let is_listed = before.iter().any(|meta| text.contains(&meta.directory.to_string()));
        assert!(is_listed, "{what}: {text}");
        machine.accept_loss(configured).unwrap();
        machine.open(configured, 1, "raftrs").unwrap();
    }
}

#[tokio::test]
async fn an_empty_directory_is_rejected_after_an_upgrade_from_a_release_without_lists() {
    let machine = Machine::new();
    let mut before = machine.open(&["a", "b"], 1, "raftrs").unwrap();
    before.iter_mut().for_each(|meta| meta.join(&RealDisk, Uuid::from_bytes([7; 16]), 1).unwrap());
    ["a", "b"].iter().for_each(|name| machine.remove_list(name));
    machine.rename("b", "away");
    for _ in 0..2 {
        let error = machine.open(&["a", "b"], 1, "raftrs").unwrap_err().to_string();
        let b = machine.root.path().join("b").display().to_string();
        assert!(error.contains(&b) && error.contains("accept-loss"), "{error}");
    }
    std::fs::remove_dir(machine.root.path().join("b")).unwrap();
    machine.rename("away", "b");
    machine.open(&["a", "b"], 1, "raftrs").expect("mounted again");
}

/// Creates the directories `a` and `b` with a partition in `b`, accepts the loss of `b`, and mounts the lost disk
/// again at `b`. Its replacement is then in `new`. Returns the ids of the lost directory and of the replacement.
fn with_a_returned_directory(machine: &Machine, was_used: bool) -> [String; 2] {
    let before = machine.open(&["a", "b"], 1, "raftrs").unwrap();
    let partition = machine.root.path().join("b/orders-0");
    std::fs::create_dir(&partition).unwrap();
    let topic = crate::ids::base64_id(Uuid::from_u128(7));
    std::fs::write(partition.join("partition.metadata"), format!("version: 0\ntopic_id: {topic}\n")).unwrap();
    machine.rename("b", "away");
    let after = machine.accept_loss(&["a", "b"]).unwrap();
    if was_used {
        machine.open(&["a", "b"], 1, "raftrs").unwrap();
        ["a", "b"]
            .iter()
            .for_each(|name| remove_previous(&RealDisk, &machine.root.path().join(name)).unwrap());
    }
    machine.rename("b", "new");
    machine.rename("away", "b");
    [before, after].map(|all| all[1].directory.to_string())
}

#[tokio::test]
async fn a_lost_directory_is_accepted_again_before_the_node_has_run() {
    let machine = Machine::new();
    let [old, _] = with_a_returned_directory(&machine, false);
    for _ in 0..2 {
        let all = machine.open(&["a", "b"], 1, "raftrs").unwrap();
        assert_eq!(all[1].directory.to_string(), old);
    }
    machine.rename("b", "away");
    machine.rename("new", "b");
    assert!(machine.open(&["a", "b"], 1, "raftrs").is_err(), "the lost directory is listed again");
}

#[tokio::test]
async fn a_lost_directory_is_outdated_after_the_node_has_run() {
    let machine = Machine::new();
    let [old, new] = with_a_returned_directory(&machine, true);
    let results = [machine.open(&["a", "b"], 1, "raftrs"), machine.accept_loss(&["a", "b"])];
    for error in results.map(|opened| opened.unwrap_err().to_string()) {
        assert!(error.contains(&old) && error.contains(&new) && error.contains("out of date"), "{error}");
    }
    // Both remedies of the error message work.
    machine.rename("b", "away");
    machine.rename("new", "b");
    machine.open(&["a", "b"], 1, "raftrs").expect("the replacement is mounted");
    std::fs::remove_dir_all(machine.root.path().join("b")).unwrap();
    machine.rename("away", "b");
    std::fs::remove_dir_all(machine.root.path().join("b")).unwrap();
    machine.accept_loss(&["a", "b"]).unwrap();
    machine.open(&["a", "b"], 1, "raftrs").expect("the loss of the replacement is accepted");
}

#[tokio::test]
async fn an_accepted_loss_is_kept_until_it_is_reported() {
    let machine = Machine::new();
    machine.open(&["a", "b"], 1, "raftrs").unwrap();
    let (disk, a) = (RealDisk, machine.root.path().join("a"));
    RunFile::open(&disk, &a, false, StorageState::default()).unwrap().mark_clean(&disk).unwrap();
    machine.accept_loss(&["a"]).unwrap();
    let state = RunFile::open(&disk, &a, true, StorageState::default()).unwrap();
    assert!(state.has_lost_directories() && !state.previous.storage.page_cache_lost, "{state:?}");
    let state = RunFile::open(&disk, &a, true, StorageState::default()).unwrap();
    assert!(state.has_lost_directories());
    state.mark_reported(&disk).unwrap();
    assert!(!RunFile::open(&disk, &a, true, StorageState::default()).unwrap().has_lost_directories());
}

#[tokio::test]
async fn metadata_in_another_log_directory_is_rejected() {
    let machine = Machine::new();
    machine.open(&["a", "b"], 1, "raftrs").unwrap();
    let path = |name: &str| machine.root.path().join(name);
    let dirs = [path("b"), path("a")];
    let check = |metadata: &str| check_metadata_dir(&machine.runtime, &dirs, &path(metadata));
    assert!(check("b").is_ok(), "the node has not run yet");
    RunFile::open(&RealDisk, &path("a"), false, StorageState::default()).unwrap();
    assert!(check("a").is_ok());
    let error = check("b").unwrap_err().to_string();
    assert!(error.contains(&format!("metadata.log.dir={}", path("a").display())), "{error}");
    assert!(machine.accept_loss(&["b", "a"]).is_err(), "nothing is lost");
    machine.open(&["added", "a", "b"], 1, "raftrs").unwrap_err();
    machine.open(&["a", "b"], 1, "raftrs").expect("a rejected start changes no list");
}

#[tokio::test]
async fn unknown_keys_are_kept() {
    let machine = Machine::new();
    machine.open(&["a"], 1, "etcd").unwrap();
    machine.edit("a", |text| text + "#note\nother.key = kept\n");
    let mut all = machine.open(&["a"], 1, "etcd").unwrap();
    all[0].join(&RealDisk, Uuid::from_bytes([7; 16]), 1).unwrap();
    machine.edit("a", |text| {
        assert!(text.contains("other.key=kept\n") && text.contains("version=1\n"), "{text}");
        text
    });
}

#[tokio::test]
async fn a_directory_of_another_node_or_backend_is_rejected_with_the_remedy() {
    let machine = Machine::new();
    machine.open(&["a"], 1, "raftrs").unwrap();
    let error = machine.open(&["a"], 2, "raftrs").unwrap_err().to_string();
    assert!(error.contains("belongs to node 1, this is node 2"), "{error}");
    let error = machine.open(&["a"], 1, "etcd").unwrap_err().to_string();
    assert!(error.contains("set consensus=raftrs"), "{error}");
}

#[tokio::test]
async fn a_copied_directory_and_directories_of_two_clusters_are_rejected() {
    let machine = Machine::new();
    machine.open(&["a", "b"], 1, "raftrs").unwrap();
    let copy = std::fs::read_to_string(machine.root.path().join("a").join(NAME)).unwrap();
    machine.edit("b", |_| copy);
    let error = machine.open(&["a", "b"], 1, "raftrs").unwrap_err();
    assert!(matches!(error, MetaError::Duplicate { .. }), "{error}");
    for (name, byte) in [("c", 1), ("d", 2)] {
        let mut made = machine.open(&[name], 1, "raftrs").unwrap();
        made[0].join(&RealDisk, Uuid::from_bytes([byte; 16]), 1).unwrap();
    }
    let error = machine.open(&["c", "d"], 1, "raftrs").unwrap_err();
    assert!(matches!(error, MetaError::Clusters { .. }), "{error}");
}

#[tokio::test]
async fn a_damaged_file_is_rejected() {
    let machine = Machine::new();
    machine.open(&["a"], 1, "raftrs").unwrap();
    for (change, problem) in [
        ("version=1", "version=2"),
        ("directory.id=", "directory.id=x"),
        ("quorate.generation=1", "quorate.generation=0"),
        ("version=1", "version"),
    ] {
        let before = std::fs::read_to_string(machine.root.path().join("a").join(NAME)).unwrap();
        machine.edit("a", |text| text.replace(change, problem));
        let error = machine.open(&["a"], 1, "raftrs").unwrap_err();
        assert!(matches!(error, MetaError::Damaged { .. }), "{problem}: {error}");
        machine.edit("a", |_| before);
    }
}

#[tokio::test]
async fn a_start_completes_an_interrupted_step_into_a_generation() {
    use crate::metadata::generation::Generation;

    let (machine, cluster) = (Machine::new(), Uuid::from_u128(7));
    let mut dirs = machine.open(&["a", "b"], 1, "raftrs").unwrap();
    dirs.iter_mut().for_each(|dir| dir.join(&RealDisk, cluster, 1).unwrap());
    dirs[0].enter(&RealDisk, cluster, 3, "etcd").unwrap();
    let paths = ["a", "b", "c"].map(|name| machine.root.path().join(name));
    let mut dirs = open_any_backend(&machine.runtime, (&paths, &paths[0]), NodeId(1), "openraft").unwrap();
    let mut repaired = |cluster, number| {
        let record = Generation { cluster, number, kind: "etcd".to_owned(), ..Generation::default() };
        repair(&machine.runtime, &mut dirs, &paths[0], &record)
    };
    assert!(matches!(repaired(Uuid::max(), 3), Err(MetaError::Clusters { .. })));
    assert!(matches!(repaired(cluster, 2), Err(MetaError::Generations { .. })));
    repaired(cluster, 3).unwrap();
    let dirs = machine.open(&["a", "b", "c"], 1, "etcd").unwrap();
    assert!(dirs.iter().all(|dir| dir.generation == 3 && !dir.has_had_backend("openraft")));
    assert!(dirs[1].has_had_backend("raftrs"));
}

#[tokio::test]
async fn a_node_that_becomes_a_voter_while_it_runs_has_a_private_directory() {
    use std::os::unix::fs::PermissionsExt as _;

    let Machine { runtime, root } = Machine::new();
    voter_id(&runtime, root.path(), DirectoryId::default()).unwrap();
    assert_eq!(root.path().join(CONSENSUS_DIR).metadata().unwrap().permissions().mode() & 0o077, 0);
}
