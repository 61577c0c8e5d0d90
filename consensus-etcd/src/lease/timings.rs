//! The intervals and timeouts of a heartbeat.

use std::{num::NonZeroU8, time::Duration};

use crate::storage::{Lease, records::Heartbeat};

impl Heartbeat {
    /// The heartbeat of a session. Its lease is overdue after the timeout of one keep-alive, a sixth of the TTL.
    pub(crate) fn new(lease: Lease, ttl: Duration) -> Self {
        let overdue_s = u8::try_from(ttl.as_secs().div_ceil(6)).unwrap_or(u8::MAX);
        Self { lease, overdue_s: NonZeroU8::new(overdue_s).unwrap_or(NonZeroU8::MIN) }
    }

    pub(super) fn overdue_age(self) -> Duration {
        Duration::from_secs(self.overdue_s.get().into())
    }

    /// Between the leader's renewals, and between a candidate's reads of the age.
    pub(super) fn interval(self) -> Duration {
        self.overdue_age() / 10
    }

    /// The time between the responses to two reads of the age, above which etcd or the candidate itself is slow.
    pub(super) fn read_gap_max(self) -> Duration {
        self.interval() * 3
    }

    /// The time in which a leader with an overdue lease can still reach another member of etcd.
    pub(super) fn grace_period(self) -> Duration {
        self.overdue_age() / 2
    }

    /// The time without a renewal after which a leader is replaced.
    pub(super) fn election_timeout(self) -> Duration {
        self.overdue_age() + self.grace_period()
    }

    /// The time without a response after which a leader is about to be replaced, unless etcd itself has failed.
    pub(super) fn contact_timeout(self) -> Duration {
        self.overdue_age() + self.grace_period() / 2
    }
}
