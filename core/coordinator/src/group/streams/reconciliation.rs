//! Moves a member from its current assignment to its target assignment, in the steps of a consumer group.
//!
//! A task that only changes its role stays with its member, so that the client keeps its stores open: a standby remains until
//! the active task is free, and an active task becomes a standby in the response that revokes it.

use crate::group::{
    record::streams::{CurrentAssignment, MemberState},
    topology::tasks::{Role, Task, TaskEpochs, Tasks},
};

/// The assignment that a member moves to.
pub(super) struct Target<'a> {
    pub(super) epoch: i32,
    pub(super) tasks: &'a Tasks,
    /// Returns whether the member must wait until another one has revoked the task.
    pub(super) is_unreleased: &'a dyn Fn(&Task) -> bool,
}

impl CurrentAssignment {
    /// Returns the next assignment of the member. `owned` are the tasks that the client reports; `None` if they have not
    /// changed since its last report, which proves no revocation.
    pub(super) fn reconcile(&self, target: &Target<'_>, owned: Option<&Tasks>) -> Self {
        // After a lost response, the client has a task in its former role.
        let is_owned = |task: &Task| {
            let mut roles = Role::ALL.into_iter().map(|role| task.with_role(role));
            let is_dropped = |task: &Task| !target.tasks.contains(task) && !self.assigned.contains_key(task);
            owned.is_none_or(|owned| {
                owned.contains(task) || roles.any(|other| owned.contains(&other) && is_dropped(&other))
            })
        };
        if self.state == MemberState::UnrevokedTasks && self.pending_revocation.keys().any(is_owned) {
            return self.clone();
        }
        let is_kept =
            |task: &Task| target.tasks.contains(task) || target.tasks.contains(&task.with_role(Role::Active));
        let (mut assigned, revoked): (TaskEpochs, TaskEpochs) =
            self.assigned.clone().into_iter().partition(|(task, _)| is_kept(task));
        if revoked.keys().any(is_owned) {
            let standbys = revoked.keys().map(|task| task.with_role(Role::Standby));
            let demoted =
                standbys.filter(|task| target.tasks.contains(task) && !(target.is_unreleased)(task));
            assigned.extend(demoted.map(|task| (task, 0)));
            return Self {
                state: MemberState::UnrevokedTasks,
                assigned,
                pending_revocation: revoked,
                ..*self
            };
        }
        let mut state = MemberState::Stable;
        for task in target.tasks.iter().filter(|task| !self.assigned.contains_key(task)) {
            if (target.is_unreleased)(task) {
                state = MemberState::UnreleasedTasks;
                continue;
            }
            for role in Role::ALL {
                assigned.remove(&task.with_role(role));
            }
            assigned.insert(task.clone(), if task.role == Role::Active { target.epoch } else { 0 });
        }
        let previous_epoch = if self.epoch == target.epoch { self.previous_epoch } else { self.epoch };
        Self { epoch: target.epoch, previous_epoch, state, assigned, pending_revocation: TaskEpochs::new() }
    }

    /// Checks the epoch of a member's request. After a lost response the client still has the previous epoch, and no task
    /// that it does not hold now, in that role or as an active task.
    pub(super) fn is_epoch_valid(&self, epoch: i32, owned: Option<&Tasks>) -> bool {
        let is_held = |task: &Task| self.holds(task) || self.holds(&task.with_role(Role::Active));
        let is_subset = || owned.is_some_and(|owned| owned.iter().all(is_held));
        epoch == self.epoch || (epoch == self.previous_epoch && is_subset())
    }

    /// The tasks for which other members must wait.
    pub(super) fn held(&self) -> impl Iterator<Item = &Task> {
        self.assigned.keys().chain(self.pending_revocation.keys())
    }

    pub(super) fn holds(&self, task: &Task) -> bool {
        self.assignment_epoch(task).is_some()
    }

    /// The member epoch in which a task that the member holds was assigned.
    pub(super) fn assignment_epoch(&self, task: &Task) -> Option<i32> {
        self.assigned.get(task).or_else(|| self.pending_revocation.get(task)).copied()
    }
}
