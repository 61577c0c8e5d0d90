//! The leadership of a shard, and the parts of the node that its backup uses.

use std::{collections::BTreeMap, sync::Arc};

use quorate_protocol::errors::ErrorCode;
use tokio::sync::Semaphore;

use crate::{
    broker::{
        bucket::{Bucket, backups::BackupError},
        coordinator::groups::GroupShards,
        node::NodeContext,
        replication::Replication,
        share_state::ShareStateClient,
    },
    coordinator::{Call, group::GroupShard},
    ids::{LeaderEpoch, PartitionId},
    metadata::Image,
    tiered::backup::{BackedUpOffset, OffsetKey, OffsetsWriter},
};

pub(super) type Offsets = BTreeMap<OffsetKey, BackedUpOffset>;

pub(super) struct Backups {
    pub(super) node: Arc<NodeContext>,
    pub(super) replication: Arc<Replication>,
    pub(super) bucket: Arc<Bucket>,
    pub(super) groups: Arc<GroupShards>,
    pub(super) share_state: Arc<ShareStateClient>,
    pub(super) permits: Semaphore,
}

/// A partition of `__consumer_offsets` in one leader epoch.
#[derive(Clone, Copy)]
pub(super) struct Shard<'a> {
    pub(super) backups: &'a Backups,
    pub(super) id: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
}

impl Shard<'_> {
    pub(super) fn is_led(&self, image: &Image) -> bool {
        image.partition(self.id).is_some_and(|partition| partition.leader_epoch == self.leader_epoch)
    }

    /// Sends a request to the coordinator of this leader epoch, and to no other.
    pub(super) async fn call<R: Call<GroupShard>>(&self, request: R) -> Result<R::Response, ErrorCode> {
        self.check_epoch()?;
        let response = self.backups.groups.call_partition(&self.backups.node, self.id.index, request).await?;
        self.check_epoch().map(|()| response)
    }

    /// Returns whether the log lacks all records from the leadership of `writer` and before.
    pub(super) fn has_lost_log_of(&self, writer: OffsetsWriter) -> Result<bool, ErrorCode> {
        let epochs = self
            .backups
            .replication
            .partitions
            .get(self.id)
            .map(|replica| replica.mirror().epochs())
            .unwrap_or_default();
        self.check_epoch()?;
        Ok(writer.topic != self.id.topic
            || epochs.first().is_none_or(|first| first.epoch > writer.leader_epoch))
    }

    fn check_epoch(&self) -> Result<(), ErrorCode> {
        let progress = self.backups.replication.partitions.get(self.id).map(|replica| replica.progress());
        let leads = progress.is_some_and(|now| now.leads && now.leader_epoch == self.leader_epoch);
        if leads { Ok(()) } else { Err(ErrorCode::NOT_COORDINATOR) }
    }
}

impl From<ErrorCode> for BackupError {
    fn from(error: ErrorCode) -> Self {
        Self::Unavailable(format!("a coordinator has responded with {error}"))
    }
}
