//! A leader that finds damage while it is the last complete replica. Its followers may have the damaged batch and lack others,
//! so it serves them its intact batches before it withdraws. A follower that catches up joins the ISR, and takes over without a loss.

use std::time::Duration;

use super::{Role, State};
use crate::{
    log::{FetchDataInfo, ReadError, ReadRequest},
    runtime::Moment,
};

/// The leader withdraws this long after it has served the last batch. A follower may have to copy a segment first.
const WITHDRAWAL_DELAY: Duration = Duration::from_secs(10);

/// The delay of a damaged leader's withdrawal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WithdrawalDelay {
    end: Option<Moment>,
    is_running: bool,
    /// The leader was elected with its damaged log, and could not truncate it. Its next election repeats that.
    has_failed_truncation: bool,
}

impl WithdrawalDelay {
    pub(super) fn after_failed_truncation() -> Self {
        Self { has_failed_truncation: true, ..Self::default() }
    }

    pub(super) fn is_running(self) -> bool {
        self.is_running
    }
}

impl State {
    /// Returns whether the log is damaged, and followers may fetch its intact batches.
    pub(super) fn serves_intact_batches(&self) -> bool {
        self.log.extends_beyond_damage()
            && matches!(self.role, Role::Leader(_))
            && self.damage_recovery.membership.is_last_of_several()
    }

    /// Reads for a follower.
    pub(super) fn read_for_follower(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReadError> {
        if !self.serves_intact_batches() {
            return self.log.read(request);
        }
        let read = self.log.read_intact(request)?;
        if read.region.is_some() {
            self.damage_recovery.delay.end = None;
        }
        Ok(read)
    }

    pub(super) fn delay_withdrawal(&mut self, now: Moment) {
        let waits_for_space =
            self.damage_recovery.delay.has_failed_truncation && matches!(self.role, Role::Leader(_));
        let applies = waits_for_space || self.serves_intact_batches();
        let delay = &mut self.damage_recovery.delay;
        delay.end = applies.then(|| delay.end.unwrap_or(now.plus(WITHDRAWAL_DELAY)));
        delay.is_running = delay.end.is_some_and(|end| now < end);
    }
}
