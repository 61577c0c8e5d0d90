//! The sessions and heartbeat intervals of groups whose coordinator assigns. Sessions are not replicated: after an election,
//! all of them begin again.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::runtime::Moment;
use quorate_metadata::configs::Configs;

use super::{
    config::GroupTime,
    ids::{GroupId, MemberId},
    scope::{GroupScope, Timeout},
};

/// The shortest heartbeat interval of members that have their target assignment. The longer it is, the later they notice a
/// new one.
const STABLE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The shortest heartbeat interval of members that wait for partitions.
const REBALANCE_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The time between two heartbeats of a group, so that large groups do not send more than 1,000 in a second. For comparison:
/// each of their consumers sends at least two fetch requests in a second.
const GROUP_INTERVAL_MIN: Duration = Duration::from_millis(1);

/// The minimum time that a member has to revoke partitions or tasks.
pub(super) const REVOCATION_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The sessions of a group, each with a state of the type `T`.
#[derive(Debug, Default)]
pub(super) struct MemberSessions<T> {
    members: BTreeMap<MemberId, MemberSession<T>>,
    /// The time of the next target assignment, if it had to be delayed.
    assignment: Option<Moment>,
}

#[derive(Debug, Default)]
struct MemberSession<T> {
    /// The end of the session, unless the member sends a request.
    end: Moment,
    /// The end of the member's step in a rebalance: it has to revoke partitions, or to send JoinGroup or SyncGroup.
    step_end: Option<Moment>,
    /// The earliest scheduled check.
    check: Option<Moment>,
    state: T,
}

impl<T> MemberSession<T> {
    /// The time at which the member is removed.
    fn deadline(&self) -> Moment {
        self.step_end.map_or(self.end, |end| end.min(self.end))
    }

    fn schedule_check(&mut self, group: &GroupId, id: &MemberId, scope: &mut GroupScope<'_>) {
        let deadline = self.deadline();
        if self.check.is_none_or(|check| check > deadline) {
            self.check = Some(deadline);
            scope.timers.schedule(deadline, Timeout::MemberSession(group.clone(), id.clone()));
        }
    }
}

impl<T: Default> MemberSessions<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn get(&self, id: &MemberId) -> Option<&T> {
        self.members.get(id).map(|session| &session.state)
    }

    pub(super) fn get_mut(&mut self, id: &MemberId) -> Option<&mut T> {
        self.members.get_mut(id).map(|session| &mut session.state)
    }

    pub(super) fn has_step(&self, id: &MemberId) -> bool {
        self.members.get(id).is_some_and(|session| session.step_end.is_some())
    }

    pub(super) fn remove(&mut self, id: &MemberId) {
        self.members.remove(id);
    }

    /// Forgets all but the scheduled checks of the members, whose sessions the caller renews. A scheduled check cannot be
    /// cancelled, so each failed append would otherwise add one for every member.
    pub(super) fn reset(&mut self, now: Moment, is_member: impl Fn(&MemberId) -> bool) {
        self.members.retain(|id, session| {
            let check = session.check.filter(|check| *check > now);
            *session = MemberSession { check, ..MemberSession::default() };
            is_member(id)
        });
    }

    /// Begins the session of a member, or begins it again.
    pub(super) fn renew(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        timeout: Duration,
        scope: &mut GroupScope<'_>,
    ) {
        let session = self.members.entry(id.clone()).or_default();
        session.end = scope.context.now.plus(timeout);
        session.schedule_check(group, id, scope);
    }

    /// Limits the time for a member's step in a rebalance; `None` if it has none to take.
    pub(super) fn limit_step(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        timeout: Option<Duration>,
        scope: &mut GroupScope<'_>,
    ) {
        if let Some(session) = self.members.get_mut(id) {
            session.step_end = timeout.map(|timeout| scope.context.now.plus(timeout));
            session.schedule_check(group, id, scope);
        }
    }

    /// Handles [`Timeout::MemberSession`]. Returns the reason if the member must be removed.
    pub(super) fn check(
        &mut self,
        group: &GroupId,
        id: &MemberId,
        scope: &mut GroupScope<'_>,
    ) -> Option<&'static str> {
        let now = scope.context.now;
        let session = self.members.get_mut(id)?;
        session.check.take_if(|check| *check <= now)?;
        if session.deadline() > now {
            session.schedule_check(group, id, scope);
            return None;
        }
        Some(if session.end > now { "it has not revoked its partitions" } else { "its session timed out" })
    }

    /// Schedules [`Timeout::Assignment`], unless it is scheduled already.
    pub(super) fn schedule_assignment(
        &mut self,
        group: &GroupId,
        delay: Duration,
        scope: &mut GroupScope<'_>,
    ) {
        let now = scope.context.now;
        if self.assignment.is_none_or(|at| at <= now) {
            let at = now.plus(delay);
            self.assignment = Some(at);
            scope.timers.schedule(at, Timeout::Assignment(group.clone()));
        }
    }
}

/// The time until a member's next heartbeat. A rebalance takes several heartbeats, which are cheap in small groups. A group
/// that configures the interval gets it between the rebalances.
pub(super) fn heartbeat_interval(
    configured: GroupTime,
    configs: Option<&Configs>,
    members: usize,
    is_reconciled: bool,
) -> Duration {
    let own = configured.set_by(configs);
    if let Some(interval) = own.filter(|_| is_reconciled) {
        return interval;
    }
    let least = if is_reconciled { STABLE_INTERVAL_MIN } else { REBALANCE_INTERVAL_MIN };
    let interval = GROUP_INTERVAL_MIN.saturating_mul(u32::try_from(members).unwrap_or(u32::MAX)).max(least);
    interval.min(own.unwrap_or(configured.default))
}

/// The rest of the minimum `interval` since the target assignment of `time_ms`; `None` if it has passed.
pub(super) fn assignment_delay(interval: Duration, time_ms: i64, wall_ms: i64) -> Option<Duration> {
    // A negative age means that the clock was set back.
    let age = Duration::from_millis(u64::try_from(wall_ms.saturating_sub(time_ms)).ok()?);
    (age < interval).then(|| interval.saturating_sub(age))
}
