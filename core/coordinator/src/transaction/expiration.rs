//! Removes the transactional ids that were idle for `transactional.id.expiration.ms`.

use quorate_consensus::runtime::Moment;
use quorate_metadata::settings::is_cleanup_paused;

use super::{
    config::TransactionConfig, metadata::TransactionalId, record, request::Response, table::TransactionTable,
};
use crate::{Context, Output};

/// The number of ids that are checked before requests get a turn.
const STEP_IDS_MAX: usize = 1000;

/// A periodic scan of all ids, in steps.
#[derive(Debug)]
pub(super) struct Expiration {
    pub(super) deadline: Moment,
    /// The last id of the previous step, during a scan.
    position: Option<TransactionalId>,
}

impl Expiration {
    pub(super) fn new(config: &TransactionConfig, now: Moment) -> Self {
        Self { deadline: now.plus(config.id_expiration_check_interval), position: None }
    }

    pub(super) fn step(
        &mut self,
        table: &TransactionTable,
        config: &TransactionConfig,
        context: &Context<'_>,
    ) -> Output<Response> {
        if is_cleanup_paused(context.image) {
            *self = Self::new(config, context.now);
            return Output::default();
        }
        let ids: Vec<_> = table.scan(self.position.as_deref()).take(STEP_IDS_MAX).collect();
        match ids.get(STEP_IDS_MAX - 1) {
            Some(&(last, _)) => self.position = Some(last.clone()),
            None => *self = Self::new(config, context.now),
        }
        let expired =
            ids.iter().filter(|(_, metadata)| metadata.is_expired(config.id_expiration, context.wall_ms));
        Output {
            records: expired.map(|(id, _)| record::encode(id, None)).collect(),
            may_split: true,
            ..Output::default()
        }
    }
}
