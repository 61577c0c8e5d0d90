//! A request for the unfinished transactions of producers, in a tagged field of DescribeTransactions.
//!
//! ListTransactions cannot prove that there is none: it omits the ids that ACLs hide, and a coordinator that moves between two
//! brokers' responses.

use std::collections::BTreeSet;

use bytes::{Buf as _, Bytes};
use quorate_consensus::ids::ProducerId;

use super::{
    bodies::{
        DescribeTransactionsRequest, DescribeTransactionsResponse,
        describe_transactions_response::TransactionState,
    },
    errors::ErrorCode,
};

/// In the request, the partition as `i32` and each producer as `i64`. In the response, the error code.
const TAG_UNFINISHED: i32 = 10_000;

#[derive(Debug, PartialEq, Eq)]
pub struct UnfinishedQuery {
    /// The partition of `__transaction_state`.
    pub index: i32,
    pub producers: BTreeSet<ProducerId>,
}

impl UnfinishedQuery {
    #[must_use]
    pub fn request(&self) -> DescribeTransactionsRequest {
        let producers = self.producers.iter().flat_map(|producer| producer.0.to_be_bytes());
        let field = self.index.to_be_bytes().into_iter().chain(producers).collect();
        DescribeTransactionsRequest::default().with_unknown_tagged_field(TAG_UNFINISHED, field)
    }

    /// Returns `None` for a request without a valid query.
    #[must_use]
    pub fn of(request: &DescribeTransactionsRequest) -> Option<Self> {
        let (index, producers) = request.unknown_tagged_fields.get(&TAG_UNFINISHED)?.split_first_chunk()?;
        let (producers @ [_, ..], []) = producers.as_chunks() else { return None };
        let producers = producers.iter().map(|id| ProducerId(i64::from_be_bytes(*id))).collect();
        Some(Self { index: i32::from_be_bytes(*index), producers })
    }

    #[must_use]
    pub fn response(states: Result<Vec<TransactionState>, ErrorCode>) -> DescribeTransactionsResponse {
        let error = states.as_ref().err().unwrap_or(&ErrorCode::NONE).0.to_be_bytes();
        DescribeTransactionsResponse::default()
            .with_transaction_states(states.unwrap_or_default())
            .with_unknown_tagged_field(TAG_UNFINISHED, Bytes::copy_from_slice(&error))
    }

    /// Returns producer, topic and index of each partition in a response.
    ///
    /// # Errors
    /// That of the coordinator, or UNSUPPORTED_VERSION if the broker has ignored the query.
    pub fn partitions(
        response: &DescribeTransactionsResponse,
    ) -> Result<BTreeSet<(ProducerId, &str, i32)>, ErrorCode> {
        let error = response
            .unknown_tagged_fields
            .get(&TAG_UNFINISHED)
            .and_then(|field| field.clone().try_get_i16().ok());
        let error = error.map_or(ErrorCode::UNSUPPORTED_VERSION, ErrorCode);
        let mut partitions = BTreeSet::new();
        for state in &response.transaction_states {
            for topic in &state.topics {
                let (producer, name) = (ProducerId(state.producer_id.0), topic.topic.as_str());
                partitions.extend(topic.partitions.iter().map(|index| (producer, name, *index)));
            }
        }
        if error.is_none() { Ok(partitions) } else { Err(error) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_field_with_whole_producer_ids_is_a_query(field in prop::collection::vec(any::<u8>(), 0..40)) {
            let is_valid = field.len() > 4 && field.len() % 8 == 4;
            let request = DescribeTransactionsRequest::default().with_unknown_tagged_field(TAG_UNFINISHED, field.into());
            let query = UnfinishedQuery::of(&request);
            prop_assert_eq!(query.is_some(), is_valid);
            prop_assert_eq!(query.as_ref().and_then(|query| UnfinishedQuery::of(&query.request())), query);
        }
    }

    #[test]
    fn an_error_or_an_ignored_query_is_no_empty_result() {
        let failed = UnfinishedQuery::response(Err(ErrorCode::NOT_COORDINATOR));
        assert_eq!(UnfinishedQuery::partitions(&failed), Err(ErrorCode::NOT_COORDINATOR));
        assert!(UnfinishedQuery::partitions(&DescribeTransactionsResponse::default()).is_err());
    }
}
