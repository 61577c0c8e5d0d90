//! A directory as a store, which several processes may share. An object is the file at the path of its key.

mod files;
mod listing;

#[cfg(test)]
mod directory_test;

use std::{io, ops::Range, path::Path, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use quorate_tiered::store::{
    Condition, Depth, Listing, Object, ObjectStore, StoreError, StoreErrorKind, Version,
};

use self::files::Files;
use crate::threads::Threads;

pub(crate) struct DirectoryStore {
    files: Arc<Files>,
    location: String,
    threads: Threads,
}

impl DirectoryStore {
    /// Does not access the directory, whose volume may be down.
    pub(crate) fn open(root: &Path) -> io::Result<Self> {
        let location = format!("file://{}", root.display());
        Ok(Self { files: Arc::new(Files::new(root)), location, threads: Threads::for_files()? })
    }

    async fn run<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Files, &str) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (files, key) = (self.files.clone(), key.to_owned());
        self.threads
            .run_blocking(move || work(&files, &key).map_err(|error| describe(&files, &key, &error)))
            .await
    }
}

fn describe(files: &Files, key: &str, error: &io::Error) -> StoreError {
    use io::ErrorKind::{
        InvalidInput, PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull, UnexpectedEof,
        Unsupported,
    };
    let kind = match error.kind() {
        _ if error.get_ref().is_some_and(|inner| inner.is::<files::FalseCondition>()) => {
            StoreErrorKind::ConditionFailed
        }
        _ if files::is_missing(error) && !files.root.is_dir() => {
            return StoreError::new(
                StoreErrorKind::Rejected,
                "the directory does not exist: create it, or mount its volume",
            );
        }
        _ if files::is_missing(error) => StoreErrorKind::NotFound,
        InvalidInput | UnexpectedEof => StoreErrorKind::Invalid,
        PermissionDenied | ReadOnlyFilesystem => {
            let remedy = "the node's user must be able to write the directory, and a systemd unit needs ReadWritePaths";
            return StoreError::new(StoreErrorKind::Rejected, format!("'{key}': {error}: {remedy}"));
        }
        StorageFull | QuotaExceeded | Unsupported => StoreErrorKind::Rejected,
        _ => StoreErrorKind::Unavailable,
    };
    StoreError::new(kind, format!("'{key}': {error}"))
}

#[async_trait]
impl ObjectStore for DirectoryStore {
    fn location(&self) -> &str {
        &self.location
    }

    async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError> {
        self.run(key, move |files, key| files.get(key, bytes_max)).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.run(key, move |files, key| files.get_range(key, range)).await
    }

    async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        self.run(key, move |files, key| files.put(key, &bytes, &condition)).await
    }

    async fn begin_upload(&self, key: &str) -> Result<String, StoreError> {
        self.run(key, Files::begin_upload).await
    }

    async fn put_part(
        &self,
        key: &str,
        upload: &str,
        index: usize,
        bytes: Bytes,
    ) -> Result<String, StoreError> {
        let upload = upload.to_owned();
        self.run(key, move |files, _| files.put_part(&upload, index, &bytes)).await
    }

    async fn complete_upload(&self, key: &str, upload: &str, parts: Vec<String>) -> Result<(), StoreError> {
        let upload = upload.to_owned();
        self.run(key, move |files, key| files.complete_upload(key, &upload, &parts)).await
    }

    async fn abort_upload(&self, key: &str, upload: &str) -> Result<(), StoreError> {
        let upload = upload.to_owned();
        self.run(key, move |files, _| files.abort_upload(&upload)).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.run(key, Files::delete).await
    }

    async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError> {
        let after = token.unwrap_or_default().to_owned();
        self.run(prefix, move |files, prefix| listing::page(files, prefix, depth, &after)).await
    }
}
