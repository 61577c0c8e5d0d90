//! Converts entries, log positions and memberships between openraft and the kit.
//!
//! openraft's first index is 0, that of the port is 1. The first entry contains the voters of the initial cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use bytes::Bytes;
use openraft::{
    ChangeMembers, EntryPayload, LogId, RaftTypeConfig,
    impls::{BoxedErrorSource, InlineBatch, OneshotResponder},
};
use prost::Message;
use quorate_consensus::{
    SnapshotMeta as KitSnapshotMeta,
    ids::{Epoch, LogIndex, NodeId},
};
use quorate_consensus_kit::{
    log::{Entry as KitEntry, LogPosition},
    membership::{Member, Membership, WireMember},
    proposal_limit::ProposalPermit,
    snapshot::SnapshotFile,
};

use crate::{
    scoped_runtime::ScopedRuntime,
    vote::{LeaderId, Vote},
};

/// Marks an entry of the kit that contains a membership.
const MEMBERSHIP: u8 = 1;
/// Limits the members in one entry.
const MEMBERS_MAX: usize = 1024;

#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = ();
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = JointMembership;
    type MembershipEdit = ChangeMembers<u64, Member>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = ScopedRuntime;
    type Responder<T: Send + 'static> = OneshotResponder<Self, T>;
    type Batch<T: Send + 'static> = InlineBatch<T>;
    type ErrorSource = BoxedErrorSource;
}

/// The term and the index of an entry. openraft's name for it, `LogId`, is that of a whole log in the port.
pub(crate) type EntryId = LogId<Epoch>;
/// An entry of openraft's log.
pub(crate) type Entry = openraft::Entry<Epoch, Payload>;
/// A proposal, a membership, or nothing in the first entry of an epoch.
pub(crate) type Payload = EntryPayload<Proposal, JointMembership>;
/// The members and the voters among them. While the voters change there are two sets of them (joint consensus).
pub(crate) type JointMembership = openraft::Membership<u64, Member>;
/// A membership and the id of the entry that contains it.
pub(crate) type StoredMembership = openraft::StoredMembership<Epoch, JointMembership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<Epoch, JointMembership>;
pub(crate) type Snapshot = openraft::Snapshot<Epoch, JointMembership, Arc<SnapshotFile>>;

pub(crate) struct Proposal {
    pub(crate) data: Bytes,
    /// Held on the node where the entry was proposed, until the entry is synced or rejected. The caller holds it too.
    pub(crate) permit: Option<Arc<ProposalPermit>>,
}

/// Omits the data, which may contain credentials.
impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proposal of {} bytes", self.data.len())
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns whether this node appends the entry as leader, for a caller of `propose`.
pub(crate) fn is_own_proposal(entry: &Entry) -> bool {
    matches!(entry.payload, Payload::Normal(Proposal { permit: Some(_), .. }))
}

pub(crate) fn to_kit_entry(entry: &Entry) -> KitEntry {
    let (kind, data) = match &entry.payload {
        Payload::Blank => (0, Bytes::new()),
        Payload::Normal(proposal) => (0, proposal.data.clone()),
        Payload::Membership(membership) => (MEMBERSHIP, to_wire(membership, None).encode_to_vec().into()),
    };
    KitEntry { index: index_of(&entry.log_id), epoch: epoch_of(&entry.log_id), kind, data }
}

/// Returns `None` if the entry is of an unknown kind or malformed.
pub(crate) fn from_kit_entry(entry: KitEntry) -> Option<Entry> {
    let log_id = entry_id(entry.epoch, entry.index)?;
    let payload = match entry.kind {
        0 if entry.data.is_empty() => Payload::Blank,
        0 => Payload::Normal(Proposal { data: entry.data, permit: None }),
        MEMBERSHIP => Payload::Membership(from_wire(WireMembership::decode(entry.data).ok()?)?),
        _ => return None,
    };
    Some(Entry { log_id, payload })
}

/// Returns `None` for the index 0, which is before the first entry.
pub(crate) fn entry_id(epoch: Epoch, index: LogIndex) -> Option<EntryId> {
    Some(LogId::new(epoch, index.0.checked_sub(1)?))
}

pub(crate) fn entry_id_at(position: LogPosition) -> Option<EntryId> {
    entry_id(position.epoch, position.index)
}

pub(crate) fn index_of(id: &EntryId) -> LogIndex {
    LogIndex(id.index.saturating_add(1))
}

pub(crate) fn index_or_zero(id: Option<&EntryId>) -> LogIndex {
    id.map_or(LogIndex(0), index_of)
}

pub(crate) fn epoch_of(id: &EntryId) -> Epoch {
    id.leader_id
}

pub(crate) fn raft_id(node: NodeId) -> u64 {
    u64::try_from(node.0).unwrap_or_default()
}

pub(crate) fn node_of(id: u64) -> Option<NodeId> {
    i32::try_from(id).ok().map(NodeId)
}

/// Returns the membership of a new cluster, in which all members are voters.
pub(crate) fn initial_membership(voters: &BTreeMap<NodeId, Member>) -> JointMembership {
    let members: BTreeMap<u64, Member> =
        voters.iter().map(|(node, member)| (raft_id(*node), member.clone())).collect();
    JointMembership::from(members)
}

/// Converts a membership. In joint consensus only the nodes that are in both sets of voters count as voters, and the others
/// as learners.
pub(crate) fn to_kit_membership(membership: &StoredMembership) -> Membership {
    let membership = membership.membership();
    let members = membership.nodes().filter_map(|(id, member)| Some((node_of(*id)?, member.clone())));
    let is_voter =
        |node: &NodeId| membership.get_joint_config().iter().all(|voters| voters.contains(&raft_id(*node)));
    let (voters, learners) = members.partition(|(node, _)| is_voter(node));
    Membership { voters, learners }
}

/// Returns `None` if the membership is malformed.
pub(crate) fn snapshot_meta(meta: &KitSnapshotMeta, membership: &[u8]) -> Option<SnapshotMeta> {
    Some(SnapshotMeta {
        last_log_id: entry_id(meta.epoch, meta.index),
        last_membership: decode_membership(membership)?,
    })
}

#[derive(Clone, PartialEq, Message)]
struct WireVoters {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct WireMembership {
    #[prost(message, repeated, tag = "1")]
    joint_voters: Vec<WireVoters>,
    #[prost(message, repeated, tag = "2")]
    members: Vec<WireMember>,
    /// The index and the epoch of the entry that contains the membership, for snapshots. They are 0 in the entry itself.
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(uint64, tag = "4")]
    epoch: u64,
}

/// Encodes a membership for snapshots.
pub(crate) fn encode_membership(membership: &StoredMembership) -> Bytes {
    to_wire(membership.membership(), membership.log_id().as_ref()).encode_to_vec().into()
}

pub(crate) fn decode_membership(bytes: &[u8]) -> Option<StoredMembership> {
    let wire = WireMembership::decode(bytes).ok()?;
    let entry = entry_id(Epoch(wire.epoch), LogIndex(wire.index));
    Some(StoredMembership::new(entry, from_wire(wire)?))
}

fn to_wire(membership: &JointMembership, entry: Option<&EntryId>) -> WireMembership {
    let voters = |voters: &BTreeSet<u64>| WireVoters { voters: voters.iter().copied().collect() };
    WireMembership {
        joint_voters: membership.get_joint_config().iter().map(voters).collect(),
        members: membership.nodes().filter_map(|(id, member)| Some(member.to_wire(node_of(*id)?))).collect(),
        index: index_or_zero(entry).0,
        epoch: entry.map_or(0, |entry| epoch_of(entry).0),
    }
}

fn from_wire(wire: WireMembership) -> Option<JointMembership> {
    if wire.joint_voters.len() > 2 || wire.members.len() > MEMBERS_MAX {
        return None;
    }
    let member = |wire| Member::from_wire(wire).map(|(node, member)| (raft_id(node), member));
    let members: BTreeMap<u64, Member> = wire.members.into_iter().map(member).collect::<Option<_>>()?;
    let joint_voters: Vec<BTreeSet<u64>> =
        wire.joint_voters.into_iter().map(|voters| voters.voters.into_iter().collect()).collect();
    // Fails if a voter is not a member.
    JointMembership::new(joint_voters, members).ok()
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry as _;
    use quorate_consensus::ids::DirectoryId;
    use uuid::Uuid;

    use super::*;

    fn member(byte: u8) -> Member {
        let directory_id = DirectoryId(Uuid::from_bytes([byte; 16]));
        Member { directory_id, endpoint: format!("h{byte}:9"), since: LogIndex(u64::from(byte)) }
    }

    fn membership(joint_voters: &[&[u64]], all: &[u64]) -> JointMembership {
        let members: BTreeMap<u64, Member> =
            all.iter().map(|id| (*id, member(u8::try_from(*id).unwrap()))).collect();
        JointMembership::new(
            joint_voters.iter().map(|voters| voters.iter().copied().collect()).collect(),
            members,
        )
        .unwrap()
    }

    #[test]
    fn a_joint_membership_is_decoded_as_it_was_encoded() {
        let joint = membership(&[&[0, 1], &[0, 1, 2]], &[0, 1, 2, 7]);
        let entry = Entry::new_membership(entry_id(Epoch(3), LogIndex(9)).unwrap(), joint.clone());
        let decoded = from_kit_entry(to_kit_entry(&entry)).unwrap();
        assert_eq!((decoded.log_id, decoded.get_membership()), (entry.log_id, Some(joint.clone())));
        for stored in
            [StoredMembership::new(entry_id(Epoch(3), LogIndex(9)), joint), StoredMembership::default()]
        {
            assert_eq!(decode_membership(&encode_membership(&stored)), Some(stored));
        }
    }

    #[test]
    fn a_malformed_membership_is_rejected() {
        let valid = to_wire(&membership(&[&[0]], &[0]), None);
        assert!(from_wire(valid.clone()).is_some());
        let not_a_member = WireVoters { voters: vec![0, 5] };
        assert!(from_wire(WireMembership { joint_voters: vec![not_a_member], ..valid.clone() }).is_none());
        let three_sets = vec![WireVoters::default(); 3];
        assert!(from_wire(WireMembership { joint_voters: three_sets, ..valid.clone() }).is_none());
        let mut invalid_id = valid;
        invalid_id.members[0] = member(0).to_wire(NodeId(-1));
        assert!(from_wire(invalid_id).is_none());
    }

    #[test]
    fn in_joint_consensus_only_nodes_in_both_sets_are_voters() {
        let joint = StoredMembership::new(None, membership(&[&[0, 1], &[0, 1, 2]], &[0, 1, 2, 7]));
        let Membership { voters, learners } = to_kit_membership(&joint);
        let ids = |members: &BTreeMap<NodeId, Member>| members.keys().map(|node| node.0).collect::<Vec<_>>();
        assert_eq!((ids(&voters), ids(&learners)), (vec![0, 1], vec![2, 7]));
        let initial = BTreeMap::from([(NodeId(4), member(4))]);
        let stored = StoredMembership::new(None, initial_membership(&initial));
        assert_eq!(to_kit_membership(&stored).voters, initial);
    }
}
