//! Static members (KIP-345) that return with a new member id after a restart.

use quorate_protocol::errors::ErrorCode;

use super::{ClassicGroup, State};
use crate::{
    RequestId,
    group::{
        request::{JoinGroup, MemberId, Response},
        scope::GroupScope,
    },
};

const LOGGER: &str = "quorate_core::coordinator::group::classic::static_members";

impl ClassicGroup {
    /// Replaces the member id of a static member. The assignment stays, and requests with the former id are fenced. A stable
    /// group needs no rebalance unless the protocol changes.
    pub(super) fn replace_static_member(
        &mut self,
        before: &MemberId,
        member: MemberId,
        id: RequestId,
        request: &JoinGroup,
        scope: &mut GroupScope<'_>,
    ) {
        let leader = self.leader.clone();
        let Some(mut replaced) = self.remove_with(before, ErrorCode::FENCED_INSTANCE_ID, scope) else {
            return;
        };
        tracing::info!(target: LOGGER, group = &*self.id, "static member {before} replaced by {member}");
        replaced.session_check = None;
        replaced.client_id.clone_from(&request.client_id);
        replaced.client_host.clone_from(&request.client_host);
        self.insert(member.clone(), replaced);
        let is_leader = leader.as_ref() == Some(before);
        self.leader = if is_leader { Some(member.clone()) } else { leader.clone() };
        self.update(&member, request, id, scope);
        self.renew_session(&member, scope);
        match self.state {
            State::Stable if self.select_protocol() == self.protocol => {
                self.take_join(&member);
                self.log_state(scope);
                let mut response = self.joined(&member);
                if request.supports_skip_assignment {
                    response.skip_assignment = is_leader;
                } else if is_leader {
                    // The client must act as a follower: another assignment would need a rebalance.
                    response.leader = before.clone();
                    response.members = Vec::new();
                }
                scope.output.respond(id, Response::JoinGroup(response));
            }
            // The leader may have computed its assignment for the former id (KAFKA-9801).
            State::Stable | State::CompletingRebalance => {
                self.rebalance(&format!("static member {member} joined again"), scope);
            }
            State::PreparingRebalance { .. } | State::Empty => self.complete_join_if_ready(scope),
        }
    }
}
