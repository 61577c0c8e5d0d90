//! A model of etcd: revisions, transactions, leases, watches, compaction of revisions, backups, and known faults of
//! etcd.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Moment, Rng, TaskScope, watch};

use crate::storage::{
    Compare, KeyValue, Lease, Op, Range, RangeResponse, Rejection, Revision, StoreError, Txn, TxnResponse,
};

/// A bug that the simulation must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlantedBug {
    Nothing,
    /// Transactions do not compare the tail.
    NoTail,
    /// Transactions compare nothing.
    NoComparison,
}

#[derive(Clone, Debug, PartialEq)]
struct Stored {
    value: Bytes,
    mod_revision: Revision,
    lease: Option<Lease>,
}

#[derive(Clone, Copy, Debug)]
struct Granted {
    ttl: Duration,
    until: Moment,
}

/// The content of a backup. As in etcd, a restore renews the leases.
#[derive(Clone, Debug, Default)]
pub(super) struct Backup {
    revision: Revision,
    keys: BTreeMap<String, Stored>,
    leases: BTreeMap<Lease, Granted>,
    next_lease: Lease,
}

/// The change of a key, for watches and reads at old revisions.
struct Change {
    at: Revision,
    key: String,
    before: Option<Stored>,
    deletes: bool,
}

#[derive(Default)]
struct State {
    now: Backup,
    changes: Vec<Change>,
    /// Older revisions can neither be read nor watched.
    compacted: Revision,
    full: bool,
    /// The next write exceeds the quota: it is carried out, but its response is NOSPACE.
    overflows: bool,
}

/// The etcd server.
pub(super) struct Model {
    state: Mutex<State>,
    pub(super) changed: watch::Sender<Revision>,
    pub(super) down: AtomicBool,
    /// The server reports the ages of leases, and fails every request that needs a quorum.
    pub(super) lacks_quorum: AtomicBool,
    /// The number of transactions that have changed a key.
    pub(super) writes: AtomicU64,
    planted: PlantedBug,
    pub(super) clock: Clock,
    pub(super) rng: Rng,
    /// Runs the requests in flight, even if their sender was killed.
    pub(super) tasks: TaskScope,
}

impl Model {
    pub(super) fn new(clock: Clock, rng: Rng, tasks: TaskScope, planted: PlantedBug) -> Arc<Self> {
        let (state, down, writes) = (Mutex::default(), AtomicBool::new(false), AtomicU64::new(0));
        let (changed, lacks_quorum) = (watch::Sender::new(0), AtomicBool::new(false));
        Arc::new(Self { state, changed, down, lacks_quorum, writes, planted, clock, rng, tasks })
    }

    /// Ends the expired leases. Called before every operation.
    fn expire(&self, state: &mut State) {
        let now = self.clock.now();
        let over: Vec<Lease> =
            state.now.leases.iter().filter(|(_, lease)| lease.until <= now).map(|(id, _)| *id).collect();
        over.into_iter().for_each(|lease| self.end(state, lease));
    }

    fn end(&self, state: &mut State, lease: Lease) {
        state.now.leases.remove(&lease);
        let held = state.now.keys.iter().filter(|(_, stored)| stored.lease == Some(lease));
        let keys: Vec<String> = held.map(|(key, _)| key.clone()).collect();
        if keys.is_empty() {
            return;
        }
        state.now.revision += 1;
        for key in keys {
            let before = state.now.keys.remove(&key);
            state.changes.push(Change { at: state.now.revision, key, before, deletes: true });
        }
        self.changed.send_replace(state.now.revision);
    }

    /// Advances the model when no request does.
    pub(super) fn tick(&self) {
        self.expire(&mut self.state.lock());
    }

    /// etcd#15247: all leases are dropped at once.
    pub(super) fn drop_leases(&self) {
        let mut state = self.state.lock();
        let all: Vec<Lease> = state.now.leases.keys().copied().collect();
        all.into_iter().for_each(|lease| self.end(&mut state, lease));
    }

    /// etcd#9395: a new leader of etcd renews all leases.
    pub(super) fn renew_leases(&self) {
        let now = self.clock.now();
        self.state.lock().now.leases.values_mut().for_each(|lease| lease.until = now.plus(lease.ttl));
    }

    /// Compacts the revisions before this one. With etcd#18089 (`forgets_deletions`), watches that are opened later do
    /// not receive the deletions of this revision.
    pub(super) fn compact(&self, revision: Revision, forgets_deletions: bool) {
        let mut state = self.state.lock();
        state.compacted = revision;
        let forgotten = |change: &Change| change.at == revision && change.deletes && forgets_deletions;
        state.changes.retain(|change| change.at >= revision && !forgotten(change));
        self.changed.send_replace(state.now.revision);
    }

    pub(super) fn set_full(&self, full: bool) {
        let mut state = self.state.lock();
        (state.full, state.overflows) = (full, false);
    }

    /// Makes the next write exceed the quota.
    pub(super) fn overflow(&self) {
        self.state.lock().overflows = true;
    }

    pub(super) fn revision(&self) -> Revision {
        self.state.lock().now.revision
    }

    /// The revision of a key's last change; 0 if it does not exist.
    pub(super) fn mod_revision(&self, key: &str) -> Revision {
        self.state.lock().now.keys.get(key).map_or(0, |stored| stored.mod_revision)
    }

    /// The keys with this prefix and their values.
    pub(super) fn with_prefix(&self, prefix: &str) -> Vec<(String, Bytes)> {
        let state = self.state.lock();
        let found = state.now.keys.iter().filter(|(key, _)| key.starts_with(prefix));
        found.map(|(key, stored)| (key.clone(), stored.value.clone())).collect()
    }

    pub(super) fn back_up(&self) -> Backup {
        self.state.lock().now.clone()
    }

    pub(super) fn restore(&self, backup: Backup) {
        let mut state = self.state.lock();
        *state = State { now: backup, ..State::default() };
        let now = self.clock.now();
        state.now.leases.values_mut().for_each(|lease| lease.until = now.plus(lease.ttl));
        self.changed.send_replace(-1);
    }

    /// Returns true if one of these keys has changed after a revision, and whether the revisions after it were
    /// compacted.
    pub(super) fn changes(&self, after: Revision, concerns: impl Fn(&str) -> bool) -> (bool, bool) {
        let state = self.state.lock();
        let mut new = state.changes.iter().filter(|change| change.at > after);
        (new.any(|change| concerns(&change.key)), state.compacted > after.saturating_add(1))
    }

    fn holds(&self, state: &State, compare: &Compare) -> bool {
        match (compare, self.planted) {
            (_, PlantedBug::NoComparison) => true,
            (Compare::ModRevision(key, _), PlantedBug::NoTail) if key.ends_with("/tail") => true,
            (Compare::ModRevision(key, revision), _) => {
                state.now.keys.get(key).map_or(0, |stored| stored.mod_revision) == *revision
            }
            (Compare::Value(key, value), _) => {
                state.now.keys.get(key).is_some_and(|stored| stored.value == *value)
            }
        }
    }

    fn check_quorum(&self) -> Result<(), StoreError> {
        if self.lacks_quorum.load(Ordering::Relaxed) {
            return Err(StoreError::Unknown("no leader".to_owned()));
        }
        Ok(())
    }

    pub(super) fn txn(&self, txn: &Txn) -> Result<TxnResponse, StoreError> {
        self.check_quorum()?;
        let mut state = self.state.lock();
        self.expire(&mut state);
        // etcd accepts deletions above the quota.
        let mut all = txn.success.iter().chain(&txn.failure);
        let puts = all.any(|op| matches!(op, Op::Put { .. }));
        if state.full && puts {
            return Err(rejected(Rejection::NoSpace));
        }
        let overflows = puts && std::mem::take(&mut state.overflows);
        let succeeded = txn.compare.iter().all(|compare| self.holds(&state, compare));
        let branch = if succeeded { &txn.success } else { &txn.failure };
        let missing = |op: &Op| matches!(op, Op::Put { lease: Some(lease), .. } if !state.now.leases.contains_key(lease));
        if branch.iter().any(missing) {
            return Err(rejected(Rejection::LeaseNotFound));
        }
        let next = state.now.revision + 1;
        let mut response = TxnResponse { succeeded, revision: state.now.revision, gets: Vec::new() };
        for op in branch {
            let changed: Vec<String> = match op {
                Op::Get(range) => {
                    response.gets.push(find(&state.now.keys, range));
                    continue;
                }
                Op::Put { key, .. } => vec![key.clone()],
                Op::Delete { from, to } => {
                    let keys = state.now.keys.range(from.clone()..to.clone());
                    keys.map(|(key, _)| key.clone()).collect()
                }
            };
            for key in changed {
                let (before, deletes) = match op {
                    Op::Put { value, lease, .. } => {
                        let stored = Stored { value: value.clone(), mod_revision: next, lease: *lease };
                        (state.now.keys.insert(key.clone(), stored), false)
                    }
                    Op::Get(_) | Op::Delete { .. } => (state.now.keys.remove(&key), true),
                };
                (response.revision, state.now.revision) = (next, next);
                state.changes.push(Change { at: next, key, before, deletes });
            }
        }
        if response.revision == next {
            self.writes.fetch_add(1, Ordering::Relaxed);
        }
        self.changed.send_replace(state.now.revision);
        if overflows {
            state.full = true;
            return Err(rejected(Rejection::NoSpace));
        }
        Ok(response)
    }

    pub(super) fn range(&self, range: &Range) -> Result<RangeResponse, StoreError> {
        self.check_quorum()?;
        let mut state = self.state.lock();
        self.expire(&mut state);
        if range.revision != 0 && range.revision < state.compacted {
            return Err(rejected(Rejection::Compacted));
        }
        let mut keys = state.now.keys.clone();
        let later = state.changes.iter().rev().filter(|_| range.revision != 0);
        for Change { key, before, .. } in later.take_while(|change| change.at > range.revision) {
            match before {
                Some(stored) => drop(keys.insert(key.clone(), stored.clone())),
                None => drop(keys.remove(key)),
            }
        }
        Ok(RangeResponse { kvs: find(&keys, range), revision: state.now.revision })
    }

    pub(super) fn lease_age(&self, lease: Lease) -> Result<Duration, StoreError> {
        let mut state = self.state.lock();
        self.expire(&mut state);
        let granted = state.now.leases.get(&lease).ok_or_else(|| rejected(Rejection::LeaseNotFound))?;
        Ok(Duration::from_secs(self.clock.now().plus(granted.ttl).since(granted.until).as_secs()))
    }

    pub(super) fn lease(&self, request: &LeaseRequest) -> Result<Lease, StoreError> {
        self.check_quorum()?;
        let mut state = self.state.lock();
        self.expire(&mut state);
        let now = self.clock.now();
        match *request {
            LeaseRequest::Grant(_) if state.full => Err(rejected(Rejection::NoSpace)),
            LeaseRequest::Grant(ttl) => {
                state.now.next_lease += 1;
                let lease = state.now.next_lease;
                state.now.leases.insert(lease, Granted { ttl, until: now.plus(ttl) });
                Ok(lease)
            }
            LeaseRequest::Revoke(lease) => {
                self.end(&mut state, lease);
                Ok(lease)
            }
            LeaseRequest::KeepAlive(lease) => {
                let granted =
                    state.now.leases.get_mut(&lease).ok_or_else(|| rejected(Rejection::LeaseNotFound))?;
                granted.until = now.plus(granted.ttl);
                Ok(lease)
            }
        }
    }
}

pub(super) enum LeaseRequest {
    Grant(Duration),
    Revoke(Lease),
    KeepAlive(Lease),
}

pub(super) fn rejected(rejection: Rejection) -> StoreError {
    StoreError::Rejected(rejection, format!("{rejection:?}"))
}

fn find(keys: &BTreeMap<String, Stored>, range: &Range) -> Vec<KeyValue> {
    let to = range.to.clone().unwrap_or_else(|| format!("{}\0", range.from));
    let found = keys.range(range.from.clone()..to).map(|(key, stored)| KeyValue {
        key: key.clone(),
        value: if range.keys_only { Bytes::new() } else { stored.value.clone() },
        mod_revision: stored.mod_revision,
    });
    let limit =
        if range.limit == 0 { usize::MAX } else { usize::try_from(range.limit).unwrap_or(usize::MAX) };
    found.take(limit).collect()
}
