//! The reason why a log is out of service, and the ways back.

use crate::log::error::{Damage, Unusable};

/// What a failed read has interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) enum FailedRead {
    /// Nothing that changes the log: it can return to service.
    Lookup,
    /// Recovery or a change: the log has to be opened again.
    Change,
}

#[derive(Default)]
pub(in crate::log) struct Availability {
    unusable: Option<Unusable>,
    /// Set only together with damage, if that is an error of the disk and no byte is known to be wrong.
    failed_read: Option<FailedRead>,
}

impl Availability {
    pub(in crate::log) fn unusable(&self) -> Option<&Unusable> {
        self.unusable.as_ref()
    }

    pub(in crate::log) fn is_unreadable(&self) -> bool {
        self.failed_read.is_some()
    }

    pub(in crate::log) fn is_interrupted(&self) -> bool {
        self.failed_read == Some(FailedRead::Change)
    }

    /// Takes the log out of service. An earlier reason stays.
    pub(in crate::log) fn mark_unusable(&mut self, reason: Unusable) {
        self.unusable.get_or_insert(reason);
    }

    /// Takes the log out of service. Damage replaces an earlier reason.
    pub(in crate::log) fn mark_damaged(&mut self, damage: Damage, failed_read: Option<FailedRead>) {
        self.unusable = Some(Unusable::Damaged(damage));
        self.failed_read = failed_read.or(self.failed_read);
    }

    /// Keeps an unreadable log out of service until it is opened again.
    pub(in crate::log) fn forbid_resuming(&mut self) {
        self.failed_read = self.failed_read.and(Some(FailedRead::Change));
    }

    /// Returns the log to service if only a lookup has failed. Returns whether it did.
    pub(in crate::log) fn resume_reads(&mut self) -> bool {
        let can_resume = self.failed_read == Some(FailedRead::Lookup);
        if can_resume {
            *self = Self::default();
        }
        can_resume
    }

    /// Returns the log to service after the truncation of its damage.
    pub(in crate::log) fn repaired(&mut self) {
        *self = Self::default();
    }
}
