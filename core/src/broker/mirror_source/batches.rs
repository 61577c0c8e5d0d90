//! Reads single batches of a source.

use bytes::Bytes;
use quorate_protocol::{
    bodies::topic_name,
    client::Client,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    topics::TopicRef,
};

use super::{
    client::{REQUEST_TIMEOUT, SourceClient},
    error::SourceError,
};
use crate::ids::Offset;

impl SourceClient {
    /// Returns the batch at `offset` from the leader `client`; no bytes at the high watermark.
    pub(crate) async fn batch(
        &self,
        client: &Client,
        (topic, index): &(String, i32),
        offset: Offset,
    ) -> Result<Bytes, SourceError> {
        let partitions = vec![FetchPartition::new(TopicRef::Name(topic_name(topic).0), *index, offset, 1)];
        let request = FetchRequest { max_bytes: 1, partitions, ..FetchRequest::default() };
        let mut response = self.check(client, client.fetch(&request, REQUEST_TIMEOUT).await)?;
        match response.partitions.pop() {
            Some(fetched) if fetched.error.is_none() => Ok(fetched.records.to_bytes().unwrap_or_default()),
            Some(fetched) => Err(SourceError::Code(fetched.error)),
            // The response to a client above its quota has no partitions.
            None if response.error.is_none() => Err(SourceError::Code(ErrorCode::THROTTLING_QUOTA_EXCEEDED)),
            None => Err(SourceError::Code(response.error)),
        }
    }
}
