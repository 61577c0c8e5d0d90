//! The APIs of streams groups (KIP-1071).

pub(super) mod describe;
pub(super) mod heartbeat;
pub(super) mod topology_description_update;

use quorate_protocol::errors::ErrorCode;

use super::handlers::Handlers;
use crate::metadata::version;

/// Fails during an upgrade from a release without streams groups. A node without metadata cannot tell, and its clients retry.
fn check_enabled(handlers: &Handlers) -> Result<(), ErrorCode> {
    if version::has_streams_groups(&handlers.broker.image()) {
        Ok(())
    } else if handlers.broker.was_unfenced() {
        Err(ErrorCode::UNSUPPORTED_VERSION)
    } else {
        Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    }
}
