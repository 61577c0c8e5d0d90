//! The suite that defines the port of object stores. Each function needs an empty prefix, and leaves no object.

use std::fmt::Debug;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use quorate_tiered::store::{
    Condition, Depth, ObjectStore, StoreError,
    StoreErrorKind::{self, ConditionFailed, Invalid, NotFound},
};

type Checked = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// Checks everything except listings of several pages.
///
/// # Errors
/// The first difference from the port.
pub async fn run(store: &dyn ObjectStore) -> Result<(), String> {
    reads(store).await.map_err(|error| format!("reads: {error}"))?;
    conditions(store).await.map_err(|error| format!("conditions: {error}"))?;
    uploads(store).await.map_err(|error| format!("multipart uploads: {error}"))?;
    listings(store).await.map_err(|error| format!("listings: {error}"))
}

/// Checks a listing of several pages, with 1,008 objects.
///
/// # Errors
/// The first difference from the port.
pub async fn run_paging(store: &dyn ObjectStore) -> Result<(), String> {
    paging(store).await.map_err(|error| format!("paging: {error}"))
}

fn expect<T: Debug + PartialEq>(case: &str, found: T, expected: T) -> Checked {
    if found == expected { Ok(()) } else { Err(format!("{case}: {found:?} instead of {expected:?}").into()) }
}

fn expect_error<T>(case: &str, outcome: Result<T, StoreError>, expected: StoreErrorKind) -> Checked {
    match outcome {
        Err(error) if error.kind == expected => Ok(()),
        outcome => Err(format!("{case}: {:?} instead of {expected:?}", outcome.map(drop)).into()),
    }
}

async fn reads(store: &dyn ObjectStore) -> Checked {
    let (key, bytes) = ("read/object", Bytes::from("0123456789"));
    expect_error("a missing object", store.get(key, 10).await, NotFound)?;
    expect_error("a range of a missing object", store.get_range(key, 0..1).await, NotFound)?;
    let version = store.put(key, bytes.clone(), Condition::None).await?;
    let object = store.get(key, 10).await?;
    expect("an object", (object.bytes, object.version), (bytes, version))?;
    expect_error("an object above the limit", store.get(key, 9).await, Invalid)?;
    expect("a range", store.get_range(key, 7..10).await?, "789".into())?;
    expect_error("a range across the end", store.get_range(key, 7..11).await, Invalid)?;
    expect_error("a range after the end", store.get_range(key, 10..11).await, Invalid)?;
    store.put(key, Bytes::new(), Condition::None).await?;
    expect("an empty object", store.get(key, 0).await?.bytes, Bytes::new())?;
    store.delete(key).await?;
    store.delete(key).await?;
    expect_error("a deleted object", store.get(key, 10).await, NotFound)
}

async fn conditions(store: &dyn ObjectStore) -> Checked {
    let key = "condition/object";
    let put = |text: &'static str, condition| store.put(key, text.into(), condition);
    let first = put("first", Condition::Absent).await?;
    expect_error("If-None-Match of an object", put("other", Condition::Absent).await, ConditionFailed)?;
    let second = put("second", Condition::Matches(first.clone())).await?;
    expect_error("an old version", put("other", Condition::Matches(first)).await, ConditionFailed)?;
    expect("the object after false conditions", store.get(key, 10).await?.bytes, "second".into())?;
    let rivals = ["one", "two"];
    let race = join_all(rivals.map(|text| put(text, Condition::Matches(second.clone())))).await;
    let winners = rivals.into_iter().zip(race).filter(|(_, outcome)| outcome.is_ok());
    let object = store.get(key, 10).await?;
    expect(
        "the winners of a race",
        winners.map(|(text, _)| Bytes::from(text)).collect(),
        vec![object.bytes],
    )?;
    store.delete(key).await?;
    expect_error(
        "If-Match of a missing key",
        put("other", Condition::Matches(object.version)).await,
        ConditionFailed,
    )
}

async fn uploads(store: &dyn ObjectStore) -> Checked {
    const PART_BYTES: u64 = 5 << 20;
    let key = "upload/object";
    let upload = store.begin_upload(key).await?;
    let last = store.put_part(key, &upload, 1, "end".into()).await?;
    store.put_part(key, &upload, 0, "replaced".into()).await?;
    let first = store.put_part(key, &upload, 0, vec![b'.'; PART_BYTES as usize].into()).await?;
    expect_error("an incomplete upload", store.get_range(key, 0..1).await, NotFound)?;
    let parts = vec![first, last];
    store.complete_upload(key, &upload, parts.clone()).await?;
    // Stores differ in whether they remember a completed upload.
    if let Err(error) = store.complete_upload(key, &upload, parts).await {
        expect("a repeated completion", error.kind, NotFound)?;
    }
    store.abort_upload(key, &upload).await?;
    let seam = store.get_range(key, PART_BYTES - 1..PART_BYTES + 3).await?;
    expect("the bytes of two parts", seam, ".end".into())?;
    store.delete(key).await?;

    let upload = store.begin_upload(key).await?;
    let part = store.put_part(key, &upload, 0, "part".into()).await?;
    store.abort_upload(key, &upload).await?;
    expect_error(
        "the completion of an aborted upload",
        store.complete_upload(key, &upload, vec![part]).await,
        NotFound,
    )?;
    expect_error("an aborted upload", store.get(key, 10).await, NotFound)
}

/// Returns the sorted keys and prefixes of all pages.
async fn list(store: &dyn ObjectStore, prefix: &str, depth: Depth) -> Result<Vec<String>, StoreError> {
    let (mut names, mut token) = (Vec::new(), None);
    loop {
        let page = store.list(prefix, depth, token.as_deref()).await?;
        if page.keys.len() + page.prefixes.len() > 1000 {
            return Err(StoreError::new(Invalid, "a page has more than 1,000 names"));
        }
        names.extend(page.keys.into_iter().chain(page.prefixes));
        token = page.next;
        if token.is_none() {
            names.sort();
            return Ok(names);
        }
    }
}

async fn listings(store: &dyn ObjectStore) -> Checked {
    let keys = ["list/a", "list/b/c", "list/b/d/e", "listed"];
    try_join_all(keys.map(|key| store.put(key, "x".into(), Condition::None))).await?;
    for (prefix, depth, expected) in [
        ("", Depth::All, "list/a list/b/c list/b/d/e listed"),
        ("list/", Depth::All, "list/a list/b/c list/b/d/e"),
        ("list/", Depth::Children, "list/a list/b/"),
        ("list/b/", Depth::Children, "list/b/c list/b/d/"),
        ("missing/", Depth::All, ""),
    ] {
        expect(prefix, list(store, prefix, depth).await?.join(" ").as_str(), expected)?;
    }
    try_join_all(keys.map(|key| store.delete(key))).await?;
    expect("deleted objects", list(store, "", Depth::All).await?, Vec::new())
}

async fn paging(store: &dyn ObjectStore) -> Checked {
    let keys = Vec::from_iter((0..1008).map(|index| format!("page/{index:04}")));
    for some in keys.chunks(16) {
        try_join_all(some.iter().map(|key| store.put(key, "x".into(), Condition::None))).await?;
    }
    for depth in [Depth::All, Depth::Children] {
        expect("all pages", list(store, "page/", depth).await? == keys, true)?;
    }
    for some in keys.chunks(16) {
        try_join_all(some.iter().map(|key| store.delete(key))).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_tiered::memory::MemoryStore;

    #[tokio::test]
    async fn the_store_in_memory_follows_the_port() {
        let store = MemoryStore::new();
        assert_eq!((super::run(&store).await, super::run_paging(&store).await), (Ok(()), Ok(())));
        assert!(store.objects().is_empty() && store.incomplete_uploads().is_empty());
    }
}
