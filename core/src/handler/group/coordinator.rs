//! Sends requests to the coordinator of a group. Handlers reach a group only through this module, and so only through a check
//! of their caller.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::join_all;
use quorate_protocol::{
    errors::ErrorCode,
    share::{SharePartitionId, StateSummary},
};

use crate::{
    broker::{ReservedCall, TransactionalOffsets},
    coordinator::{Call, group::GroupShard},
    handler::handlers::Handlers,
    ids::PartitionId,
    security::authorizer::{Allowed, Resource, ResourceType},
};

/// The share-partitions of a request whose states are read together.
const CONCURRENT_SUMMARIES_MAX: usize = 1000;

/// A group id that does not hold the frame of its request.
pub(in crate::handler) struct Group(Arc<str>);

impl Group {
    pub(in crate::handler) fn new(id: &str) -> Self {
        Self(id.into())
    }

    pub(in crate::handler) fn id(&self) -> Arc<str> {
        self.0.clone()
    }
}

impl Resource for Group {
    fn resource_type(&self) -> ResourceType {
        ResourceType::Group
    }

    fn name(&self) -> &str {
        &self.0
    }
}

impl Handlers {
    pub(in crate::handler) async fn call_group<C: Call<GroupShard>>(
        &self,
        group: &Allowed<Group>,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        self.broker.call_group(group.name(), request).await
    }

    /// Calls the coordinator of a group whose id must not be empty.
    pub(in crate::handler) async fn call_named_group<C: Call<GroupShard>>(
        &self,
        group: &Allowed<Group>,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        if group.name().is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        self.call_group(group, request).await
    }

    pub(super) async fn commit_transactional_offsets(
        &self,
        group: &Allowed<Group>,
        offsets: TransactionalOffsets,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        if group.name().is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        self.broker.commit_transactional_offsets(offsets).await
    }

    /// Reads the states of a share group from the share coordinators. Those without a response are missing.
    pub(super) async fn summarize_share_partitions(
        &self,
        group: &Allowed<Group>,
        partitions: Vec<PartitionId>,
    ) -> BTreeMap<PartitionId, StateSummary> {
        let mut summaries = BTreeMap::new();
        let Some(client) = self.broker.share_state() else { return summaries };
        let summarize = |partition: PartitionId| async move {
            Some((partition, client.summarize(&SharePartitionId::new(group.id(), partition)).await.ok()?))
        };
        for chunk in partitions.chunks(CONCURRENT_SUMMARIES_MAX) {
            let reads: Vec<_> = chunk.iter().copied().map(summarize).collect();
            summaries.extend(join_all(reads).await.into_iter().flatten());
        }
        summaries
    }

    pub(super) fn reserve_group_call(&self, group: &Allowed<Group>) -> Option<ReservedCall<GroupShard>> {
        self.broker.reserve_group_call(group.name())
    }
}
