//! The directory as a store. Two stores on one directory stand for two processes: each locks its own descriptors.

use std::{
    fs::{self, File},
    time::UNIX_EPOCH,
};

use futures_util::future::join_all;
use tempfile::tempdir;

use super::*;
use crate::conformance;

fn names(directory: &Path) -> Vec<String> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[tokio::test]
async fn a_directory_follows_the_port_and_keeps_no_empty_directory() {
    let root = tempdir().unwrap();
    assert_eq!(conformance::run(&DirectoryStore::open(root.path()).unwrap()).await, Ok(()));
    assert_eq!(names(root.path()), [".quorate"]);
    assert_eq!(names(&root.path().join(".quorate/tmp")), [""; 0]);
}

#[tokio::test]
async fn conditional_writes_of_several_stores_lose_no_update() {
    let root = tempdir().unwrap();
    let stores = [(); 4].map(|()| DirectoryStore::open(root.path()).unwrap());
    // The comparison of a large object takes long enough for the writers to overlap.
    let content = |count: u8| Bytes::from(vec![count; 1 << 18]);
    stores[0].put("a/count", content(0), Condition::Absent).await.unwrap();
    let increment = async |store: &DirectoryStore| {
        let old = store.get("a/count", u64::MAX).await.unwrap();
        u8::from(
            store.put("a/count", content(old.bytes[0] + 1), Condition::Matches(old.version)).await.is_ok(),
        )
    };
    for round in 1..=10 {
        let before = stores[0].get_range("a/count", 0..1).await.unwrap()[0];
        let successes: u8 = join_all(stores.iter().map(&increment)).await.into_iter().sum();
        let after = stores[0].get_range("a/count", 0..1).await.unwrap()[0];
        assert!(
            successes > 0 && after == before + successes,
            "round {round}: {before} + {successes} is {after}"
        );
    }
}

#[tokio::test]
async fn a_missing_root_is_rejected_and_not_created() {
    let parent = tempdir().unwrap();
    let store = DirectoryStore::open(&parent.path().join("unmounted")).unwrap();
    let errors = [
        store.get("a", 1).await.unwrap_err(),
        store.get_range("a", 0..1).await.unwrap_err(),
        store.put("a/b", "x".into(), Condition::None).await.unwrap_err(),
        store.begin_upload("a").await.unwrap_err(),
        store.delete("a").await.unwrap_err(),
        store.list("a/", Depth::All, None).await.unwrap_err(),
    ];
    assert!(errors.iter().all(|error| error.kind == StoreErrorKind::Rejected), "{errors:?}");
    assert_eq!(names(parent.path()), [""; 0]);
}

#[tokio::test]
async fn no_key_leaves_the_root() {
    let parent = tempdir().unwrap();
    let (root, outside) = (parent.path().join("root"), parent.path().join("outside"));
    fs::create_dir(&root).and_then(|()| fs::write(&outside, "kept")).unwrap();
    let store = DirectoryStore::open(&root).unwrap();
    for key in
        ["../outside", "a/../../outside", outside.to_str().unwrap(), "", "a//b", "a/", ".quorate/tmp/x"]
    {
        let errors = [
            store.get(key, 9).await.unwrap_err(),
            store.put(key, "x".into(), Condition::None).await.unwrap_err(),
            store.delete(key).await.unwrap_err(),
            store.list(&format!("{key}/"), Depth::All, None).await.unwrap_err(),
        ];
        assert!(errors.iter().all(|error| error.kind == StoreErrorKind::Invalid), "{key}: {errors:?}");
    }
    assert!(store.put_part("a", "../../..", 0, "x".into()).await.is_err());
    assert_eq!((fs::read_to_string(outside).unwrap().as_str(), names(parent.path()).len()), ("kept", 2));
}

#[tokio::test]
async fn the_first_write_removes_only_stale_temporary_files() {
    let root = tempdir().unwrap();
    let (store, temporary) = (DirectoryStore::open(root.path()).unwrap(), root.path().join(".quorate/tmp"));
    let (current, stale) = (store.begin_upload("a").await.unwrap(), store.begin_upload("b").await.unwrap());
    fs::write(temporary.join("file"), "").unwrap();
    for name in [stale.as_str(), "file"] {
        File::open(temporary.join(name)).unwrap().set_modified(UNIX_EPOCH).unwrap();
    }
    store.put("c", "x".into(), Condition::None).await.unwrap();
    assert_eq!(names(&temporary), [current]);
}

#[tokio::test]
async fn pages_continue_inside_a_directory_in_the_order_of_the_keys() {
    let root = tempdir().unwrap();
    let mut keys = Vec::new();
    for directory in ["a", "a-b", "a0"] {
        fs::create_dir(root.path().join(directory)).unwrap();
        keys.extend((0..400).map(|index| format!("{directory}/{index}")));
    }
    keys.iter().try_for_each(|key| fs::write(root.path().join(key), "")).unwrap();
    keys.sort();
    let store = DirectoryStore::open(root.path()).unwrap();
    let first = store.list("", Depth::All, None).await.unwrap();
    let second = store.list("", Depth::All, first.next.as_deref()).await.unwrap();
    assert_eq!((first.keys.len(), second.next), (1000, None));
    assert_eq!([first.keys, second.keys].concat(), keys);
}
