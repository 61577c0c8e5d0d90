//! The members of a group and the protocols that they support.

use std::sync::Arc;

use quorate_consensus::runtime::Moment;
use quorate_protocol::errors::ErrorCode;

use super::{ClassicGroup, Member};
use crate::{
    RequestId,
    group::{
        preference::most_preferred,
        request::{JoinGroup, JoinedGroup, MemberId, Protocol, Response},
        scope::{GroupScope, Timeout},
    },
};

impl ClassicGroup {
    /// Adds a member. The first one becomes the leader.
    pub(super) fn insert(&mut self, id: MemberId, member: Member) {
        self.add_protocols(&member.protocols);
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        if let Some(request) = member.join {
            self.joins.insert(request, id.clone());
        }
        self.leader.get_or_insert_with(|| id.clone());
        self.members.insert(id, member);
    }

    /// Removes a member. Its waiting requests get UNKNOWN_MEMBER_ID, so that a client that is still there joins again.
    pub(super) fn remove(&mut self, id: &MemberId, scope: &mut GroupScope<'_>) -> Option<Member> {
        let member = self.remove_with(id, ErrorCode::UNKNOWN_MEMBER_ID, scope)?;
        self.has_unlogged_removal |= !member.is_new;
        Some(member)
    }

    pub(super) fn remove_with(
        &mut self,
        id: &MemberId,
        error: ErrorCode,
        scope: &mut GroupScope<'_>,
    ) -> Option<Member> {
        self.pending.remove(id);
        let mut member = self.members.remove(id)?;
        self.forget_protocols(&member.protocols);
        if let Some(instance) = &member.instance {
            self.instances.remove(instance);
        }
        if let Some(request) = member.join.take() {
            self.joins.remove(&request);
            let member = if error == ErrorCode::UNKNOWN_MEMBER_ID { MemberId::from("") } else { id.clone() };
            scope.output.respond(request, Response::JoinGroup(JoinedGroup::failed(member, error)));
        }
        if let Some(request) = member.sync.take() {
            scope.output.fail(request, error);
        }
        if self.leader.as_ref() == Some(id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    /// Updates a member by its JoinGroup, which waits from now on.
    pub(super) fn update(
        &mut self,
        id: &MemberId,
        request: &JoinGroup,
        join: RequestId,
        scope: &mut GroupScope<'_>,
    ) {
        let Some(member) = self.members.get_mut(id) else { return };
        let before = std::mem::replace(&mut member.protocols, request.protocols.clone());
        member.session_timeout = request.session_timeout;
        member.rebalance_timeout = request.rebalance_timeout;
        if let Some(earlier) = member.join.replace(join) {
            // The client has sent the request again, on another connection.
            self.joins.remove(&earlier);
            scope.output.fail(earlier, ErrorCode::REBALANCE_IN_PROGRESS);
        }
        self.joins.insert(join, id.clone());
        self.add_protocols(&request.protocols);
        self.forget_protocols(&before);
    }

    fn add_protocols(&mut self, protocols: &[Protocol]) {
        self.metadata_bytes += bytes_of(protocols);
        for protocol in protocols {
            *self.supported.entry(protocol.name.clone()).or_default() += 1;
        }
    }

    fn forget_protocols(&mut self, protocols: &[Protocol]) {
        self.metadata_bytes -= bytes_of(protocols);
        for protocol in protocols {
            if let Some(count) = self.supported.get_mut(&protocol.name) {
                *count -= 1;
                if *count == 0 {
                    self.supported.remove(&protocol.name);
                }
            }
        }
    }

    /// Takes the waiting JoinGroup of a member.
    pub(super) fn take_join(&mut self, id: &MemberId) -> Option<RequestId> {
        let request = self.members.get_mut(id)?.join.take()?;
        self.joins.remove(&request);
        Some(request)
    }

    /// Begins the session of a member again. Its end is checked when it is due.
    pub(super) fn renew_session(&mut self, id: &MemberId, scope: &mut GroupScope<'_>) {
        let Some(member) = self.members.get_mut(id) else { return };
        let end = scope.context.now.plus(member.session_timeout);
        self.set_session_end(id, end, scope);
    }

    pub(super) fn set_session_end(&mut self, id: &MemberId, end: Moment, scope: &mut GroupScope<'_>) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_end = end;
        if member.session_check.is_none_or(|check| check > end) {
            member.session_check = Some(end);
            scope.timers.schedule(end, Timeout::Session(self.id.clone(), id.clone()));
        }
    }

    /// Returns whether a member with these protocols can join: all members must support one of them.
    pub(super) fn supports(&self, request: &JoinGroup) -> bool {
        if request.protocol_type.is_empty() || request.protocols.is_empty() {
            return false;
        }
        if self.members.is_empty() {
            return true;
        }
        let is_common = |protocol: &Protocol| self.supported.get(&protocol.name) == Some(&self.members.len());
        self.protocol_type.as_ref() == Some(&request.protocol_type) && request.protocols.iter().any(is_common)
    }

    /// Chooses the protocol: each member votes for the first of its protocols that all members support. Of several with
    /// the most votes, the first by name is chosen.
    pub(super) fn select_protocol(&self) -> Option<Arc<str>> {
        let is_common =
            |protocol: &&Protocol| self.supported.get(&protocol.name) == Some(&self.members.len());
        let choices = self.members.values().filter_map(|member| member.protocols.iter().find(is_common));
        most_preferred(choices.map(|choice| &choice.name)).cloned()
    }
}

/// The size of a member's metadata for all protocols.
pub(super) fn bytes_of(protocols: &[Protocol]) -> usize {
    protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum()
}
