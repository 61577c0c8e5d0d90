//! Groups that change between the classic and the consumer protocol (KIP-848) while they have members.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::PartitionId;
use quorate_metadata::Image;
use quorate_protocol::consumer_protocol::Subscription;

use super::{CONSUMER, ClassicGroup};
use crate::group::{
    consumer_protocol::{decode_assignment, partition_ids},
    record::{
        ClassicMemberMetadata, ConsumerGroupCurrentMemberAssignment, ConsumerGroupMemberMetadata,
        ConsumerGroupMetadata, ConsumerGroupTargetAssignmentMember, ConsumerGroupTargetAssignmentMetadata,
        ConsumerRecord, GroupMetadata, GroupRecord, MemberState,
    },
    request::{GroupId, UpgradeRefusal},
    scope::GroupScope,
};

impl ClassicGroup {
    /// The records of the same group in the consumer protocol. The members keep their partitions until they join again. A
    /// rebalance may be in progress: partitions that a member has still to revoke stay with it until then.
    ///
    /// # Errors
    /// The members are not consumers, or use an assignor that the coordinator cannot replace.
    pub(in crate::group) fn consumer_records(
        &self,
        image: &Image,
    ) -> Result<Vec<ConsumerRecord>, UpgradeRefusal> {
        let assignor = || self.protocol.clone().unwrap_or_default();
        let malformed = || UpgradeRefusal::Malformed(assignor());
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return Err(UpgradeRefusal::ProtocolType(self.protocol_type()));
        }
        let mut held: BTreeSet<PartitionId> = BTreeSet::new();
        let mut members = Vec::with_capacity(self.members.len());
        // New members have no partitions, and join again.
        for (id, member) in self.members.iter().filter(|(_, member)| !member.is_new) {
            let protocol = member.protocols.first().ok_or_else(malformed)?;
            let subscription = Subscription::decode(&protocol.metadata).map_err(|_| malformed())?;
            let assigned = decode_assignment(&member.assignment, image).map_err(|_| malformed())?;
            let assigned = assigned.ok_or_else(|| UpgradeRefusal::UserData(assignor()))?;
            let assigned: BTreeSet<PartitionId> =
                assigned.into_iter().filter(|partition| held.insert(*partition)).collect();
            members.push((id, member, subscription, assigned));
        }
        let epoch = self.generation;
        let mut records = vec![
            ConsumerRecord::Metadata(Some(ConsumerGroupMetadata { epoch, metadata_hash: 0 })),
            ConsumerRecord::TargetAssignmentMetadata(Some(ConsumerGroupTargetAssignmentMetadata {
                epoch,
                time_ms: 0,
            })),
        ];
        for (id, member, subscription, assigned) in members {
            let owned = partition_ids(&subscription.owned, image)
                .into_iter()
                .filter(|partition| held.insert(*partition));
            let pending_revocation: BTreeMap<PartitionId, i32> =
                owned.map(|partition| (partition, epoch)).collect();
            let state = if pending_revocation.is_empty() {
                MemberState::Stable
            } else {
                MemberState::UnrevokedPartitions
            };
            let metadata = ConsumerGroupMemberMetadata {
                instance: member.instance.clone(),
                rack: subscription.rack,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topics: subscription.topics,
                regex: None,
                rebalance_timeout: member.rebalance_timeout,
                assignor: None,
                classic: Some(ClassicMemberMetadata {
                    session_timeout: member.session_timeout,
                    protocols: member.protocols.clone(),
                }),
            };
            let current = ConsumerGroupCurrentMemberAssignment {
                epoch,
                previous_epoch: epoch,
                state,
                assigned: assigned.iter().map(|partition| (*partition, epoch)).collect(),
                pending_revocation,
            };
            let target = ConsumerGroupTargetAssignmentMember { partitions: assigned };
            records.push(ConsumerRecord::MemberMetadata(id.clone(), Some(metadata)));
            records.push(ConsumerRecord::TargetAssignmentMember(id.clone(), Some(target)));
            records.push(ConsumerRecord::CurrentMemberAssignment(id.clone(), Some(current)));
        }
        Ok(records)
    }

    /// Begins a group with the members of a consumer group, which all use the classic protocol. They join again.
    pub(in crate::group) fn from_consumer_group(
        id: GroupId,
        metadata: GroupMetadata,
        scope: &mut GroupScope<'_>,
    ) -> Self {
        let group = Self::restore(id.clone(), &metadata, scope);
        scope.output.records.push(GroupRecord::GroupMetadata(id, Some(metadata)).encode());
        group
    }
}
