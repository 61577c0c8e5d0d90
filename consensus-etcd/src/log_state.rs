//! The state of the log in etcd at one revision, and the check that it still contains what this node has read of it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_consensus::{Chain, Epoch, LogId, LogIndex, NodeId, SnapshotMeta};
use thiserror::Error;

use crate::storage::{
    KeyValue, Op, Revision, Txn, TxnResponse,
    keys::Keys,
    records::{
        CandidateRecord, Damaged, HistoryRecord, LeaderRecord, OwnerRecord, SnapshotRecord, Tail, Voters,
        read_ended, read_epoch, read_id,
    },
};

/// All keys of the log except its entries and snapshot chunks, read at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogState {
    pub(crate) revision: Revision,
    /// `None` until a first leader has created the log.
    pub(crate) id: Option<LogId>,
    pub(crate) epoch: Epoch,
    /// The `mod_revision` of the key `epoch`; 0 if it does not exist.
    pub(crate) epoch_revision: Revision,
    pub(crate) tail: Tail,
    /// The `mod_revision` of the key `tail`; 0 if it does not exist.
    pub(crate) tail_revision: Revision,
    /// The leader, parsed and as the value of its key.
    pub(crate) leader: Option<(LeaderRecord, Bytes)>,
    pub(crate) candidates: BTreeMap<NodeId, CandidateRecord>,
    /// `None` if every leader so far had a version that did not write this key.
    pub(crate) voters: Option<Voters>,
    pub(crate) snapshot: Option<SnapshotRecord>,
    /// The generation that replaces this one.
    pub(crate) ended: Option<u64>,
    /// The state that this generation started from; `None` in the first generation.
    pub(crate) history: Option<HistoryRecord>,
    /// The claim of the prefix by a later generation, with its `mod_revision`.
    pub(crate) owner: Option<(OwnerRecord, Revision)>,
    /// The first entry that is still in the log; one past the tail if there is none.
    pub(crate) first: LogIndex,
}

impl LogState {
    /// The transaction that reads the state; [`LogState::of`] parses its response.
    pub(crate) fn request(keys: &Keys) -> Txn {
        let gets =
            [keys.state_keys(), Keys::one(keys.tail()), Keys::one(keys.snapshot()), keys.first_entry()];
        Txn { success: gets.map(Op::Get).into(), ..Txn::default() }
    }

    pub(crate) fn of(keys: &Keys, response: &TxnResponse) -> Result<Self, Damaged> {
        let mut state = Self { revision: response.revision, ..Self::default() };
        for kv in response.gets.iter().flatten() {
            state.add(keys, kv)?;
        }
        if state.first == LogIndex(0) {
            state.first = state.tail.index.next();
        }
        Ok(state)
    }

    fn add(&mut self, keys: &Keys, kv: &KeyValue) -> Result<(), Damaged> {
        let key = kv.key.as_str();
        if key == keys.epoch() {
            (self.epoch, self.epoch_revision) = (read_epoch(kv)?, kv.mod_revision);
        } else if key == keys.controllers() {
            self.voters = Some(Voters::read(kv)?);
        } else if key == keys.owner() {
            self.owner = Some((OwnerRecord::read(kv)?, kv.mod_revision));
        } else if key == keys.ended() {
            self.ended = Some(read_ended(kv)?);
        } else if key == keys.history() {
            self.history = Some(HistoryRecord::read(kv)?);
        } else if key == keys.id() {
            self.id = Some(read_id(kv)?);
        } else if key == keys.leader() {
            self.leader = Some((LeaderRecord::read(kv)?, kv.value.clone()));
        } else if key == keys.tail() {
            (self.tail, self.tail_revision) = (Tail::read(kv)?, kv.mod_revision);
        } else if key == keys.snapshot() {
            self.snapshot = Some(SnapshotRecord::read(kv)?);
        } else if let Some(node) = keys.candidate_of(key) {
            self.candidates.insert(node, CandidateRecord::read(kv)?);
        } else if let Some(index) = keys.index_of(key) {
            self.first = index;
        }
        Ok(())
    }
}

impl SnapshotRecord {
    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { index: self.index, epoch: self.epoch, chain: self.chain, bytes: self.bytes }
    }
}

/// The last committed entry that this node has read or written. It only moves forward.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownTail {
    pub(crate) log: Option<LogId>,
    pub(crate) index: LogIndex,
    pub(crate) chain: Chain,
}

/// The log in etcd is not the one that this node has read. The node stops: an operator decides which entries are given
/// up.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum LogCheckError {
    #[error("{0}")]
    Damaged(#[from] Damaged),
    #[error(
        "the log of this node's cluster ({known}) is not in etcd under {root}: etcd was emptied, or \
         consensus.etcd.endpoints or consensus.etcd.prefix is wrong; correct the configuration, or restore etcd from a \
         backup, or continue without one by 'quorate consensus recover': see docs/recovery.md"
    )]
    Missing { root: String, known: LogId },
    #[error(
        "the log in etcd under {root} belongs to cluster {found}, this node belongs to cluster {known}; correct \
         consensus.etcd.prefix or consensus.etcd.endpoints, or empty log.dirs and metadata.log.dir of this node"
    )]
    WrongCluster { root: String, found: LogId, known: LogId },
    #[error(
        "consensus.etcd.prefix={prefix} is in use by another cluster: its controllers are {recorded}, and \
         controller.quorum.voters of this node is {listed}; give each cluster on one etcd its own \
         consensus.etcd.prefix, or, for a new node of that cluster, list its controllers in controller.quorum.voters"
    )]
    PrefixInUse { prefix: String, recorded: Voters, listed: Voters },
    #[error(
        "consensus.etcd.prefix={prefix} belongs to another cluster, {found}: give each cluster on one etcd its own prefix"
    )]
    ForeignPrefix { prefix: String, found: LogId },
    /// The node waits instead of stopping: another controller has the record of that generation.
    #[error(
        "consensus.etcd.prefix={prefix} belongs to cluster {cluster}, which has a later generation of its log: start \
         another controller of that cluster, and this node follows it; if no controller has data, run 'quorate consensus \
         recover': see docs/recovery.md; a new cluster needs another prefix"
    )]
    Continued { prefix: String, cluster: LogId },
    #[error(
        "the log in etcd under {root} was rewound: this node has read entry {known} and the log ends at {tail}, as after \
         a restore from an old backup; stop every node, then restore etcd from a newer backup, or accept the loss \
         with 'quorate consensus accept-restore FILE' (FILE is this node's configuration)"
    )]
    Rewound { root: String, known: LogIndex, tail: LogIndex },
    #[error(
        "the log in etcd under {root} has diverged: its entry {index} differs from the one that this node has read, as \
         after a restore from an old backup and new writes; stop every node, then restore etcd from a newer backup, or \
         accept the loss with 'quorate consensus accept-restore FILE' (FILE is this node's configuration)"
    )]
    Diverged { root: String, index: LogIndex },
    #[error(
        "the log in etcd under {root} was replaced by generation {generation} after a restore; run 'quorate consensus \
         accept-restore FILE' (FILE is this node's configuration) on this node too"
    )]
    Superseded { root: String, generation: u64 },
    #[error(
        "the log in etcd under {root} is incomplete: entry {index} is missing, and the log should have every entry from \
         {first} to {tail}; keys were deleted in etcd; restore etcd from a backup, or continue without one by \
         'quorate consensus recover': see docs/recovery.md"
    )]
    MissingEntry { root: String, index: LogIndex, first: LogIndex, tail: LogIndex },
}

/// Compares a log state with the last entry that was known **before** the state was requested: the log must contain it.
pub(crate) fn check_log(keys: &Keys, known: &KnownTail, state: &LogState) -> Result<(), LogCheckError> {
    let root = keys.root();
    if let Some(generation) = state.ended {
        return Err(LogCheckError::Superseded { root, generation });
    }
    match (known.log, state.id) {
        (Some(known), None) => return Err(LogCheckError::Missing { root, known }),
        (Some(known), Some(found)) if known != found => {
            return Err(LogCheckError::WrongCluster { root, found, known });
        }
        _ => {}
    }
    let tail = state.tail;
    if tail.index < known.index {
        return Err(LogCheckError::Rewound { root, known: known.index, tail: tail.index });
    }
    if tail.index == known.index && known.index != LogIndex(0) && tail.chain != known.chain {
        return Err(LogCheckError::Diverged { root, index: known.index });
    }
    Ok(())
}

/// Rejects a node that has no log yet and whose `controller.quorum.voters` has no controller in common with the cluster
/// in etcd. One common controller is enough, since others may have been added or moved.
pub(crate) fn check_voters(keys: &Keys, listed: &Voters, state: &LogState) -> Result<(), LogCheckError> {
    if state.id.is_none() || listed.0.is_empty() {
        return Ok(());
    }
    let (recorded, is_same) = match &state.voters {
        Some(recorded) => {
            let is_recorded = |(node, endpoint)| recorded.0.get(node) == Some(endpoint);
            (recorded.clone(), listed.0.iter().any(is_recorded))
        }
        // Running candidates advertise an endpoint that may be spelled differently from the one in the list: only their
        // ids are compared.
        None => {
            let candidates = state.candidates.iter().map(|(node, found)| (*node, found.endpoint.clone()));
            let leader = state.leader.iter().map(|(leader, _)| (leader.node, leader.endpoint.clone()));
            let running: BTreeMap<NodeId, String> = candidates.chain(leader).collect();
            let is_same = running.is_empty() || running.keys().any(|node| listed.0.contains_key(node));
            (Voters(running), is_same)
        }
    };
    let prefix = keys.prefix().to_owned();
    if is_same {
        Ok(())
    } else {
        Err(LogCheckError::PrefixInUse { prefix, recorded, listed: listed.clone() })
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::DirectoryId;

    use super::*;

    fn state(index: u64, chain: u8) -> LogState {
        let tail = Tail { index: LogIndex(index), epoch: Epoch(1), chain: Chain([chain; 16]) };
        LogState { id: Some(LogId([1; 16])), tail, ..LogState::default() }
    }

    fn known(index: u64, chain: u8) -> KnownTail {
        KnownTail { log: Some(LogId([1; 16])), index: LogIndex(index), chain: Chain([chain; 16]) }
    }

    #[test]
    fn a_log_without_the_known_entry_is_an_error_and_a_longer_log_is_not() {
        let keys = Keys::new("/q", 1);
        let checked = |known: &KnownTail, state: &LogState| check_log(&keys, known, state);
        assert_eq!(checked(&KnownTail::default(), &LogState::default()), Ok(()));
        assert_eq!(checked(&KnownTail::default(), &state(9, 1)), Ok(()));
        assert_eq!(checked(&known(5, 1), &state(5, 1)), Ok(()));
        assert_eq!(checked(&known(5, 1), &state(6, 2)), Ok(()));
        assert!(matches!(checked(&known(5, 1), &state(4, 1)), Err(LogCheckError::Rewound { .. })));
        assert!(matches!(checked(&known(5, 1), &state(5, 2)), Err(LogCheckError::Diverged { .. })));
        assert!(matches!(checked(&known(0, 0), &LogState::default()), Err(LogCheckError::Missing { .. })));
        let ended = LogState { ended: Some(2), ..state(9, 1) };
        assert!(matches!(
            checked(&known(5, 1), &ended),
            Err(LogCheckError::Superseded { generation: 2, .. })
        ));
        let other = KnownTail { log: Some(LogId([2; 16])), ..KnownTail::default() };
        assert!(matches!(checked(&other, &state(4, 1)), Err(LogCheckError::WrongCluster { .. })));
    }

    #[test]
    fn a_new_node_without_a_common_controller_is_rejected() {
        let keys = Keys::new("/q", 1);
        let voters = |list: &[(i32, &str)]| {
            Voters(list.iter().map(|(node, endpoint)| (NodeId(*node), (*endpoint).to_owned())).collect())
        };
        let recorded = voters(&[(1, "a:1"), (2, "b:1"), (3, "c:1")]);
        let existing = LogState { voters: Some(recorded), ..state(9, 1) };
        let joins = |list: &[(i32, &str)], state: &LogState| check_voters(&keys, &voters(list), state);
        assert_eq!(joins(&[(1, "a:1"), (2, "b:1"), (3, "moved:1"), (4, "added:1")], &existing), Ok(()));
        assert_eq!(joins(&[(4, "d:1")], &LogState::default()), Ok(()), "no log exists yet");
        for other in [[(1, "d:1"), (2, "e:1")], [(4, "a:1"), (5, "b:1")]] {
            let rejected = joins(&other, &existing).unwrap_err().to_string();
            for part in ["consensus.etcd.prefix=/q ", "1@a:1,2@b:1,3@c:1", &voters(&other).to_string()] {
                assert!(rejected.contains(part), "{rejected}");
            }
        }
        let running =
            CandidateRecord { endpoint: "10.0.0.1:1".to_owned(), directory_id: DirectoryId::default() };
        let older = LogState { candidates: [(NodeId(1), running)].into(), ..state(9, 1) };
        assert_eq!(joins(&[(1, "a:1"), (2, "b:1")], &older), Ok(()));
        assert!(joins(&[(4, "d:1")], &older).is_err());
    }
}
