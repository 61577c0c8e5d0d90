//! Deadlines that can be replaced and removed. Almost every transaction ends long before its timeout, so timeouts that stay
//! until they pass, as those of groups do, would take memory for each transaction of the last minutes.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::runtime::Moment;

use super::metadata::TransactionalId;

/// At most one deadline for each transactional id.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    by_id: BTreeMap<TransactionalId, Moment>,
    by_time: BTreeSet<(Moment, TransactionalId)>,
}

impl Deadlines {
    pub(super) fn set(&mut self, id: &TransactionalId, deadline: Option<Moment>) {
        if let Some((id, before)) = self.by_id.remove_entry(id) {
            self.by_time.remove(&(before, id));
        }
        if let Some(deadline) = deadline {
            self.by_id.insert(id.clone(), deadline);
            self.by_time.insert((deadline, id.clone()));
        }
    }

    pub(super) fn first(&self) -> Option<&(Moment, TransactionalId)> {
        self.by_time.first()
    }
}
