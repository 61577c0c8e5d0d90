//! `quorate health`: the health check of the container image, which has no shell.

use std::{io, time::Duration};

use quorate_client::terminal::Printer;
use quorate_consensus::runtime::Clock;
use serde_json::json;

use crate::{
    health::{readiness::State, socket},
    process::exit::Failure,
};

/// Shorter than the timeout of the image's health check, so that the engine records the reason.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// # Errors
/// Unless the node in this container is ready, and with `caught_up` has caught up since its start.
pub(crate) fn run(caught_up: bool, out: &mut Printer) -> Result<(), Failure> {
    let runtime = super::executor()?;
    let response =
        runtime.block_on(async { Clock::system().timeout(RESPONSE_TIMEOUT, socket::query()).await });
    let response = response.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    out.set(json!({ "ready": false, "state": null, "reason": null, "catching_up": null }));
    if let Ok((state, reason, catching_up)) = &response {
        out.set(json!({ "state": state, "reason": reason, "catching_up": catching_up }));
    }
    match response {
        Ok((State::Ready, _, Some(awaited))) if caught_up => {
            Err(Failure::Failed(format!("the node has not caught up since its start: {awaited}")))
        }
        Ok((State::Ready, ..)) => {
            out.set(json!({ "ready": true }));
            out.line("ready");
            Ok(())
        }
        Ok((state, reason, _)) => Err(Failure::Failed(format!(
            "the node is not ready: its state is {}: {}",
            json!(state),
            reason.as_deref().unwrap_or("its log has the reason")
        ))),
        Err(error) => Err(Failure::Failed(format!(
            "no node responds in this container: {error}; outside of the image, use /readyz or 'quorate doctor'"
        ))),
    }
}
