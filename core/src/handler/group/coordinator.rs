//! Sends requests to the coordinator of a group. Handlers reach a group only through this module, and so only through a check
//! of their caller.

use std::sync::Arc;

use quorate_protocol::errors::ErrorCode;

use crate::{
    broker::{ReservedCall, TransactionalOffsets},
    coordinator::{Call, group::GroupShard},
    handler::handlers::Handlers,
    security::authorizer::{Allowed, Resource, ResourceType},
};

/// A group id that does not hold the frame of its request.
pub(super) struct Group(Arc<str>);

impl Group {
    pub(super) fn new(id: &str) -> Self {
        Self(id.into())
    }

    pub(super) fn id(&self) -> Arc<str> {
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
    pub(super) async fn call_group<C: Call<GroupShard>>(
        &self,
        group: &Allowed<Group>,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        self.broker.call_group(group.name(), request).await
    }

    /// Calls the coordinator of a group whose id must not be empty.
    pub(super) async fn call_named_group<C: Call<GroupShard>>(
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

    pub(super) fn reserve_group_call(&self, group: &Allowed<Group>) -> Option<ReservedCall<GroupShard>> {
        self.broker.reserve_group_call(group.name())
    }
}
