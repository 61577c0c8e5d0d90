//! S3 and the stores with its protocol. `object_store` signs the requests and parses the responses.
//!
//! The adapter connects only to its endpoint, to the server of the named credentials, and to the configured proxy.

mod connections;
mod credentials;
mod errors;
pub(crate) mod origin;
mod proxy;
mod renewal;
mod transport;

#[cfg(test)]
mod s3_test;

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use async_trait::async_trait;
use bytes::Bytes;
use object_store::{
    GetOptions, ObjectStore as _, ObjectStoreExt as _, PutMode, RetryConfig, UpdateVersion,
    aws::{AmazonS3, AmazonS3ConfigKey, Checksum},
    list::{PaginatedListOptions, PaginatedListStore as _},
    multipart::{MultipartStore as _, PartId},
    path::Path,
};
use quorate_tiered::store::{
    Condition, Depth, Listing, Object, ObjectStore, StoreError, StoreErrorKind, Version,
};

use self::{
    renewal::Credentials,
    transport::{ObjectBytesMax, Transport},
};
use crate::{config::S3Config, threads::Threads};

/// S3's limit.
const PARTS_MAX: usize = 10_000;

pub(crate) struct S3Store {
    s3: AmazonS3,
    /// Used once the store needs checksums. Some other stores reject their header.
    with_checksums: AmazonS3,
    needs_checksums: Arc<AtomicBool>,
    credentials: Arc<Credentials>,
    prefix: String,
    location: String,
    threads: Threads,
}

impl S3Store {
    pub(crate) fn open(config: &S3Config) -> Result<Self, String> {
        let (builder, issuer) = credentials::configure(config)?;
        let transport = Transport::new(config, issuer)?;
        let needs_checksums = transport.needs_checksums.clone();
        let mut builder = builder
            .with_http_connector(transport)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_bucket_name(&config.bucket)
            .with_region(&config.region)
            .with_endpoint(config.origin.to_string())
            .with_virtual_hosted_style_request(!config.is_path_style)
            .with_disable_bulk_delete(true);
        // The library does not export the type of these keys.
        let kms_key = config.kms_key.as_deref();
        for (name, value) in
            [("aws_server_side_encryption", config.encryption), ("aws_sse_kms_key_id", kms_key)]
        {
            if let Some(value) = value {
                builder = builder.with_config(name.parse::<AmazonS3ConfigKey>().map_err(text)?, value);
            }
        }
        let credentials =
            Arc::new(Credentials::new(builder.clone().build().map_err(text)?.credentials().clone()));
        let builder = builder.with_credentials(credentials.clone());
        Ok(Self {
            s3: builder.clone().build().map_err(text)?,
            with_checksums: builder.with_checksum_algorithm(Checksum::SHA256).build().map_err(text)?,
            needs_checksums,
            credentials,
            prefix: config.prefix.clone(),
            location: format!("s3://{}/{}", config.bucket, config.prefix).trim_end_matches('/').to_owned(),
            threads: Threads::for_network().map_err(text)?,
        })
    }

    /// Runs a request for the object `key` on the threads of the store.
    async fn send<T, F>(&self, key: &str, request: impl FnOnce(AmazonS3, Path) -> F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let name = format!("{}{key}", self.prefix);
        let path = Path::parse(&name).ok().filter(|path| !key.is_empty() && path.as_ref() == name);
        let path =
            path.ok_or_else(|| StoreError::new(StoreErrorKind::Invalid, format!("{key:?} is no valid key")))?;
        let s3 = if self.needs_checksums.load(Relaxed) { &self.with_checksums } else { &self.s3 };
        self.run(key, request(s3.clone(), path)).await
    }

    async fn run<T: Send + 'static>(
        &self,
        key: &str,
        request: impl Future<Output = object_store::Result<T>> + Send + 'static,
    ) -> Result<T, StoreError> {
        let outcome =
            self.threads.run(async { request.await.map_err(|error| errors::of_library(&error)) }).await;
        outcome.map_err(|error| match self.credentials.failure() {
            Some(cause) if error.kind == StoreErrorKind::Rejected => {
                StoreError::new(cause.kind, format!("'{key}': {cause}; the last credentials get {error}"))
            }
            _ => StoreError::new(error.kind, format!("'{key}': {error}")),
        })
    }

    /// Returns the bytes and the ETag.
    async fn read(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        bytes_max: u64,
    ) -> Result<(Bytes, Option<String>), StoreError> {
        let mut options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        options.extensions.insert(ObjectBytesMax(bytes_max));
        self.send(key, |s3, path| async move {
            let response = s3.get_opts(&path, options).await?;
            let tag = response.meta.e_tag.clone();
            Ok((response.bytes().await?, tag))
        })
        .await
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn version(key: &str, tag: Option<String>) -> Result<Version, StoreError> {
    tag.ok_or_else(|| StoreError::new(StoreErrorKind::Rejected, format!("'{key}': the response has no ETag")))
}

fn ignore_missing(outcome: Result<(), StoreError>) -> Result<(), StoreError> {
    outcome.or_else(|error| if error.kind == StoreErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[async_trait]
impl ObjectStore for S3Store {
    fn location(&self) -> &str {
        &self.location
    }

    async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError> {
        let (bytes, tag) = self.read(key, None, bytes_max).await?;
        Ok(Object::new(bytes, version(key, tag)?))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let length = range.end.saturating_sub(range.start);
        // S3 shortens a range that begins inside the object.
        let (bytes, _) = self.read(key, Some(range.clone()), length).await?;
        let short = || StoreError::new(StoreErrorKind::Invalid, format!("'{key}' lacks the bytes {range:?}"));
        Some(bytes).filter(|bytes| bytes.len() as u64 == length).ok_or_else(short)
    }

    async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        let mode = match condition {
            Condition::None => PutMode::Overwrite,
            Condition::Absent => PutMode::Create,
            Condition::Matches(tag) => PutMode::Update(UpdateVersion { e_tag: Some(tag), version: None }),
            other => {
                return Err(StoreError::new(StoreErrorKind::Rejected, format!("{other:?} is not supported")));
            }
        };
        let put =
            self.send(key, |s3, path| async move { s3.put_opts(&path, bytes.into(), mode.into()).await });
        version(key, put.await?.e_tag)
    }

    async fn begin_upload(&self, key: &str) -> Result<String, StoreError> {
        self.send(key, |s3, path| async move { s3.create_multipart(&path).await }).await
    }

    async fn put_part(
        &self,
        key: &str,
        upload: &str,
        index: usize,
        bytes: Bytes,
    ) -> Result<String, StoreError> {
        if index >= PARTS_MAX {
            return Err(StoreError::new(
                StoreErrorKind::Invalid,
                format!("'{key}' exceeds {PARTS_MAX} parts"),
            ));
        }
        let upload = upload.to_owned();
        let put =
            self.send(key, |s3, path| async move { s3.put_part(&path, &upload, index, bytes.into()).await });
        Ok(put.await?.content_id)
    }

    async fn complete_upload(&self, key: &str, upload: &str, parts: Vec<String>) -> Result<(), StoreError> {
        let (upload, parts) =
            (upload.to_owned(), parts.into_iter().map(|content_id| PartId { content_id }).collect());
        self.send(key, |s3, path| async move { s3.complete_multipart(&path, &upload, parts).await.map(drop) })
            .await
    }

    async fn abort_upload(&self, key: &str, upload: &str) -> Result<(), StoreError> {
        let upload = upload.to_owned();
        ignore_missing(
            self.send(key, |s3, path| async move { s3.abort_multipart(&path, &upload).await }).await,
        )
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        ignore_missing(self.send(key, |s3, path| async move { s3.delete(&path).await }).await)
    }

    async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError> {
        let options = PaginatedListOptions {
            delimiter: (depth == Depth::Children).then_some("/".into()),
            max_keys: Some(1000),
            page_token: token.map(str::to_owned),
            ..PaginatedListOptions::default()
        };
        let (s3, whole) = (self.s3.clone(), format!("{}{prefix}", self.prefix));
        let page = self.run(prefix, async move { s3.list_paginated(Some(&whole), options).await }).await?;
        // Consoles create an object with the name of a folder, which the library returns without its `/`.
        let own = |path: &Path| {
            path.as_ref()
                .strip_prefix(&self.prefix)
                .filter(|name| name.starts_with(prefix))
                .map(str::to_owned)
        };
        let mut listing = Listing::default();
        listing.keys.extend(page.result.objects.iter().filter_map(|object| own(&object.location)));
        listing.prefixes.extend(page.result.common_prefixes.iter().filter_map(own).map(|name| name + "/"));
        listing.next = page.page_token.filter(|token| !token.is_empty());
        Ok(listing)
    }
}
