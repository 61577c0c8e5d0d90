//! The memory of blocks or of indexes, and the rules of its eviction. Pure: the caller passes the time, and downloads.
//!
//! An entry counts from the start of its download until no response refers to it. An unread one is safe for [`LEASE`], so that
//! more readers than the memory can serve take turns, and do not evict each other's entries.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use crate::{metrics::Usage, partition::work_queue::WorkQueue, runtime::Moment};

/// Longer than the pause between two fetches of a busy consumer.
pub(super) const LEASE: Duration = Duration::from_secs(5);

/// An entry that no reader has used for this long is worth no more than one that was read.
const UNUSED_AGE: Duration = Duration::from_secs(60);

/// A failed download is not repeated sooner.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The smallest size with which an entry counts. It limits their number.
pub(super) const ENTRY_BYTES_MIN: usize = 4 << 10;

/// Limits the entries that wait for their download. Further readers try again later.
const PENDING_MAX: usize = 16_384;

/// The key of a segment's `.log`, and the number of a block. An index has 0.
pub(super) type Key = (Arc<str>, usize);

pub(super) trait Content {
    fn bytes(&self) -> usize;

    /// Frees the memory, although responses refer to it.
    fn revoke(&self) {}
}

/// A place that is added to a queue when a read may succeed.
#[derive(Clone)]
pub(crate) struct Waiter(Weak<WorkQueue<usize>>, usize);

impl Waiter {
    pub(crate) fn new(queue: &Arc<WorkQueue<usize>>, place: usize) -> Self {
        Self(Arc::downgrade(queue), place)
    }

    pub(super) fn wake(&self) {
        if let Some(queue) = self.0.upgrade() {
            queue.push(self.1);
        }
    }
}

pub(super) enum Lookup<V> {
    Ready(Arc<V>),
    Pending,
    Failed,
    Missing,
}

impl<V> Lookup<V> {
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Missing)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Granted,
    /// A reader waits, so the download has to wait for memory.
    Full,
    /// The entries are removed: their readers have left, or a prefetch has no room.
    Cancelled,
}

/// The order of evictions. Only a reader that waits evicts the last two.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Read,
    /// Its reader has not returned.
    Abandoned,
    /// Its reader has had it for a whole lease.
    Slow,
    /// A response that refers to it has not been sent for a whole lease.
    Stalled,
}

enum State<V> {
    Pending(Vec<Waiter>),
    Ready(Arc<V>),
    Failed,
}

struct Entry<V> {
    state: State<V>,
    /// 0 until the download begins.
    bytes: usize,
    used_at: Moment,
    loaded_at: Moment,
    is_unread: bool,
    /// A reader has waited for it.
    is_awaited: bool,
}

impl<V> Entry<V> {
    fn rank(&self, now: Moment) -> Option<Rank> {
        let idle = now.since(self.used_at);
        match &self.state {
            State::Pending(_) => None,
            State::Ready(content) if Arc::strong_count(content) > 1 => {
                (idle >= LEASE).then_some(Rank::Stalled)
            }
            _ if !self.is_unread || idle >= UNUSED_AGE => Some(Rank::Read),
            _ if idle >= LEASE => Some(Rank::Abandoned),
            _ => (now.since(self.loaded_at) >= LEASE).then_some(Rank::Slow),
        }
    }
}

pub(super) struct Cache<V> {
    entries: BTreeMap<Key, Entry<V>>,
    used: usize,
    limit: usize,
    pending: usize,
}

impl<V: Content> Cache<V> {
    pub(super) fn new(limit: usize) -> Self {
        Self { entries: BTreeMap::new(), used: 0, limit, pending: 0 }
    }

    pub(super) fn usage(&self) -> Usage {
        Usage { used: self.used, limit: self.limit }
    }

    /// Returns an entry that a reader needs now, or with `None` soon, and renews its lease.
    pub(super) fn get(&mut self, key: &Key, waiter: Option<&Waiter>, now: Moment) -> Lookup<V> {
        let Some(entry) = self.entries.get_mut(key) else { return Lookup::Missing };
        (entry.used_at, entry.is_unread) = (now, true);
        match (&mut entry.state, waiter) {
            (State::Ready(content), _) => Lookup::Ready(content.clone()),
            (State::Pending(_), None) => Lookup::Pending,
            (State::Pending(waiters), Some(waiter)) => {
                waiters.retain(|old| {
                    old.0.strong_count() > 0 && !(old.0.ptr_eq(&waiter.0) && old.1 == waiter.1)
                });
                waiters.push(waiter.clone());
                entry.is_awaited = true;
                Lookup::Pending
            }
            (State::Failed, _)
                if now.since(entry.loaded_at) >= RETRY_INTERVAL
                    && (waiter.is_some() || !entry.is_awaited) =>
            {
                // A reader that returns late must learn of the failure too, but not of that of an old prefetch.
                let is_news = entry.is_awaited && now.since(entry.loaded_at) < UNUSED_AGE;
                self.remove(key);
                if is_news { Lookup::Failed } else { Lookup::Missing }
            }
            (State::Failed, _) => {
                entry.is_awaited &= waiter.is_none();
                Lookup::Failed
            }
        }
    }

    /// Adds a missing entry, which the caller has to download. False if too many wait already.
    pub(super) fn request(&mut self, key: Key, now: Moment) -> bool {
        if self.pending >= PENDING_MAX {
            return false;
        }
        let (state, is_awaited) = (State::Pending(Vec::new()), false);
        self.entries.insert(
            key,
            Entry { state, bytes: 0, used_at: now, loaded_at: now, is_unread: true, is_awaited },
        );
        self.pending += 1;
        true
    }

    /// Lets an entry be evicted first, unless another reader returns to it.
    pub(super) fn mark_read(&mut self, key: &Key) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.is_unread = false;
        }
    }

    /// Takes the memory for requested entries with these sizes. More than half of the limit is granted when half is free,
    /// because its reader could never continue otherwise.
    pub(super) fn reserve(&mut self, parts: &[(Key, usize)], now: Moment) -> Admission {
        let entries = parts.iter().filter_map(|(key, _)| self.entries.get(key));
        let is_awaited = entries.clone().any(|entry| entry.is_awaited);
        let is_wanted = entries.clone().any(|entry| now.since(entry.used_at) < 2 * LEASE);
        let bytes: usize = parts.iter().map(|(_, bytes)| ENTRY_BYTES_MIN.max(*bytes)).sum();
        // Prefetches leave room for the first downloads of new readers.
        let (needed, rank_max) = match is_awaited {
            true if bytes > self.limit / 2 => (self.limit / 2, Rank::Stalled),
            true => (bytes, Rank::Stalled),
            false => (bytes + self.limit / 8, Rank::Abandoned),
        };
        if is_wanted && self.make_room(needed, rank_max, now) {
            parts.iter().for_each(|(key, bytes)| self.resize(key, *bytes));
            Admission::Granted
        } else if is_wanted && is_awaited {
            Admission::Full
        } else {
            parts.iter().for_each(|(key, _)| self.remove(key));
            Admission::Cancelled
        }
    }

    /// Ends the download of an entry, with `None` as a failure, and wakes its readers.
    pub(super) fn complete(&mut self, key: &Key, content: Option<V>, now: Moment) {
        self.resize(key, content.as_ref().map_or(0, V::bytes));
        // Only the size of an index is not known in advance.
        self.make_room(0, Rank::Slow, now);
        let Some(entry) = self.entries.get_mut(key) else { return };
        (entry.loaded_at, entry.used_at) = (now, now);
        let state = content.map_or(State::Failed, |content| State::Ready(Arc::new(content)));
        let previous = std::mem::replace(&mut entry.state, state);
        self.end_wait(&previous);
    }

    fn make_room(&mut self, bytes: usize, rank_max: Rank, now: Moment) -> bool {
        if self.used + bytes <= self.limit {
            return true;
        }
        let ranked = self.entries.iter().filter_map(|(key, entry)| {
            let rank = entry.rank(now).filter(|rank| *rank <= rank_max)?;
            Some((rank, entry.used_at, Reverse(key.clone()), entry.bytes))
        });
        let mut candidates: Vec<_> = ranked.collect();
        candidates.sort_unstable();
        let stalled = candidates.iter().filter(|(rank, ..)| *rank == Rank::Stalled);
        let mut stalled_bytes: usize = stalled.map(|(.., bytes)| bytes).sum();
        for (rank, _, Reverse(key), entry_bytes) in candidates {
            // Further evictions save the next downloads this search.
            let spare = if rank == Rank::Read { self.limit / 32 } else { 0 };
            if self.used + bytes + spare <= self.limit {
                break;
            }
            if rank == Rank::Stalled {
                // A revocation closes a connection, so it needs more than a shortage that ends by itself.
                if stalled_bytes <= self.limit / 2 {
                    break;
                }
                stalled_bytes -= entry_bytes;
            }
            self.remove(&key);
        }
        self.used + bytes <= self.limit
    }

    fn resize(&mut self, key: &Key, bytes: usize) {
        if let Some(entry) = self.entries.get_mut(key) {
            let bytes = bytes.max(ENTRY_BYTES_MIN);
            self.used = self.used + bytes - std::mem::replace(&mut entry.bytes, bytes);
        }
    }

    fn remove(&mut self, key: &Key) {
        let Some(entry) = self.entries.remove(key) else { return };
        self.used -= entry.bytes;
        if let State::Ready(content) = &entry.state {
            content.revoke();
        }
        self.end_wait(&entry.state);
    }

    fn end_wait(&mut self, previous: &State<V>) {
        if let State::Pending(waiters) = previous {
            self.pending -= 1;
            waiters.iter().for_each(Waiter::wake);
        }
    }
}
