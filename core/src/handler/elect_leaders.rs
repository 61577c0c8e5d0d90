//! ElectLeaders (KIP-460), forwarded to the active controller.

use super::forwarding::Forwarded;
use crate::{
    broker::ForwardError,
    protocol::bodies::{ElectLeadersRequest, ElectLeadersResponse},
};

impl Forwarded for ElectLeadersRequest {
    fn error_response(&self, error: &ForwardError) -> ElectLeadersResponse {
        ElectLeadersResponse::default().with_error_code(error.code().0)
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    fn downgrade(&self, response: ElectLeadersResponse, version: i16) -> ElectLeadersResponse {
        // Version 0 has no error for the whole request.
        if version >= 1 { response } else { response.with_error_code(0) }
    }
}
