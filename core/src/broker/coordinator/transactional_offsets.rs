//! Commits offsets in a transaction, once its coordinator has confirmed that a marker will follow them (KIP-890).

use std::sync::Arc;

use quorate_protocol::{apis::ApiKey, errors::ErrorCode, transaction::TransactionVersion};

use super::{
    Coordinators,
    writes::{VerifiedTransaction, error_code},
};
use crate::{
    broker::transactions::{AddPartitions, errors::for_offset_commit},
    coordinator::{
        Call as _,
        group::{partition_of_group, request::CommitOffsets},
        transaction::request::Producer,
    },
};

/// A TxnOffsetCommit request with the offsets that its sender may commit.
pub(crate) struct TransactionalOffsets {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) producer: Producer,
    pub(crate) request_version: i16,
    pub(crate) commit: CommitOffsets,
}

impl Coordinators {
    /// Returns a code for each offset. The member is checked last, because it may lose its partitions during the verification.
    pub(crate) async fn commit_transactional_offsets(
        &self,
        request: TransactionalOffsets,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let TransactionalOffsets { transactional_id, producer, request_version, commit } = request;
        let partition =
            partition_of_group(&self.node.image(), &commit.group).ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.groups.leader(&self.node, partition.index).await?;
        let replica = self.partitions.get(partition).ok_or(ErrorCode::NOT_COORDINATOR)?;
        let version = TransactionVersion::of_request(ApiKey::TXN_OFFSET_COMMIT, request_version);
        let guard = replica
            .verification_guard(producer.id, producer.epoch, version)
            .map_err(|error| error_code(&error))?;
        // An open transaction is verified too: only its coordinator can match the producer id with the authorized id.
        let add = AddPartitions {
            transactional_id,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            verify_only: version < TransactionVersion::V2 || guard.is_none(),
            partitions: vec![(replica.topic.clone(), partition.index)],
        };
        let error = self
            .transaction_client
            .add_partitions(add)
            .await
            .pop()
            .unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
        if !error.is_none() {
            return Err(for_offset_commit(error, request_version));
        }
        let transaction =
            VerifiedTransaction { producer: producer.id, producer_epoch: producer.epoch, guard };
        let response =
            self.groups.call(&self.node, partition.index, commit.into_request(), Some(transaction)).await?;
        CommitOffsets::response(response).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }
}
