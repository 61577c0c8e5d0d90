//! The group coordinators of a node.

use super::{
    metrics::GroupCounters,
    shards::{ReservedCall, Shards},
};
use crate::{
    broker::node::NodeContext,
    coordinator::group::{GroupShard, request::Call},
    metadata::internal_topics::CONSUMER_OFFSETS,
    protocol::errors::ErrorCode,
};

/// The coordinators of consumer groups on this node.
pub(crate) type GroupShards = Shards<GroupShard, GroupCounters>;

impl GroupShards {
    pub(crate) fn groups() -> Self {
        Self::new(CONSUMER_OFFSETS)
    }

    /// As [`Shards::call`], with the type of the response that belongs to the request.
    pub(crate) async fn call_partition<C: Call>(
        &self,
        node: &NodeContext,
        index: i32,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        let response = self.call(node, index, request.into_request(), None).await?;
        C::response(response).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }
}

impl ReservedCall<GroupShard> {
    /// Queues the request, and returns a future of its response.
    pub(crate) fn begin<C: Call>(
        self,
        request: C,
    ) -> impl Future<Output = Result<C::Response, ErrorCode>> + Send + 'static {
        let response = self.send(request.into_request());
        // The types of requests and responses correspond.
        async move { C::response(response.await?).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR) }
    }
}
