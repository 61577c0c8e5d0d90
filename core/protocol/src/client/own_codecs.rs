//! Requests of the APIs that have a codec of their own.

use std::{ops::RangeInclusive, time::Duration};

use bytes::{Bytes, BytesMut};
use quorate_consensus::ids::TopicId;

use super::{Client, ClientError, newest};
use crate::{
    apis::ApiKey,
    bodies,
    fetch::{self, FetchRequest},
    fetch_response::FetchResponse,
    header::InternalFields,
    internal::{HelloRequest, HelloResponse},
    offset_commit::{self, OffsetCommitRequest, OffsetCommitResponse},
    produce::{self, ProduceRequest, ProduceResponse},
    schema::Schema,
    topics::TopicRef,
    txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse},
    write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse},
};

impl Client {
    /// Refers to a topic in Fetch, Produce or OffsetCommit: by its id if it has one and the negotiated version has ids.
    #[must_use]
    pub fn topic_ref(&self, key: ApiKey, name: &str, id: TopicId) -> TopicRef {
        if !id.0.is_nil() && self.version(key).is_some_and(|version| version >= first_with_ids(key)) {
            TopicRef::Id(id)
        } else {
            TopicRef::Name(bodies::text(name))
        }
    }

    /// Sends a Fetch request. Its topics are either all names or all ids.
    pub async fn fetch(
        &self,
        request: &FetchRequest,
        timeout: Duration,
    ) -> Result<FetchResponse, ClientError> {
        let forgotten = || request.forgotten.first().map(|(topic, _)| topic);
        let topic = request.partitions.first().map(|partition| &partition.topic).or_else(forgotten);
        self.fetch_in(versions_with(ApiKey::FETCH, topic), request, timeout).await
    }

    /// Like [`Client::fetch`], in a version with names even if the request has no topic, as a session with names requires.
    pub async fn fetch_by_name(
        &self,
        request: &FetchRequest,
        timeout: Duration,
    ) -> Result<FetchResponse, ClientError> {
        self.fetch_in(0..=fetch::TOPIC_IDS - 1, request, timeout).await
    }

    async fn fetch_in(
        &self,
        suitable: RangeInclusive<i16>,
        request: &FetchRequest,
        timeout: Duration,
    ) -> Result<FetchResponse, ClientError> {
        let (schema, version) = self.select_version(ApiKey::FETCH, suitable, timeout).await?;
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(FetchResponse::decode(&body, version)?)
    }

    /// Sends a Produce request. `acks` must not be 0, which has no response.
    pub async fn produce(
        &self,
        request: &ProduceRequest,
        timeout: Duration,
    ) -> Result<ProduceResponse, ClientError> {
        let suitable = versions_with(ApiKey::PRODUCE, request.partitions.first().map(|first| &first.topic));
        let (schema, version) = self.select_version(ApiKey::PRODUCE, suitable, timeout).await?;
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(ProduceResponse::decode(&body, version)?)
    }

    /// Sends an OffsetCommit request. Its topics are either all names or all ids.
    pub async fn commit_offsets(
        &self,
        request: &OffsetCommitRequest,
        timeout: Duration,
    ) -> Result<OffsetCommitResponse, ClientError> {
        let suitable = versions_with(ApiKey::OFFSET_COMMIT, request.topics.first().map(|(topic, _)| topic));
        let (schema, version) = self.select_version(ApiKey::OFFSET_COMMIT, suitable, timeout).await?;
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(OffsetCommitResponse::decode(&body, version)?)
    }

    /// Sends a TxnOffsetCommit request. Its version selects the transaction protocol.
    pub async fn commit_txn_offsets(
        &self,
        request: &TxnOffsetCommitRequest,
        version: i16,
        timeout: Duration,
    ) -> Result<TxnOffsetCommitResponse, ClientError> {
        let (schema, _) = newest(ApiKey::TXN_OFFSET_COMMIT)?;
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(TxnOffsetCommitResponse::decode(&body, version)?)
    }

    /// Sends a WriteTxnMarkers request in `version`, or in a lower negotiated one.
    pub async fn write_txn_markers(
        &self,
        request: &WriteTxnMarkersRequest,
        version: i16,
        timeout: Duration,
    ) -> Result<WriteTxnMarkersResponse, ClientError> {
        let (schema, version) = self.select_version(ApiKey::WRITE_TXN_MARKERS, 0..=version, timeout).await?;
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(WriteTxnMarkersResponse::decode(&body, version)?)
    }

    /// Sends the first request of a connection between brokers.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the receiver rejects it.
    pub async fn hello(&self, hello: &HelloRequest, timeout: Duration) -> Result<HelloResponse, ClientError> {
        let (schema, version) = newest(ApiKey::HELLO)?;
        let body = self.round_trip(schema, version, |buffer| hello.encode(buffer), timeout).await?;
        let response = HelloResponse::decode(&body)?;
        if response.error.is_none() {
            return Ok(response);
        }
        let (endpoint, error, message) = (self.0.endpoint.clone(), response.error, response.message);
        Err(ClientError::Refused { endpoint, error, message })
    }

    /// Returns the body of the response to a request with a codec of its own.
    pub(super) async fn round_trip(
        &self,
        schema: &Schema,
        version: i16,
        encode: impl FnOnce(&mut BytesMut),
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let write = |buffer: &mut BytesMut| {
            encode(buffer);
            Ok(())
        };
        Ok(self.send(schema, version, InternalFields::default(), write, timeout).await?.1)
    }
}

fn first_with_ids(key: ApiKey) -> i16 {
    match key {
        ApiKey::FETCH => fetch::TOPIC_IDS,
        ApiKey::PRODUCE => produce::TOPIC_IDS,
        ApiKey::OFFSET_COMMIT => offset_commit::TOPIC_IDS,
        _ => i16::MAX,
    }
}

/// Returns the versions of an API that refer to topics as `topic` does.
fn versions_with(key: ApiKey, topic: Option<&TopicRef>) -> RangeInclusive<i16> {
    match topic {
        Some(TopicRef::Name(_)) => 0..=first_with_ids(key) - 1,
        Some(TopicRef::Id(_)) => first_with_ids(key)..=i16::MAX,
        None => 0..=i16::MAX,
    }
}
