//! The record of a classic group, from which the next coordinator continues.
//!
//! Kafka writes it only when the group is stable or empty. Its next coordinator then waits for members that have left, and
//! rejects the members and the generation of a rebalance. All sessions begin again with each coordinator, so that such a group
//! stands still throughout a quick rolling restart. Here the record is also written at the end of the join phase, and when
//! members are removed. Then it has no leader, which means that the members must join again.

use std::time::Duration;

use quorate_consensus::runtime::Moment;

use super::{ClassicGroup, Member, State};
use crate::group::{
    record::{GroupMetadata, GroupMetadataMember, GroupRecord},
    request::{GroupId, Protocol},
    scope::GroupScope,
};

/// The time by which the records for removed members may be ahead of their rate. So the members of a small group can leave
/// together.
const REMOVAL_BURST: Duration = Duration::from_secs(1);

impl ClassicGroup {
    /// Restores a group from the log. The members' sessions begin now.
    pub(in super::super) fn restore(id: GroupId, logged: &GroupMetadata, scope: &mut GroupScope<'_>) -> Self {
        let mut group = Self::new(id, logged.state_time_ms);
        group.generation = logged.generation;
        group.protocol_type = Some(logged.protocol_type.clone()).filter(|name| !name.is_empty());
        group.protocol.clone_from(&logged.protocol);
        group.leader.clone_from(&logged.leader);
        for member in &logged.members {
            let name = logged.protocol.clone().unwrap_or_default();
            let restored = Member {
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                session_timeout: member.session_timeout,
                rebalance_timeout: member.rebalance_timeout,
                protocols: vec![Protocol { name, metadata: member.subscription.clone() }],
                assignment: member.assignment.clone(),
                session_end: Moment::default(),
                session_check: None,
                join: None,
                sync: None,
                must_sync: false,
                is_new: false,
            };
            group.insert(member.member.clone(), restored);
            group.renew_session(&member.member, scope);
        }
        if !group.members.is_empty() {
            group.state = State::Stable;
            if logged.leader.is_none() {
                group.rebalance("the stored group has a rebalance in progress", scope);
            }
        }
        group
    }

    /// Writes the group's state with its assignments, and returns the size of the record. New members are left out, because
    /// their clients may not have their ids.
    pub(super) fn log_state(&mut self, scope: &mut GroupScope<'_>) -> usize {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter().filter(|(_, member)| !member.is_new);
        let members = members.map(|(id, member)| GroupMetadataMember {
            member: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout,
            session_timeout: member.session_timeout,
            subscription: member.metadata(protocol),
            assignment: member.assignment.clone(),
        });
        let members: Vec<GroupMetadataMember> = members.collect();
        let metadata = GroupMetadata {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone().filter(|_| !members.is_empty()),
            leader: self.leader.clone().filter(|_| !self.is_rebalancing()),
            // With only new members, the group is restored as empty, and its offsets expire from this time on.
            state_time_ms: if self.is_rebalancing() { scope.context.wall_ms } else { self.state_time_ms },
            members,
        };
        let record = GroupRecord::GroupMetadata(self.id.clone(), Some(metadata)).encode();
        let bytes = record.value.as_ref().map_or(0, bytes::Bytes::len);
        scope.output.records.push(record);
        self.has_unlogged_removal = false;
        bytes
    }

    /// Writes the group without its removed members, at once unless that exceeds the rate of such records.
    pub(super) fn log_removals(&mut self, scope: &mut GroupScope<'_>) {
        let now = scope.context.now;
        match self.removals_due() {
            None => {}
            Some(due) if due > now => self.schedule_check(scope),
            Some(_) => {
                let bytes = self.log_state(scope);
                self.removal_limiter.refill(now).record(bytes);
            }
        }
    }

    /// The time from which removed members may be logged; `None` if the log has none of them.
    pub(super) fn removals_due(&self) -> Option<Moment> {
        let start = Moment::default();
        self.has_unlogged_removal
            .then(|| start.plus(self.removal_limiter.repaid_at().since(start.plus(REMOVAL_BURST))))
    }
}
