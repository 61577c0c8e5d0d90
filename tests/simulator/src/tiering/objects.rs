//! The content of the simulated bucket. Each operation is atomic and correct, except that a listing may show an earlier state.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use bytes::Bytes;
use quorate_consensus::{NodeId, runtime::Moment};
use quorate_core::tiered::store::{Condition, Depth, Listing, Object, StoreError, StoreErrorKind, Version};

/// The write or the deletion of an object.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) origin: Origin,
    pub(crate) key: String,
    /// `None` for a deletion.
    pub(crate) bytes: Option<Bytes>,
    existed: bool,
}

/// The sender of a request, and the time at which it takes effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) node: NodeId,
    pub(crate) at: Moment,
}

#[derive(Default)]
pub(super) struct Objects {
    objects: BTreeMap<String, Object>,
    /// The parts of each multipart upload, by its id.
    uploads: BTreeMap<String, BTreeMap<usize, Bytes>>,
    begun_uploads: u64,
    /// All changes since the start.
    pub(super) changes: Vec<Change>,
    pub(super) digest: u64,
}

impl Objects {
    pub(super) fn get(&self, key: &str) -> Result<Object, StoreError> {
        self.objects.get(key).cloned().ok_or_else(|| missing(key))
    }

    pub(super) fn put(
        &mut self,
        origin: Origin,
        key: String,
        bytes: Bytes,
        condition: &Condition,
    ) -> Result<Version, StoreError> {
        let holds = match (condition, self.objects.get(&key)) {
            (Condition::Absent, current) => current.is_none(),
            (Condition::Matches(version), current) => current.is_some_and(|one| one.version == *version),
            _ => true,
        };
        if !holds {
            return Err(StoreError::new(StoreErrorKind::ConditionFailed, format!("412 for {key}")));
        }
        // As in S3, equal bytes have equal versions.
        let version = format!("{:016x}", hash(&bytes));
        let existed = self.objects.insert(key.clone(), Object::new(bytes.clone(), version.clone())).is_some();
        self.record(Change { origin, key, bytes: Some(bytes), existed });
        Ok(version)
    }

    pub(super) fn delete(&mut self, origin: Origin, key: String) {
        if self.objects.remove(&key).is_some() {
            self.record(Change { origin, key, bytes: None, existed: true });
        }
    }

    pub(super) fn begin_upload(&mut self) -> String {
        self.begun_uploads += 1;
        let id = self.begun_uploads.to_string();
        self.uploads.insert(id.clone(), BTreeMap::new());
        id
    }

    pub(super) fn put_part(&mut self, id: &str, index: usize, bytes: Bytes) -> Result<String, StoreError> {
        self.uploads.get_mut(id).ok_or_else(|| missing(id))?.insert(index, bytes);
        Ok(index.to_string())
    }

    /// Ends a multipart upload, and returns its bytes.
    pub(super) fn take_upload(&mut self, id: &str) -> Result<Bytes, StoreError> {
        Ok(self.uploads.remove(id).ok_or_else(|| missing(id))?.into_values().flatten().collect())
    }

    /// Lists at most `count` names after `token`, as they were `age` before `now`.
    pub(super) fn list(
        &self,
        (prefix, depth, token): (&str, Depth, Option<&str>),
        (now, age): (Moment, Duration),
        count: usize,
    ) -> Listing {
        let mut keys: BTreeSet<&str> = self.objects.keys().map(String::as_str).collect();
        for change in self.changes.iter().rev().take_while(|change| now.since(change.origin.at) < age) {
            match change.existed {
                true => keys.insert(&change.key),
                false => keys.remove(&*change.key),
            };
        }
        let name = |key: &str| {
            let rest = key.strip_prefix(prefix)?;
            Some(match rest.split_once('/').filter(|_| depth == Depth::Children) {
                Some((child, _)) => format!("{prefix}{child}/"),
                None => key.to_owned(),
            })
        };
        let names = keys.into_iter().filter_map(name).filter(|name| token.is_none_or(|last| **name > *last));
        let mut names = Vec::from_iter(names.collect::<BTreeSet<_>>());
        let is_last = names.len() <= count;
        names.truncate(count);
        let mut listing = Listing::default();
        listing.next =
            (!is_last).then(|| names.last().map(String::as_str).or(token).unwrap_or("!").to_owned());
        (listing.prefixes, listing.keys) = names.into_iter().partition(|name| name.ends_with('/'));
        listing
    }

    fn record(&mut self, change: Change) {
        self.digest = hash(&(self.digest, change.origin.at.0, &change.key, &change.bytes));
        self.changes.push(change);
    }
}

fn missing(name: &str) -> StoreError {
    StoreError::new(StoreErrorKind::NotFound, format!("404 for {name}"))
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
