//! Serves the requests that this broker would otherwise send to its own coordinators over a connection.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_protocol::{
    errors::ErrorCode,
    share::SharePartitionId,
    transaction::{Marker, TransactionVersion},
};

use super::{groups::GroupShards, shares::ShareShards, transactions::TransactionShards};
use crate::{
    broker::{
        node::NodeContext,
        share_state::{LocalShareCoordinators, Outcome},
        transactions::{AddPartitions, LocalCoordinators},
    },
    coordinator::{
        share::request::{Operation, Request},
        transaction::request::{self, Producer, VerifyPartitions},
    },
    partition::transactions::IdleSince,
};

pub(super) struct LocalShards {
    pub(super) node: Arc<NodeContext>,
    pub(super) groups: Arc<GroupShards>,
    pub(super) transactions: Arc<TransactionShards>,
    pub(super) shares: Arc<ShareShards>,
}

impl LocalCoordinators for LocalShards {
    fn write_group_markers(
        &self,
        index: i32,
        markers: Vec<Marker>,
        idle: Option<IdleSince>,
    ) -> BoxFuture<'_, Vec<ErrorCode>> {
        Box::pin(self.groups.write_markers(&self.node, index, markers, idle))
    }

    fn add_partitions(&self, request: AddPartitions) -> BoxFuture<'_, Vec<ErrorCode>> {
        let count = request.partitions.len();
        Box::pin(async move { self.add(request).await.unwrap_or_else(|error| vec![error; count]) })
    }
}

impl LocalShareCoordinators for LocalShards {
    fn call(&self, index: i32, id: SharePartitionId, operation: Operation) -> BoxFuture<'_, Outcome> {
        Box::pin(self.shares.call(&self.node, index, Request::Partition(id, operation), None))
    }
}

impl LocalShards {
    /// The partitions exist, because this broker leads them.
    async fn add(&self, request: AddPartitions) -> Result<Vec<ErrorCode>, ErrorCode> {
        let AddPartitions { transactional_id, partitions, .. } = request;
        let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let (id, count) = (transactional_id.clone(), partitions.len());
        if request.verify_only {
            let verify = VerifyPartitions { transactional_id, producer, partitions };
            let included = self.transactions.call_id(&self.node, &id, verify).await?;
            let code =
                |is_included| if is_included { ErrorCode::NONE } else { ErrorCode::TRANSACTION_ABORTABLE };
            return Ok(included.into_iter().map(code).collect());
        }
        let version = TransactionVersion::V2;
        let add =
            request::AddPartitions { transactional_id, producer, partitions, version, connection: None };
        self.transactions.call_id(&self.node, &id, add).await?;
        Ok(vec![ErrorCode::NONE; count])
    }
}
