//! Ids of forwarded clients' requests, by which each change of the metadata is applied once even if the request is
//! repeated.
//!
//! A broker assigns an id to each request that it forwards, and repeats the request until it has a response. The
//! active controller writes the id into the entries of the request, and every node keeps the latest ids that it has
//! applied. So any later controller finds the changes that a repeated request has made before.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use bytes::{BufMut as _, Bytes, BytesMut};
use parking_lot::Mutex;
use quorate_protocol::primitives::{Malformed, Reader};
use uuid::Uuid;

use crate::{
    ids::LogIndex,
    metadata::{ApplyResult, CommandOutput},
    runtime::watch,
};

/// Ids that are kept: at 1000 changes per second those of the last ten seconds, which is longer than an election.
const IDS_MAX: usize = 10_000;
/// ACLs in the kept results: those of twenty of the largest requests. A result keeps its ACLs in memory after their deletion.
const ACLS_MAX: usize = 200_000;

/// The tagged field of the Envelope with which a broker identifies a forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestTag {
    /// Equal in all attempts.
    pub(crate) id: Uuid,
    /// Time until the client's request times out.
    pub(crate) time_left: Duration,
    /// Set in repeated attempts: the last entry that the broker had applied before the first one. All changes of the
    /// request follow it.
    pub(crate) repeated_since: Option<LogIndex>,
}

impl RequestTag {
    /// The number of the tagged field.
    pub(crate) const TAG: i32 = 10_000;

    pub(crate) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::with_capacity(32);
        buffer.put_slice(self.id.as_bytes());
        buffer.put_i64(i64::try_from(self.time_left.as_millis()).unwrap_or(i64::MAX));
        buffer.put_i64(self.repeated_since.map_or(-1, |index| i64::try_from(index.0).unwrap_or(i64::MAX)));
        buffer.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let id = reader.uuid()?;
        let time_left = Duration::from_millis(u64::try_from(reader.i64()?).unwrap_or_default());
        let repeated_since = u64::try_from(reader.i64()?).ok().map(LogIndex);
        Ok(Self { id, time_left, repeated_since })
    }
}

/// The ids that this node has applied, and those that it serves as the active controller.
#[derive(Debug, Default)]
pub(crate) struct RequestIds {
    applied: Mutex<AppliedIds>,
    serving: watch::Sender<BTreeSet<Uuid>>,
}

#[derive(Debug, Default)]
struct AppliedIds {
    results: BTreeMap<Uuid, (LogIndex, ApplyResult)>,
    /// The same ids, the oldest first, each with the number of ACLs in its result.
    order: VecDeque<(LogIndex, Uuid, usize)>,
    /// The sum of those numbers.
    acls: usize,
    /// The last entry whose id may have been dropped. The ids of all later entries are kept.
    dropped: LogIndex,
}

/// Exclusive service of one request id, until this is dropped.
#[derive(Debug)]
pub(crate) struct Serving<'a>(&'a RequestIds, Uuid);

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        self.0.serving.send_modify(|serving| {
            serving.remove(&self.1);
        });
    }
}

impl RequestIds {
    /// Stores the apply result of an entry with a request id.
    pub(super) fn store(&self, id: Uuid, index: LogIndex, result: &ApplyResult) {
        let acls = match result {
            ApplyResult::Applied(CommandOutput::Acls(acls)) => acls.len(),
            _ => 0,
        };
        let mut applied = self.applied.lock();
        applied.results.insert(id, (index, result.clone()));
        applied.order.push_back((index, id, acls));
        applied.acls += acls;
        while (applied.order.len() > IDS_MAX || applied.acls > ACLS_MAX)
            && let Some((oldest, id, acls)) = applied.order.pop_front()
        {
            applied.acls -= acls;
            applied.dropped = applied.dropped.max(oldest);
            if applied.results.get(&id).is_some_and(|(index, _)| *index == oldest) {
                applied.results.remove(&id);
            }
        }
    }

    /// Marks the entries up to `index` as unknown, because an image replaced them.
    pub(super) fn skip_to(&self, index: LogIndex) {
        let mut applied = self.applied.lock();
        applied.dropped = applied.dropped.max(index);
    }

    /// The last entry with this id, and its apply result.
    pub(crate) fn result(&self, id: Uuid) -> Option<(LogIndex, ApplyResult)> {
        self.applied.lock().results.get(&id).cloned()
    }

    /// Whether the ids of all entries after `index` are kept.
    pub(crate) fn has_all_after(&self, index: LogIndex) -> bool {
        self.applied.lock().dropped <= index
    }

    /// Waits until no earlier attempt of the same request is served.
    pub(crate) async fn begin_serving(&self, id: Uuid) -> Serving<'_> {
        let mut serving = self.serving.subscribe();
        while !self.serving.send_if_modified(|serving| serving.insert(id)) {
            // The sender lives as long as `self`.
            let _ = serving.wait_for(|serving| !serving.contains(&id)).await;
        }
        Serving(self, id)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::metadata::security::{Acl, Host, Operation, PatternType, PermissionType, ResourceType};

    fn id(number: usize) -> Uuid {
        Uuid::from_u128(number as u128)
    }

    #[test]
    fn a_tag_is_decoded_as_it_was_encoded() {
        for repeated_since in [None, Some(LogIndex(0)), Some(LogIndex(7))] {
            let tag = RequestTag { id: id(5), time_left: Duration::from_secs(3), repeated_since };
            assert_eq!(RequestTag::decode(&tag.encode()), Ok(tag));
        }
        assert!(RequestTag::decode(b"short").is_err());
    }

    #[test]
    fn dropped_ids_are_distinguished_from_unused_ones() {
        let ids = RequestIds::default();
        ids.skip_to(LogIndex(4));
        assert!(ids.has_all_after(LogIndex(4)) && !ids.has_all_after(LogIndex(3)));
        for number in 0..=IDS_MAX {
            ids.store(id(number), LogIndex(5 + number as u64), &ApplyResult::Empty);
        }
        assert_eq!(ids.result(id(0)), None);
        assert_eq!(ids.result(id(1)), Some((LogIndex(6), ApplyResult::Empty)));
        assert!(ids.has_all_after(LogIndex(5)) && !ids.has_all_after(LogIndex(4)));
    }

    #[test]
    fn results_keep_a_limited_number_of_acls_in_memory() {
        let acl = Arc::new(Acl {
            resource_type: ResourceType::Topic,
            name: "orders".to_owned(),
            pattern_type: PatternType::Literal,
            principal: "User:alice".to_owned(),
            host: Host::any(),
            operation: Operation::Read,
            permission: PermissionType::Allow,
        });
        let ids = RequestIds::default();
        for (number, count) in [1, 1, ACLS_MAX / 2, ACLS_MAX / 2].into_iter().enumerate() {
            let output = CommandOutput::Acls(vec![acl.clone(); count].into());
            ids.store(id(number), LogIndex(1 + number as u64), &ApplyResult::Applied(output));
        }
        assert_eq!(Arc::strong_count(&acl), 1 + ACLS_MAX);
        assert!(ids.has_all_after(LogIndex(2)) && !ids.has_all_after(LogIndex(1)));
    }

    #[tokio::test]
    async fn a_repeated_request_waits_for_the_attempt_before_it() {
        let ids = RequestIds::default();
        let first = ids.begin_serving(id(1)).await;
        let _other = ids.begin_serving(id(2)).await;
        let mut again = std::pin::pin!(ids.begin_serving(id(1)));
        assert!(futures_util::poll!(&mut again).is_pending());
        drop(first);
        again.await;
    }
}
