//! A panic in an entry point fails only its node.

use std::{fs, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_consensus::{
    Committed, CompactError, ConsensusHandle, Epoch, LogIndex, MembershipChange, MembershipError, NodeId,
    ProposeError, Resume, Snapshot, SnapshotMeta, StartError, runtime::Clock,
};
use quorate_consensus_plugin::Library;

/// Cargo builds the examples before this test, which is in `target/<profile>/build/<package>/<hash>/out`.
fn library() -> (tempfile::TempDir, Arc<Library>) {
    let program = std::env::current_exe().expect("a path");
    let built = program.ancestors().nth(5).expect("target/<profile>").join("examples/libpanics.so");
    // A library is not loaded from a folder that a group can write, as the build folder may be.
    let folder = tempfile::tempdir().expect("a folder");
    let copy = folder.path().join("libpanics.so");
    fs::copy(&built, &copy).unwrap_or_else(|error| panic!("{}: {error}", built.display()));
    let library = Library::open(Path::new(&copy)).expect("a library");
    (folder, library)
}

/// Quiet, because the output of a library is not captured, and would hide that of failed tests.
fn config(entry: &str) -> String {
    format!(
        r#"{{"node":1,"directory_id":"67e55044-10b1-426f-9247-bb680e5fe0c8","folder":"/f","options":{{"in":"{entry}","quiet":"true"}}}}"#
    )
}

async fn start(entry: &str) -> Result<Arc<dyn ConsensusHandle>, StartError> {
    library().1.construct(&config(entry))?.start(Resume::default()).await
}

async fn in_time<F: Future>(future: F) -> F::Output {
    Clock::system().timeout(Duration::from_secs(20), future).await.expect("in time")
}

/// Makes the port's call that panics in `entry`, and checks the result.
async fn call(node: &dyn ConsensusHandle, entry: &str) {
    match entry {
        "propose" => {
            let proposed = node.propose(Epoch(1), Bytes::from_static(b"a")).await;
            assert_eq!(proposed, Err(ProposeError::Unknown));
        }
        "read_barrier" => assert!(node.read_barrier().await.is_err()),
        "compact_begin" | "compact_chunk" | "compact_finish" => {
            let meta = SnapshotMeta { index: LogIndex(1), bytes: 3, ..SnapshotMeta::default() };
            let chunks = stream::iter(["a", "b", "c"]).map(|chunk| Ok(Bytes::from(chunk))).boxed();
            let kept = node.compact(Snapshot { meta, chunks }).await;
            assert!(matches!(kept, Err(CompactError::Unavailable(_))), "{kept:?}");
        }
        "read_snapshot" => {
            let mut snapshot = snapshot(node).await;
            let chunk = snapshot.chunks.next().await;
            assert!(matches!(chunk, Some(Err(_))), "{chunk:?}");
        }
        "change_membership" => {
            let changed = node.change_membership(MembershipChange::Remove(NodeId(2))).await;
            assert!(matches!(changed, Err(MembershipError::Unavailable(_))), "{changed:?}");
        }
        "resign" => node.resign(Epoch(1)).await,
        "next_committed" => assert!(node.committed(LogIndex(0)).next().await.is_none()),
        "next_leader" => assert!(node.leader_events().next().await.is_none()),
        "status" => drop(node.status()),
        "shutdown" => node.shutdown().await,
        other => panic!("no entry point {other}"),
    }
}

/// The snapshot at the start of the log.
async fn snapshot(node: &dyn ConsensusHandle) -> Snapshot {
    match node.committed(LogIndex(0)).next().await {
        Some(Committed::Snapshot(snapshot)) => snapshot,
        other => panic!("{other:?}"),
    }
}

/// Waits for the fatal failure in the status, which is updated asynchronously.
async fn fatal(node: &dyn ConsensusHandle) -> String {
    loop {
        if let Some(fatal) = node.status().fatal {
            return fatal;
        }
        Clock::system().sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_panic_in_create_or_start_is_an_error() {
    for entry in ["create", "start"] {
        let error = in_time(start(entry)).await.err().expect("an error");
        assert!(error.to_string().contains(&format!("panicked in {entry}")), "{error}");
    }
}

#[tokio::test]
async fn a_panic_in_a_call_is_caught_and_fatal() {
    for entry in [
        "propose",
        "read_barrier",
        "read_snapshot",
        "compact_begin",
        "compact_chunk",
        "compact_finish",
        "change_membership",
        "resign",
        "next_committed",
        "next_leader",
        "status",
        "shutdown",
    ] {
        let node = in_time(start(entry)).await.unwrap();
        in_time(call(node.as_ref(), entry)).await;
        let fatal = in_time(fatal(node.as_ref())).await;
        // The result of a snapshot is returned by its last call.
        let named = if entry.starts_with("compact") { "compact_finish" } else { entry };
        assert!(fatal.contains(&format!("panicked in {named}")), "{entry}: {fatal}");
        let proposed = node.propose(Epoch(1), Bytes::from_static(b"a")).await;
        assert_eq!(proposed, Err(ProposeError::Stopped), "{entry}");
        in_time(node.shutdown()).await;
    }
}

#[tokio::test]
async fn a_panic_in_drop_snapshot_is_caught_and_recorded() {
    let (_folder, library) = library();
    let node = library.construct(&config("drop_snapshot")).unwrap().start(Resume::default()).await.unwrap();
    drop(in_time(snapshot(node.as_ref())).await);
    let recorded = async {
        while !library
            .violations()
            .iter()
            .any(|violation| violation.sentence.contains("panicked in drop_snapshot"))
        {
            Clock::system().sleep(Duration::from_millis(10)).await;
        }
    };
    in_time(recorded).await;
    assert_eq!(node.propose(Epoch(1), Bytes::from_static(b"a")).await, Ok(LogIndex(1)));
    assert_eq!(node.status().fatal, None);
    in_time(node.shutdown()).await;
}

#[tokio::test]
async fn a_panic_in_destroy_is_caught() {
    let node = in_time(start("destroy")).await.unwrap();
    drop(node);
    let node = in_time(start("")).await.unwrap();
    assert_eq!(node.propose(Epoch(1), Bytes::from_static(b"a")).await, Ok(LogIndex(1)));
    in_time(node.shutdown()).await;
}
