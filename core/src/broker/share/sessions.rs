//! Share sessions: the partitions of a member on this broker, and the epoch that orders its requests.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_protocol::errors::ErrorCode;

use super::load::Subscription;
use crate::{ids::PartitionId, metrics::Usage, partition::share::Member};

/// The epoch of a request that opens a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes its session.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// Limits the work of a request, which visits all partitions of its session.
pub(crate) const SESSION_PARTITIONS_MAX: usize = 10_000;
/// Limits the memory of all sessions to about 100 MB.
const PARTITIONS_MAX: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionKey {
    pub(crate) group: Arc<str>,
    pub(crate) member: Member,
}

pub(crate) struct Sessions {
    sessions_max: usize,
    /// Locked before a session.
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    sessions: BTreeMap<SessionKey, Arc<Session>>,
    /// The sum of their partitions.
    partitions: usize,
}

struct Session {
    key: SessionKey,
    /// The connection that has opened it. Only the end of that one closes it.
    connection: u64,
    state: Mutex<SessionState>,
}

struct SessionState {
    /// The epoch of the next request; [`FINAL_EPOCH`] after the end.
    epoch: i32,
    partitions: BTreeMap<PartitionId, SessionPartition>,
    turns: u64,
}

#[derive(Clone)]
pub(super) struct SessionPartition {
    /// Orders the partitions of a request. One with records moves to the end, so that none starves.
    turn: u64,
    /// The next response has the partition even without records: it is new, or had an error.
    pub(super) is_due: bool,
    pub(super) subscription: Option<Subscription>,
}

/// The use of a session by one request.
pub(crate) struct SessionRequest {
    session: Arc<Session>,
    next_epoch: i32,
}

impl Sessions {
    pub(super) fn new(sessions_max: usize) -> Self {
        Self { sessions_max, table: Mutex::default() }
    }

    pub(super) fn usage(&self) -> Usage {
        Usage { used: self.table.lock().sessions.len(), limit: self.sessions_max }
    }

    /// Opens a session, which replaces an earlier one. The member keeps its locks.
    pub(crate) fn open(&self, key: SessionKey, connection: u64) -> Result<SessionRequest, ErrorCode> {
        let mut table = self.table.lock();
        table.remove(&key);
        if table.sessions.len() >= self.sessions_max {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        let state = SessionState { epoch: INITIAL_EPOCH + 1, partitions: BTreeMap::new(), turns: 0 };
        let session = Arc::new(Session { key: key.clone(), connection, state: Mutex::new(state) });
        table.sessions.insert(key, session.clone());
        Ok(SessionRequest { session, next_epoch: INITIAL_EPOCH + 1 })
    }

    /// Advances the epoch of a session, or removes it for [`FINAL_EPOCH`].
    pub(crate) fn resume(&self, key: &SessionKey, epoch: i32) -> Result<SessionRequest, ErrorCode> {
        let mut table = self.table.lock();
        let session = table.sessions.get(key).ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?.clone();
        if epoch == FINAL_EPOCH {
            table.remove(key);
            return Ok(SessionRequest { session, next_epoch: FINAL_EPOCH });
        }
        let next_epoch = epoch.checked_add(1).unwrap_or(INITIAL_EPOCH + 1);
        match &mut session.state.lock().epoch {
            expected if *expected == epoch => *expected = next_epoch,
            _ => return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH),
        }
        Ok(SessionRequest { session, next_epoch })
    }

    /// Adds and removes partitions. A session that exceeds a limit is removed.
    pub(crate) fn update(
        &self,
        request: &SessionRequest,
        added: impl Iterator<Item = PartitionId>,
        forgotten: impl Iterator<Item = PartitionId>,
    ) -> Result<(), ErrorCode> {
        let mut table = self.table.lock();
        let mut guard = request.session.state.lock();
        let state = &mut *guard;
        if state.epoch == FINAL_EPOCH {
            return Ok(());
        }
        let before = state.partitions.len();
        for partition in added {
            state.turns += 1;
            let new = SessionPartition { turn: state.turns, is_due: true, subscription: None };
            state.partitions.entry(partition).or_insert(new);
        }
        forgotten.for_each(|partition| _ = state.partitions.remove(&partition));
        let after = state.partitions.len();
        drop(guard);
        table.partitions = table.partitions + after - before;
        if after > SESSION_PARTITIONS_MAX || table.partitions > PARTITIONS_MAX {
            table.remove(&request.session.key);
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        Ok(())
    }

    /// Removes the sessions of a connection, and returns their keys.
    pub(super) fn remove_of(&self, connection: u64) -> Vec<SessionKey> {
        let mut table = self.table.lock();
        let own = table.sessions.values().filter(|session| session.connection == connection);
        let keys: Vec<_> = own.map(|session| session.key.clone()).collect();
        keys.iter().for_each(|key| table.remove(key));
        keys
    }
}

impl Table {
    fn remove(&mut self, key: &SessionKey) {
        if let Some(session) = self.sessions.remove(key) {
            let mut state = session.state.lock();
            state.epoch = FINAL_EPOCH;
            self.partitions -= std::mem::take(&mut state.partitions).len();
        }
    }
}

impl SessionRequest {
    pub(crate) fn key(&self) -> &SessionKey {
        &self.session.key
    }

    /// False once the session has been replaced or closed, or has a later request.
    pub(crate) fn is_current(&self) -> bool {
        self.session.state.lock().epoch == self.next_epoch
    }

    /// Returns the partitions in the order in which they are served.
    pub(super) fn partitions(&self) -> Vec<(PartitionId, SessionPartition)> {
        let state = self.session.state.lock();
        let mut partitions: Vec<_> = state.partitions.iter().map(|(id, one)| (*id, one.clone())).collect();
        partitions.sort_unstable_by_key(|(_, partition)| partition.turn);
        partitions
    }

    /// Keeps a partition's state for the next request.
    pub(super) fn record(&self, id: PartitionId, served: SessionPartition, has_records: bool) {
        let state = &mut *self.session.state.lock();
        if state.epoch == self.next_epoch
            && let Some(partition) = state.partitions.get_mut(&id)
        {
            state.turns += 1;
            *partition =
                SessionPartition { turn: if has_records { state.turns } else { served.turn }, ..served };
        }
    }
}
