//! Reads manifests from the bucket. Leaders, followers and restores use it.

use futures_util::future::try_join_all;
use thiserror::Error;

use super::Bucket;
use crate::{
    ids::PartitionId,
    tiered::{
        envelope::FormatError,
        keys,
        manifest::{Manifest, OBJECT_BYTES_MAX, ObjectName, Owner, RemoteLog},
        store::{Depth, Object, StoreError, StoreErrorKind, Version},
    },
};

/// The pages of one manifest that are requested at a time.
const PAGE_READS_MAX: usize = 16;

/// The reads in a row that must fail their checksum before an object counts as damaged. A repair drops what is damaged, and the
/// damage may be that of a response.
pub(in crate::broker) const DAMAGED_READS: usize = 8;

/// A manifest, or an object that it refers to, cannot be read.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{key} is missing from the bucket")]
    Missing { key: String },
    #[error("{key} cannot be read: {error}")]
    Format { key: String, error: FormatError },
}

/// Returns `None` if the partition has no manifest.
pub(crate) async fn load_head(
    bucket: &Bucket,
    partition: PartitionId,
    tiered_epoch: u32,
) -> Result<Option<Manifest>, LoadError> {
    Ok(load_versioned(bucket, partition, tiered_epoch).await?.map(|(manifest, _)| manifest))
}

/// As [`load_head`], with all pages, and see [`own`].
pub(crate) async fn load(
    bucket: &Bucket,
    partition: PartitionId,
    tiered_epoch: u32,
) -> Result<Option<RemoteLog>, LoadError> {
    let Some(manifest) = load_head(bucket, partition, tiered_epoch).await? else { return Ok(None) };
    let manifest = own(bucket, &manifest).await?.unwrap_or(manifest);
    load_pages(bucket, manifest).await.map(Some)
}

/// Returns this cluster's last manifest if a takeover by another one has replaced it with `current`.
pub(crate) async fn own(bucket: &Bucket, current: &Manifest) -> Result<Option<Manifest>, LoadError> {
    let ((last, earlier), Owner { partition, tiered_epoch, .. }) = (bucket.own_takeovers(), current.owner());
    let is_foreign = |takeover: &u64| ![0, *takeover].contains(&current.takeover());
    for takeover in [last].into_iter().chain(earlier).take_while(is_foreign) {
        let key = keys::replaced_manifest(partition, tiered_epoch, takeover);
        if let Some((replaced, _)) = load_key(bucket, key, partition, tiered_epoch).await? {
            return Ok(Some(replaced));
        }
    }
    Ok(None)
}

pub(crate) async fn load_versioned(
    bucket: &Bucket,
    partition: PartitionId,
    tiered_epoch: u32,
) -> Result<Option<(Manifest, Version)>, LoadError> {
    load_key(bucket, keys::manifest(partition, tiered_epoch), partition, tiered_epoch).await
}

async fn load_key(
    bucket: &Bucket,
    key: String,
    partition: PartitionId,
    tiered_epoch: u32,
) -> Result<Option<(Manifest, Version)>, LoadError> {
    let object = match get(bucket, &key, OBJECT_BYTES_MAX).await {
        Err(LoadError::Missing { .. }) => return Ok(None),
        object => object?,
    };
    let error = match Manifest::decode(&object.bytes) {
        Ok(found) if (found.owner().partition, found.owner().tiered_epoch) == (partition, tiered_epoch) => {
            return Ok(Some((found, object.version)));
        }
        Ok(_) => FormatError::Invalid("it is the manifest of another partition"),
        Err(error) => error,
    };
    Err(LoadError::Format { key, error })
}

/// Returns whether the prefix of a partition has a segment.
pub(crate) async fn has_segments(bucket: &Bucket, owner: Owner) -> Result<bool, StoreError> {
    let prefix = keys::partition_prefix(owner.partition, owner.tiered_epoch);
    let listed = bucket.list_all(&prefix, Depth::All).await?.keys;
    Ok(listed.iter().any(|key| key.strip_prefix(&prefix).and_then(ObjectName::parse).is_some()))
}

pub(crate) async fn load_pages(bucket: &Bucket, manifest: Manifest) -> Result<RemoteLog, LoadError> {
    let (owner, mut pages) = (manifest.owner(), Vec::new());
    for keys in manifest.page_keys().chunks(PAGE_READS_MAX) {
        let reads: Vec<_> = keys.iter().map(|key| get(bucket, key, OBJECT_BYTES_MAX)).collect();
        pages.extend(try_join_all(reads).await?.into_iter().map(|object| object.bytes));
    }
    RemoteLog::assemble(manifest, &pages).map_err(|error| {
        let key = format!("a page of {}", keys::manifest(owner.partition, owner.tiered_epoch));
        LoadError::Format { key, error }
    })
}

/// Reads an object. The errors that concern this object alone are not [`LoadError::Store`].
pub(crate) async fn get(bucket: &Bucket, key: &str, bytes_max: u64) -> Result<Object, LoadError> {
    bucket.get(key, bytes_max).await.map_err(|error| match error.kind {
        StoreErrorKind::NotFound => LoadError::Missing { key: key.to_owned() },
        StoreErrorKind::Invalid => {
            LoadError::Format { key: key.to_owned(), error: FormatError::Invalid("it is too large") }
        }
        _ => LoadError::Store(error),
    })
}
