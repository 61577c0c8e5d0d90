//! ListPartitionReassignments (KIP-455), forwarded to the active controller.

use super::forwarding::Forwarded;
use crate::{
    broker::ForwardError,
    protocol::bodies::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, text},
};

impl Forwarded for ListPartitionReassignmentsRequest {
    fn error_response(&self, error: &ForwardError) -> ListPartitionReassignmentsResponse {
        ListPartitionReassignmentsResponse::default()
            .with_error_code(error.code().0)
            .with_error_message(Some(text(error.to_string())))
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }
}
