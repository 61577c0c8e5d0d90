//! A store in memory, for tests. It follows the port strictly, and has no faults.

use std::{collections::BTreeMap, ops::Range};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::store::{Condition, Depth, Listing, Object, ObjectStore, StoreError, StoreErrorKind, Version};

const PAGE_NAMES_MAX: usize = 1000;

#[derive(Debug, Default)]
pub struct MemoryStore(Mutex<Content>);

#[derive(Debug, Default)]
struct Content {
    objects: BTreeMap<String, Object>,
    /// The parts by index, for each key and upload id.
    uploads: BTreeMap<(String, String), BTreeMap<usize, Bytes>>,
    uploads_begun: u64,
}

impl MemoryStore {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// All objects by key.
    #[must_use]
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.lock().objects.iter().map(|(key, object)| (key.clone(), object.bytes.clone())).collect()
    }

    /// The keys of the multipart uploads that are neither completed nor aborted.
    #[must_use]
    pub fn incomplete_uploads(&self) -> Vec<String> {
        self.0.lock().uploads.keys().map(|(key, _)| key.clone()).collect()
    }

    /// Writes an object, as a program outside of the cluster would.
    pub fn insert(&self, key: &str, bytes: Bytes) {
        self.0.lock().insert(key, bytes);
    }

    /// Removes an object, as a program outside of the cluster would.
    pub fn remove(&self, key: &str) -> Option<Bytes> {
        self.0.lock().objects.remove(key).map(|object| object.bytes)
    }
}

impl Content {
    fn insert(&mut self, key: &str, bytes: Bytes) -> Version {
        let version = version_of(&bytes);
        self.objects.insert(key.to_owned(), Object::new(bytes, version.clone()));
        version
    }

    fn parts(&mut self, key: &str, upload: &str) -> Result<&mut BTreeMap<usize, Bytes>, StoreError> {
        let missing = || StoreError::new(StoreErrorKind::NotFound, format!("{key} has no upload {upload}"));
        self.uploads.get_mut(&(key.to_owned(), upload.to_owned())).ok_or_else(missing)
    }
}

/// Equal bytes have equal versions, as in S3. A CRC would not do: every envelope ends with its own.
fn version_of(bytes: &[u8]) -> Version {
    let mut hasher = std::hash::DefaultHasher::new();
    std::hash::Hasher::write(&mut hasher, bytes);
    format!("{:x}", std::hash::Hasher::finish(&hasher))
}

#[async_trait]
impl ObjectStore for MemoryStore {
    fn location(&self) -> &str {
        "memory://"
    }

    async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError> {
        match self.0.lock().objects.get(key) {
            None => Err(StoreError::new(StoreErrorKind::NotFound, format!("{key} does not exist"))),
            Some(object) if object.bytes.len() as u64 > bytes_max => {
                Err(StoreError::new(StoreErrorKind::Invalid, format!("{key} exceeds {bytes_max} bytes")))
            }
            Some(object) => Ok(object.clone()),
        }
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let bytes = self.get(key, u64::MAX).await?.bytes;
        if range.is_empty() || range.end > bytes.len() as u64 {
            return Err(StoreError::new(StoreErrorKind::Invalid, format!("{key} lacks the bytes {range:?}")));
        }
        Ok(bytes.slice(range.start as usize..range.end as usize))
    }

    async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        let mut content = self.0.lock();
        let current = content.objects.get(key).map(|object| &object.version);
        let holds = match &condition {
            Condition::None => true,
            Condition::Absent => current.is_none(),
            Condition::Matches(version) => current == Some(version),
        };
        if !holds {
            return Err(StoreError::new(StoreErrorKind::ConditionFailed, format!("{key} has changed")));
        }
        Ok(content.insert(key, bytes))
    }

    async fn begin_upload(&self, key: &str) -> Result<String, StoreError> {
        let mut content = self.0.lock();
        content.uploads_begun += 1;
        let upload = content.uploads_begun.to_string();
        content.uploads.insert((key.to_owned(), upload.clone()), BTreeMap::new());
        Ok(upload)
    }

    async fn put_part(
        &self,
        key: &str,
        upload: &str,
        index: usize,
        bytes: Bytes,
    ) -> Result<String, StoreError> {
        let tag = version_of(&bytes);
        self.0.lock().parts(key, upload)?.insert(index, bytes);
        Ok(tag)
    }

    async fn complete_upload(&self, key: &str, upload: &str, parts: Vec<String>) -> Result<(), StoreError> {
        let mut content = self.0.lock();
        let (stored, mut bytes) = (content.parts(key, upload)?, Vec::new());
        for (index, tag) in parts.iter().enumerate() {
            let missing = || StoreError::new(StoreErrorKind::Invalid, format!("{key} lacks part {index}"));
            let part = stored.get(&index).filter(|part| version_of(part) == *tag).ok_or_else(missing)?;
            bytes.extend_from_slice(part);
        }
        content.uploads.remove(&(key.to_owned(), upload.to_owned()));
        content.insert(key, bytes.into());
        Ok(())
    }

    async fn abort_upload(&self, key: &str, upload: &str) -> Result<(), StoreError> {
        self.0.lock().uploads.remove(&(key.to_owned(), upload.to_owned()));
        Ok(())
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.remove(key);
        Ok(())
    }

    async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError> {
        let content = self.0.lock();
        let keys = content.objects.range(prefix.to_owned()..).map(|(key, _)| key.as_str());
        let below = keys.map_while(|key| key.strip_prefix(prefix));
        let mut names = Vec::from_iter(below.filter_map(|rest| match depth {
            Depth::All => Some(rest),
            Depth::Children => rest.split_inclusive('/').next(),
        }));
        names.dedup();
        names.retain(|name| Some(*name) > token);
        let next =
            names.get(PAGE_NAMES_MAX).and(names.get(PAGE_NAMES_MAX - 1)).map(|last| (*last).to_owned());
        let page = names.iter().take(PAGE_NAMES_MAX).map(|name| format!("{prefix}{name}"));
        let (prefixes, keys) = page.partition(|name| name.ends_with('/'));
        Ok(Listing { keys, prefixes, next })
    }
}
