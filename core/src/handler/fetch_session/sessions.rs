//! The cache of fetch sessions (KIP-227). It is bounded, and replicas take precedence over consumers.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_protocol::{errors::ErrorCode, fetch::FetchRequest, schema::ELEMENTS_MAX};

use super::{fetcher::Fetcher, session::FetchSession};
use crate::{
    ids::NodeId,
    runtime::{Clock, Moment, Rng},
    security::Principal,
};

/// Limits the sum of [`FetchSession::peak_len`]. Each partition takes about 1 kB.
const PARTITIONS_MAX: usize = 500_000;
/// A session that is unused for this time may be evicted, as in Kafka.
const EVICTION_AGE_MIN: Duration = Duration::from_secs(120);
/// A session that is unused for this time is closed. It keeps its replicas in memory, also deleted and empty ones.
const IDLE_TIMEOUT: Duration = Duration::from_mins(5);
/// The first version with topic ids.
const TOPIC_IDS_VERSION_MIN: i16 = 13;

/// The session epoch of a request that opens a session. A request without a session has -1.
const INITIAL_EPOCH: i32 = 0;

/// The error of a request whose session cannot be continued. The client opens another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionError(pub(crate) ErrorCode);

/// The cache of fetch sessions of all connections.
pub(crate) struct FetchSessions {
    kept: Arc<Mutex<BTreeMap<i32, Kept>>>,
    next_expiry: Mutex<Moment>,
    clock: Clock,
    /// `max.incremental.fetch.session.cache.slots`.
    sessions_max: usize,
}

struct Kept {
    owner: NodeId,
    /// Only this principal continues or closes the session.
    principal: Option<Principal>,
    by_id: bool,
    /// The session epoch of the next request.
    epoch: i32,
    used_at: Moment,
    partitions: usize,
    peak_partitions: usize,
    /// `None` while a request reads from it.
    session: Option<FetchSession>,
}

impl Kept {
    fn belongs_to(&self, fetcher: Fetcher, principal: Option<&Principal>) -> bool {
        self.owner == fetcher.node() && self.principal.as_ref() == principal
    }
}

/// A session that one request uses. Dropping it without `release` closes the session, because the connection has
/// ended.
pub(crate) struct CheckedOut {
    kept: Arc<Mutex<BTreeMap<i32, Kept>>>,
    clock: Clock,
    /// 0 if the session is not cached.
    id: i32,
    session: FetchSession,
}

impl FetchSessions {
    pub(crate) fn new(clock: Clock, sessions_max: usize) -> Self {
        Self { kept: Arc::default(), next_expiry: Mutex::default(), clock, sessions_max }
    }

    /// The number of cached sessions, and of their partitions.
    pub(crate) fn size(&self) -> (usize, usize) {
        let kept = self.kept.lock();
        (kept.len(), kept.values().map(|kept| kept.partitions).sum())
    }

    /// Returns the session of a request, updated with the request's partitions.
    pub(crate) fn open(
        &self,
        requested: &mut FetchRequest,
        fetcher: Fetcher,
        principal: Option<&Principal>,
        version: i16,
        rng: &Rng,
    ) -> Result<CheckedOut, SessionError> {
        self.expire();
        let by_id = version >= TOPIC_IDS_VERSION_MIN;
        // A session has a copy of the name for each partition.
        let is_cacheable = requested.partitions.iter().all(|partition| partition.topic.extra_elements() == 0);
        if requested.session_epoch > INITIAL_EPOCH && is_cacheable {
            return self.resume(requested, fetcher, principal, by_id);
        }
        if let Entry::Occupied(found) = self.kept.lock().entry(requested.session_id)
            && found.get().belongs_to(fetcher, principal)
        {
            found.remove();
        }
        if requested.session_epoch > INITIAL_EPOCH {
            return Err(SessionError(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
        }
        let mut session = FetchSession::new(fetcher != Fetcher::Consumer);
        session.begin(0, self.clock.now());
        let is_kept = requested.session_epoch == INITIAL_EPOCH
            && is_cacheable
            && (fetcher != Fetcher::Consumer || !requested.partitions.is_empty());
        requested.partitions.drain(..).for_each(|partition| session.update(partition, is_kept));
        let id = if is_kept { self.allocate(fetcher, principal, by_id, &session, rng) } else { 0 };
        Ok(self.checked_out(id, session))
    }

    /// Closes the idle sessions, a few times in each [`IDLE_TIMEOUT`].
    fn expire(&self) {
        let now = self.clock.now();
        let Some(mut next) = self.next_expiry.try_lock().filter(|next| now >= **next) else { return };
        *next = now.plus(IDLE_TIMEOUT / 5);
        let is_idle =
            |_: &i32, kept: &mut Kept| kept.session.is_some() && now.since(kept.used_at) >= IDLE_TIMEOUT;
        let idle: Vec<_> = self.kept.lock().extract_if(.., is_idle).collect();
        drop(idle); // Outside of the lock.
    }

    fn resume(
        &self,
        requested: &mut FetchRequest,
        fetcher: Fetcher,
        principal: Option<&Principal>,
        by_id: bool,
    ) -> Result<CheckedOut, SessionError> {
        let mut kept = self.kept.lock();
        let others: usize = kept.values().map(|kept| kept.peak_partitions).sum();
        let unknown = SessionError(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        let found = kept
            .get_mut(&requested.session_id)
            .filter(|kept| kept.belongs_to(fetcher, principal))
            .ok_or(unknown)?;
        if found.by_id != by_id {
            return Err(SessionError(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR));
        }
        let is_next = found.epoch == requested.session_epoch;
        // A session in use by another request is an error, like a wrong epoch: requests of a session are sequential.
        let Some(mut session) = (if is_next { found.session.take() } else { None }) else {
            return Err(SessionError(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
        };
        found.epoch = found.epoch.checked_add(1).unwrap_or(1);
        session.begin(in_flight(requested, fetcher), self.clock.now());
        requested.partitions.drain(..).for_each(|partition| session.update(partition, true));
        requested.forgotten.drain(..).for_each(|(topic, index)| session.forget(&topic, index));
        let grown = others.saturating_sub(found.peak_partitions) + session.peak_len();
        (found.partitions, found.peak_partitions) = (session.len(), session.peak_len());
        if session.len() > ELEMENTS_MAX || grown > PARTITIONS_MAX {
            kept.remove(&requested.session_id);
            return Err(unknown);
        }
        Ok(self.checked_out(requested.session_id, session))
    }

    /// Allocates an id for a new session, and evicts others if the cache is full. Returns 0 if that is not permitted;
    /// the client then fetches without a session.
    fn allocate(
        &self,
        fetcher: Fetcher,
        principal: Option<&Principal>,
        by_id: bool,
        session: &FetchSession,
        rng: &Rng,
    ) -> i32 {
        let now = self.clock.now();
        let owner = fetcher.node();
        let mut kept = self.kept.lock();
        // A follower uses one session. An abandoned one would prevent the eviction of its replicas.
        kept.retain(|_, kept| owner == NodeId::NONE || kept.owner != owner);
        let is_full = |kept: &BTreeMap<i32, Kept>| {
            let partitions: usize = kept.values().map(|kept| kept.peak_partitions).sum();
            // Followers cannot do without a session, which announces first records.
            (owner == NodeId::NONE && kept.len() >= self.sessions_max)
                || partitions + session.len() > PARTITIONS_MAX
        };
        while is_full(&kept) {
            let may_go = |kept: &Kept| {
                now.since(kept.used_at) > EVICTION_AGE_MIN
                    || (owner != NodeId::NONE && kept.owner == NodeId::NONE)
            };
            let mut candidates = kept.iter().filter(|(_, kept)| may_go(kept));
            let first = candidates.next();
            let oldest = first
                .map(|first| candidates.fold(first, |a, b| if b.1.used_at < a.1.used_at { b } else { a }));
            let Some((id, _)) = oldest else { return 0 };
            let id = *id;
            kept.remove(&id);
        }
        let id = loop {
            let drawn = rng.below(i32::MAX as u64 - 1) + 1;
            match i32::try_from(drawn) {
                Ok(id) if !kept.contains_key(&id) => break id,
                _ => {}
            }
        };
        let (partitions, peak_partitions) = (session.len(), session.peak_len());
        kept.insert(
            id,
            Kept {
                owner,
                principal: principal.cloned(),
                by_id,
                epoch: 1,
                used_at: now,
                partitions,
                peak_partitions,
                session: None,
            },
        );
        id
    }

    fn checked_out(&self, id: i32, session: FetchSession) -> CheckedOut {
        CheckedOut { kept: self.kept.clone(), clock: self.clock.clone(), id, session }
    }
}

/// Responses in flight when the client sent the request. A consumer waits for each response; a follower of an earlier
/// build does not send the number, and may have sent two requests.
fn in_flight(requested: &FetchRequest, fetcher: Fetcher) -> u64 {
    match fetcher {
        Fetcher::Consumer => 0,
        Fetcher::Replica { .. } => requested.in_flight.map_or(1, |count| u64::try_from(count).unwrap_or(0)),
    }
}

impl CheckedOut {
    pub(crate) fn get(&mut self) -> &mut FetchSession {
        &mut self.session
    }

    /// Returns the session to the cache, and its id; 0 if it is not cached.
    pub(crate) fn release(mut self) -> i32 {
        let id = std::mem::take(&mut self.id);
        if id == 0 {
            return 0;
        }
        let session = std::mem::replace(&mut self.session, FetchSession::new(false));
        let mut kept = self.kept.lock();
        if session.is_unused() {
            kept.remove(&id);
            return 0;
        }
        // The session may have been evicted meanwhile.
        let Some(found) = kept.get_mut(&id) else { return 0 };
        found.used_at = self.clock.now();
        found.session = Some(session);
        id
    }
}

impl Drop for CheckedOut {
    fn drop(&mut self) {
        if self.id != 0 {
            self.kept.lock().remove(&self.id);
        }
    }
}
