//! The leader's side of replication quotas (KIP-73): withholds records while the quota of the leader or of the follower is
//! exceeded. A follower that the high watermark waits for is never throttled, because producers would wait with it.
//!
//! A withheld partition counts as idle, so that it does not slow down the requests for the other partitions of its session.

use std::{collections::BTreeSet, time::Duration};

use slab::Slab;

use super::{fetcher::Fetcher, slot::Slot};
use crate::{broker::Broker, runtime::Moment};

/// The first request after this time reads the withheld partitions again. A quota saves up for longer than a request waits.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The places of a session whose records are withheld.
#[derive(Default)]
pub(super) struct Withheld {
    places: BTreeSet<usize>,
    retry_at: Moment,
}

impl Withheld {
    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(super) fn contains(&self, place: usize) -> bool {
        self.places.contains(&place)
    }

    /// Makes the places due after [`RETRY_INTERVAL`], and releases the due ones that are not throttled any more.
    pub(super) fn release(
        &mut self,
        broker: &Broker,
        fetcher: Fetcher,
        slots: &Slab<Slot>,
        due: &mut BTreeSet<(u64, usize)>,
    ) {
        if self.places.is_empty() {
            return;
        }
        let now = broker.runtime.clock.now();
        if now >= self.retry_at {
            self.retry_at = now.plus(RETRY_INTERVAL);
            self.places.retain(|place| slots.contains(*place));
            due.extend(self.places.iter().filter_map(|place| Some((slots.get(*place)?.turn, *place))));
        }
        for (_, place) in due.iter() {
            if self.contains(*place)
                && !slots.get(*place).is_some_and(|slot| is_throttled(broker, fetcher, slot))
            {
                self.places.remove(place);
            }
        }
    }

    /// Runs `read` with the information whether the records are withheld, and counts those that it returns. `counted` are
    /// the bytes of an earlier read for the same response.
    pub(super) fn read(
        &mut self,
        broker: &Broker,
        fetcher: Fetcher,
        (place, slot): (usize, &mut Slot),
        counted: usize,
        read: impl FnOnce(&mut Slot, bool),
    ) {
        let is_withheld = self.contains(place) || (counted == 0 && is_throttled(broker, fetcher, slot));
        read(slot, is_withheld);
        // The position of this read may have made the follower join the ISR.
        if is_withheld && is_throttled(broker, fetcher, slot) {
            self.places.insert(place);
            slot.set_idle();
        } else if slot.bytes() > counted && has_quota(broker, fetcher, slot) {
            broker.leader_quota.record(broker, slot.bytes() - counted);
        }
    }
}

fn has_quota(broker: &Broker, fetcher: Fetcher, slot: &Slot) -> bool {
    let (Fetcher::Replica { node, .. }, Some(replica)) = (fetcher, &slot.replica) else { return false };
    broker.leader_quota.applies(broker, replica.partition, node)
}

fn is_throttled(broker: &Broker, fetcher: Fetcher, slot: &Slot) -> bool {
    let (Fetcher::Replica { node, .. }, Some(replica)) = (fetcher, &slot.replica) else { return false };
    let is_exceeded = slot.wanted.is_throttled
        || (has_quota(broker, fetcher, slot) && broker.leader_quota.is_exceeded(broker));
    is_exceeded && !replica.waits_for(node)
}
