//! Requests of the APIs that have a codec of their own.

use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::{Client, ClientError, newest};
use crate::{
    apis::ApiKey,
    fetch::FetchRequest,
    fetch_response::FetchResponse,
    header::InternalFields,
    internal::{HelloRequest, HelloResponse},
    offset_commit::{OffsetCommitRequest, OffsetCommitResponse},
    offset_fetch::{self, OffsetFetchRequest, OffsetFetchResponse},
    produce::{ProduceRequest, ProduceResponse},
    schema::Schema,
    txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse},
    write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse},
};

impl Client {
    /// Sends a Fetch request.
    pub async fn fetch(
        &self,
        request: &FetchRequest,
        timeout: Duration,
    ) -> Result<FetchResponse, ClientError> {
        let (schema, version) = newest(ApiKey::FETCH)?;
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
        let (schema, version) = newest(ApiKey::PRODUCE)?;
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(ProduceResponse::decode(&body, version)?)
    }

    /// Sends an OffsetCommit request. Its topics need their ids.
    pub async fn commit_offsets(
        &self,
        request: &OffsetCommitRequest,
        timeout: Duration,
    ) -> Result<OffsetCommitResponse, ClientError> {
        let (schema, version) = newest(ApiKey::OFFSET_COMMIT)?;
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(OffsetCommitResponse::decode(&body, version)?)
    }

    /// Sends an OffsetFetch request in the newest version with topic names, which also exist for deleted topics.
    pub async fn fetch_offsets(
        &self,
        request: &OffsetFetchRequest,
        timeout: Duration,
    ) -> Result<OffsetFetchResponse, ClientError> {
        let (schema, newest) = newest(ApiKey::OFFSET_FETCH)?;
        let version = newest.min(offset_fetch::TOPIC_NAMES_MAX);
        let body =
            self.round_trip(schema, version, |buffer| request.encode(buffer, version), timeout).await?;
        Ok(OffsetFetchResponse::decode(&body, version)?)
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

    /// Sends a WriteTxnMarkers request.
    pub async fn write_txn_markers(
        &self,
        request: &WriteTxnMarkersRequest,
        version: i16,
        timeout: Duration,
    ) -> Result<WriteTxnMarkersResponse, ClientError> {
        let (schema, _) = newest(ApiKey::WRITE_TXN_MARKERS)?;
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
    async fn round_trip(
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
