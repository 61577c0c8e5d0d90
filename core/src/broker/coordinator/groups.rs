//! The group coordinators of a node.

use quorate_protocol::errors::ErrorCode;

use super::{
    metrics::GroupCounters,
    shards::{ReservedCall, Shards},
};
use crate::{
    coordinator::{Call, group::GroupShard},
    metadata::internal_topics::CONSUMER_OFFSETS,
};

/// The coordinators of consumer groups on this node.
pub(crate) type GroupShards = Shards<GroupShard, GroupCounters>;

impl GroupShards {
    pub(crate) fn groups() -> Self {
        Self::new(CONSUMER_OFFSETS)
    }
}

impl ReservedCall<GroupShard> {
    /// Queues the request, and returns a future of its response.
    pub(crate) fn begin<C: Call<GroupShard>>(
        self,
        request: C,
    ) -> impl Future<Output = Result<C::Response, ErrorCode>> + Send + 'static {
        let response = self.send(request.into_request());
        // The types of requests and responses correspond.
        async move { C::response(response.await?).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR) }
    }
}
