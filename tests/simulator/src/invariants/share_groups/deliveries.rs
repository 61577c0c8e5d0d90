//! Invariants 62 and 63: the deliveries and acknowledgements of one share-partition, since its last reset.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{ids::LeaderEpoch, runtime::Moment};
use uuid::Uuid;

use crate::{
    Violation,
    client::share::{AcknowledgeType, Acknowledgements, Delivery, Exchange, RecordId},
    invariants::ensure,
    share_groups::{DELIVERY_LIMIT, LOCK_DURATION},
};

#[derive(Default)]
pub(super) struct Deliveries {
    pub(super) records: BTreeMap<RecordId, Record>,
    /// An upper bound of the offset at which a group with `latest` has started.
    pub(super) latest: Option<i64>,
    pub(super) reset: Option<i64>,
    /// The times at which members have given up on a response.
    lost_fetches: Vec<Moment>,
}

pub(super) struct Record {
    /// The request of its first delivery.
    pub(super) first: Moment,
    /// The highest delivery count, and the time of its request.
    count: (i16, Moment),
    /// The delivery in the highest leader epoch.
    newest: Exchange,
    /// The deliveries and renewals of sessions that have not acknowledged the record since.
    locks: Vec<Exchange>,
    /// The numbers of ACCEPTs and REJECTs that may have taken effect.
    pub(super) accepts: u32,
    rejects: u32,
    /// The confirmed ACCEPT or REJECT with the lowest leader epoch.
    pub(super) confirmed: Option<Exchange>,
    /// A leader after an unclean election has lacked the record.
    pub(super) is_lost: bool,
}

impl Deliveries {
    pub(super) fn deliver(
        &mut self,
        name: &str,
        (exchange, ended_sessions): (Exchange, &BTreeSet<Uuid>),
        Delivery { record: id, count }: Delivery,
    ) -> Result<(), Violation> {
        ensure!(64, (1..=DELIVERY_LIMIT).contains(&count), "{name}: {id:?} has the delivery count {count}");
        let record = self.records.entry(id).or_insert_with(|| Record::new(exchange));
        record
            .locks
            .retain(|lock| !ended_sessions.contains(&lock.session) && is_live(lock, exchange.received));
        // A response may be so late that its lock has expired before the other one began.
        let other = record
            .locks
            .iter()
            .find(|lock| lock.served.is_same_epoch(&exchange.served) && is_live(&exchange, lock.received));
        ensure!(62, other.is_none(), "{name}: {id:?} is acquired by {exchange:?}, and locked by {other:?}");
        record.locks.push(exchange);
        record.count = record.count.max((count, exchange.sent));
        if exchange.served.first_epoch >= record.newest.served.first_epoch {
            record.newest = exchange;
        }
        record.check_finality(name, id)
    }

    pub(super) fn lose_fetch(&mut self, now: Moment) {
        self.lost_fetches.push(now);
    }

    pub(super) fn acknowledge(&mut self, session: Uuid, acknowledgements: &Acknowledgements) {
        for (id, kind) in acknowledgements.iter().filter(|(_, kind)| *kind != AcknowledgeType::Renew) {
            let Some(record) = self.records.get_mut(id) else { continue };
            record.locks.retain(|lock| lock.session != session);
            record.accepts += u32::from(*kind == AcknowledgeType::Accept);
            record.rejects += u32::from(*kind == AcknowledgeType::Reject);
        }
    }

    pub(super) fn refuse(&mut self, acknowledgements: &Acknowledgements) {
        for (id, kind) in acknowledgements {
            let Some(record) = self.records.get_mut(id) else { continue };
            record.accepts = record.accepts.saturating_sub(u32::from(*kind == AcknowledgeType::Accept));
            record.rejects = record.rejects.saturating_sub(u32::from(*kind == AcknowledgeType::Reject));
        }
    }

    pub(super) fn confirm(
        &mut self,
        name: &str,
        exchange: Exchange,
        acknowledgements: &Acknowledgements,
    ) -> Result<(), Violation> {
        // A leader ignores the offsets that retention has deleted, and its successor may still have them.
        let log_start = exchange.served.progress.map_or(i64::MAX, |progress| progress.log_start.0);
        for (id, kind) in acknowledgements.iter().filter(|((offset, _), _)| *offset >= log_start) {
            let Some(record) = self.records.get_mut(id) else { continue };
            match kind {
                AcknowledgeType::Renew => record.locks.push(exchange),
                AcknowledgeType::Accept | AcknowledgeType::Reject => {
                    let earlier =
                        record.confirmed.filter(|one| one.served.last_epoch <= exchange.served.last_epoch);
                    record.confirmed = earlier.or(Some(exchange));
                    record.check_finality(name, *id)?;
                }
                AcknowledgeType::Gap | AcknowledgeType::Release => {}
            }
        }
        Ok(())
    }

    /// Marks the records that a leader lacks. `epoch_at` returns the leader epoch of an offset in its log.
    pub(super) fn mark_lost(&mut self, leader: LeaderEpoch, epoch_at: impl Fn(i64) -> Option<LeaderEpoch>) {
        for ((offset, epoch), record) in &mut self.records {
            record.is_lost |= *epoch < leader && epoch_at(*offset) != Some(*epoch);
        }
    }

    /// Returns whether the group has read a later leader's log that lacked the record. An unclean election may bring it back, but
    /// the new leader cannot know where an epoch began that its own log lacks.
    pub(super) fn was_replaced(&self, (offset, epoch): RecordId) -> bool {
        self.records.range(..(offset + 1, LeaderEpoch::NONE)).any(|((_, other), _)| *other > epoch)
    }

    /// Returns whether a member may have ended a record, or its deliveries may have reached the limit.
    pub(super) fn may_be_finished(&self, record: &Record) -> bool {
        let (count, since) = record.count;
        let unseen = self.lost_fetches.iter().filter(|lost| **lost >= since).count();
        record.accepts + record.rejects > 0 || unseen >= usize::from((DELIVERY_LIMIT - count).unsigned_abs())
    }
}

impl Record {
    fn new(first: Exchange) -> Self {
        let (count, locks) = ((0, first.sent), Vec::new());
        Self {
            first: first.sent,
            count,
            newest: first,
            locks,
            accepts: 0,
            rejects: 0,
            confirmed: None,
            is_lost: false,
        }
    }

    /// A deposed leader may deliver the record again. A later leader has read the state after the write that the confirmation
    /// has waited for, even if the member gets that confirmation after the delivery.
    fn check_finality(&self, name: &str, id: RecordId) -> Result<(), Violation> {
        let Some(confirmed) = self.confirmed.filter(|_| !self.is_lost) else { return Ok(()) };
        let delivery = self.newest;
        ensure!(
            63,
            (delivery.served.first_epoch, delivery.sent) < (confirmed.served.last_epoch, confirmed.received),
            "{name}: {id:?} is delivered by {delivery:?}, and its end is confirmed by {confirmed:?}"
        );
        Ok(())
    }
}

/// A lock begins after the request is sent.
fn is_live(lock: &Exchange, now: Moment) -> bool {
    now < lock.sent.plus(LOCK_DURATION)
}
