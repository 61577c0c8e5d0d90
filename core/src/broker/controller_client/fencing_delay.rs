//! Keeps a broker unfenced during its controlled shutdown until the members of its groups have got NOT_COORDINATOR. If the
//! connection closes first, sarama ends its session, and @platformatic/kafka does not leave its group. Kafka's brokers stay
//! for their heartbeat interval of 2 s.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use crate::{broker::Broker, runtime::Moment};

/// The default `heartbeat.interval.ms` of clients, and a margin.
const NEXT_MEMBER_HEARTBEAT: Duration = Duration::from_millis(3500);

impl Broker {
    /// Records that this broker has accepted the heartbeat of a group member.
    pub(crate) fn record_member_heartbeat(&self) {
        // The delay must end also if the group does not move.
        if !*self.wants_shutdown.borrow() {
            self.member_heartbeats_due.store(self.runtime.clock.now().plus(NEXT_MEMBER_HEARTBEAT).0, Relaxed);
        }
    }

    /// True while a member may not have sent its next heartbeat, and another broker can coordinate its group.
    pub(super) fn delays_fencing(&self) -> bool {
        self.runtime.clock.now() < Moment(self.member_heartbeats_due.load(Relaxed))
            && self.image().brokers.values().any(|broker| broker.node != self.node() && broker.is_active())
    }
}
