//! The requests of a transactional producer, in the versions of both transaction protocols.

use quorate_consensus::ids::{PartitionId, ProducerId, TopicId};
use quorate_core::protocol::{
    apis::ApiKey,
    bodies::{
        self, AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
        RequestBody, StrBytes, add_partitions_to_txn_request::AddPartitionsToTxnTopic, text, topic_name,
    },
    client::Client,
    errors::ErrorCode,
    header::InternalFields,
    offset_commit::OffsetCommitRequest,
    produce::{ProducePartition, ProduceRequest, ProduceResponse},
    schemas,
    topics::TopicRef,
    transaction::{TransactionResult, TransactionVersion},
    txn_offset_commit::TxnOffsetCommitRequest,
};

use crate::{
    client::{Identity, REQUEST_TIMEOUT},
    topics::{OFFSETS, TRANSACTIONS, Topic},
};

/// Slow disks and failovers make some transactions exceed it.
const TRANSACTION_TIMEOUT_MS: i32 = 2000;

/// The identity of a producer before InitProducerId.
pub(super) const NO_IDENTITY: Identity = (ProducerId(-1), -1);

#[derive(Clone, Debug)]
pub(super) enum Request {
    InitProducerId,
    AddPartition(Topic, i32),
    AddOffsets(StrBytes),
    /// Two consecutive batches, in pipelined requests.
    Produce(Topic, PartitionId, [Vec<u8>; 2]),
    CommitOffsets(OffsetCommitRequest),
    End(TransactionResult),
}

impl Request {
    /// Returns the partition whose leader serves the request.
    pub(super) fn destination(&self) -> (Topic, i32) {
        match self {
            Self::Produce(topic, id, _) => (*topic, id.index),
            Self::CommitOffsets(_) => (OFFSETS, 0),
            _ => (TRANSACTIONS, 0),
        }
    }
}

/// The fields that all requests of a producer have.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) transactional_id: StrBytes,
    pub(super) identity: Identity,
    pub(super) version: TransactionVersion,
}

impl Session {
    pub(super) fn is_v2(&self) -> bool {
        self.version == TransactionVersion::V2
    }

    /// Only the requests of version 2 have topic ids.
    pub(super) fn topic_ref(&self, topic: &Topic, id: TopicId) -> TopicRef {
        if self.is_v2() { TopicRef::Id(id) } else { TopicRef::Name(text(topic.name)) }
    }

    /// Sends a request once. Returns the identity for the next one, or NETWORK_EXCEPTION without a response.
    pub(super) async fn send(&self, client: &Client, request: &Request) -> Result<Identity, ErrorCode> {
        let (code, identity) = self.exchange(client, request).await.ok_or(ErrorCode::NETWORK_EXCEPTION)?;
        if code == 0 { Ok(identity.unwrap_or(self.identity)) } else { Err(ErrorCode(code)) }
    }

    async fn exchange(&self, client: &Client, request: &Request) -> Option<(i16, Option<Identity>)> {
        let (transactional_id, (producer, producer_epoch)) = (self.transactional_id.clone(), self.identity);
        match request {
            Request::InitProducerId => {
                let request = InitProducerIdRequest::default()
                    .with_transactional_id(Some(transactional_id.into()))
                    .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS)
                    .with_producer_id(producer.0.into())
                    .with_producer_epoch(producer_epoch);
                let response = call(client, &request, if self.is_v2() { 5 } else { 4 }).await?;
                Some((
                    response.error_code,
                    Some((ProducerId(response.producer_id.0), response.producer_epoch)),
                ))
            }
            Request::AddPartition(topic, index) => {
                let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(topic.name));
                let request = AddPartitionsToTxnRequest::default()
                    .with_v3_and_below_transactional_id(transactional_id.into())
                    .with_v3_and_below_producer_id(producer.0.into())
                    .with_v3_and_below_producer_epoch(producer_epoch)
                    .with_v3_and_below_topics(vec![topic.with_partitions(vec![*index])]);
                let topics = call(client, &request, 3).await?.results_by_topic_v3_and_below;
                Some((topics.first()?.results_by_partition.first()?.partition_error_code, None))
            }
            Request::AddOffsets(group) => {
                let request = AddOffsetsToTxnRequest::default()
                    .with_transactional_id(transactional_id.into())
                    .with_producer_id(producer.0.into())
                    .with_producer_epoch(producer_epoch)
                    .with_group_id(group.clone().into());
                Some((call(client, &request, 3).await?.error_code, None))
            }
            Request::Produce(topic, id, [first, second]) => {
                let produce = |batch| self.produce(client, topic, *id, batch);
                let (first, second) = tokio::join!(biased; produce(first), produce(second));
                Some((if first?.is_none() { second?.0 } else { first?.0 }, None))
            }
            Request::CommitOffsets(commit) => {
                let commit = commit.clone();
                let request = TxnOffsetCommitRequest { transactional_id, producer, producer_epoch, commit };
                let version = if self.is_v2() { 6 } else { 3 };
                let response = client.commit_txn_offsets(&request, version, REQUEST_TIMEOUT).await.ok()?;
                let (_, error) = response.topics.first()?.1.first()?;
                Some((error.0, None))
            }
            Request::End(result) => {
                let request = EndTxnRequest::default()
                    .with_transactional_id(transactional_id.into())
                    .with_producer_id(producer.0.into())
                    .with_producer_epoch(producer_epoch)
                    .with_committed(result.is_commit());
                let response = call(client, &request, if self.is_v2() { 5 } else { 3 }).await?;
                let next = (ProducerId(response.producer_id.0), response.producer_epoch);
                Some((response.error_code, self.is_v2().then_some(next)))
            }
        }
    }

    async fn produce(
        &self,
        client: &Client,
        topic: &Topic,
        id: PartitionId,
        batch: &[u8],
    ) -> Option<ErrorCode> {
        let (topic, records) = (self.topic_ref(topic, id.topic), Some(batch.to_vec().into()));
        let request = ProduceRequest {
            transactional_id: Some(self.transactional_id.clone()),
            acks: -1,
            timeout_ms: 1000,
            partitions: [ProducePartition { topic, index: id.index, records }].into_iter().collect(),
        };
        let (schema, version) = (schemas::find(ApiKey::PRODUCE)?, if self.is_v2() { 13 } else { 10 });
        let write = |buffer: &mut _| {
            request.encode(buffer, version);
            Ok(())
        };
        let (_, body) =
            client.send(schema, version, InternalFields::default(), write, REQUEST_TIMEOUT).await.ok()?;
        Some(ProduceResponse::decode(&body, version).ok()?.partitions.first()?.error)
    }
}

async fn call<R: RequestBody>(client: &Client, request: &R, version: i16) -> Option<R::Response> {
    let schema = schemas::find(ApiKey(R::KEY))?;
    let write = |buffer: &mut _| bodies::encode(buffer, request, schema.key, version);
    let (_, body) =
        client.send(schema, version, InternalFields::default(), write, REQUEST_TIMEOUT).await.ok()?;
    bodies::decode_response::<R>(body, version).ok()
}
