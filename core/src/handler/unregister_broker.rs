//! UnregisterBroker (KIP-631), forwarded to the active controller.

use super::forwarding::Forwarded;
use crate::{
    broker::ForwardError,
    protocol::bodies::{UnregisterBrokerRequest, UnregisterBrokerResponse, text},
};

impl Forwarded for UnregisterBrokerRequest {
    fn error_response(&self, error: &ForwardError) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse::default()
            .with_error_code(error.code().0)
            .with_error_message(Some(text(error.to_string())))
    }
}
