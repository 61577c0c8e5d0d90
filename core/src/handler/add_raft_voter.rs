//! AddRaftVoter (KIP-853), forwarded to the active controller.

use super::{forwarding::Forwarded, request::Request};
use crate::{
    broker::ForwardError,
    protocol::{
        bodies::{AddRaftVoterRequest, AddRaftVoterResponse, WithNulls as _, text},
        newer_bodies,
        primitives::Malformed,
    },
};

impl Forwarded for AddRaftVoterRequest {
    fn read(request: &Request) -> Result<Self, Malformed> {
        match request.version {
            0 => request.decode(),
            _ => newer_bodies::decode_add_raft_voter_v1(&request.body),
        }
    }

    fn error_response(&self, error: &ForwardError) -> AddRaftVoterResponse {
        AddRaftVoterResponse::with_nulls()
            .with_error_code(error.code().0)
            .with_error_message(Some(text(error.to_string())))
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }
}
