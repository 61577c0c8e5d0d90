//! Share groups (KIP-932): the coordinator assigns partitions as in a consumer group, but several members may have the same one,
//! and none is revoked. Only partitions whose state a share coordinator has initialized are assigned.

mod assignor;
#[cfg(test)]
mod assignor_test;
mod config;
mod group;
mod heartbeat;
mod sessions;
mod states;
mod target;
mod waiting;

pub(super) use config::ShareConfig;
pub(super) use group::ShareGroup;
pub(super) use sessions::ShareSessions;

use super::{
    record::{ShareGroupMetadata, ShareRecord},
    request::GroupId,
    scope::GroupScope,
};

/// A decision about a share group, with the group as the records of the decision leave it.
pub(super) struct ShareUpdate<'a, 's> {
    pub(super) id: &'a GroupId,
    pub(super) group: ShareGroup,
    pub(super) sessions: &'a mut ShareSessions,
    pub(super) config: &'a ShareConfig,
    pub(super) scope: &'a mut GroupScope<'s>,
}

impl ShareUpdate<'_, '_> {
    /// Adds a record and applies it.
    fn write(&mut self, record: ShareRecord) {
        self.scope.output.records.push(record.encode(self.id));
        self.group.apply(record);
    }

    /// Begins a new group epoch, for which a target assignment is computed.
    fn begin_epoch(&mut self) {
        self.raise_epoch(self.group.epoch().saturating_add(1));
    }

    fn raise_epoch(&mut self, epoch: i32) {
        let metadata_hash = self.group.hash_of_topics(self.scope.context.image);
        self.write(ShareRecord::Metadata(Some(ShareGroupMetadata { epoch, metadata_hash })));
    }
}
