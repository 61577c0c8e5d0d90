//! The Unix socket on which the node of a container reports its state to `quorate health`.
//!
//! `/readyz` cannot serve the image's health check: its listener may be off, have any port, or require a certificate.

use std::{fs, io, time::Duration};

use quorate_consensus::runtime::{Clock, TaskScope};
use rustix::process::geteuid;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
};

use super::readiness::{Readiness, State};

/// An `accept` that fails for lack of descriptors fails again at once.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// A reason may name any number of peers.
const REASON_CHARS_MAX: usize = 4096;
/// Holds the longest reason with JSON's escapes.
const RESPONSE_BYTES_MAX: u64 = 32 << 10;

/// The `state`, `reason` and `catching_up` of [`Readiness`].
pub(crate) type Response = (State, Option<String>, Option<String>);

/// Sends the [`Response`] to each connection until `scope` stops.
pub(crate) fn serve(readiness: impl Fn() -> Readiness + Send + 'static, scope: &TaskScope) -> io::Result<()> {
    let (listener, tasks) = (UnixListener::bind(address()?)?, scope.clone());
    scope.spawn(async move {
        loop {
            let accepted = tokio::select! { biased;
                () = tasks.stopping() => return,
                accepted = listener.accept() => accepted,
            };
            let Ok((mut stream, _)) = accepted else {
                Clock::system().sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let Readiness { state, reason, catching_up, .. } = readiness();
            // A reason may name topics, and every process in the network namespace can connect.
            let is_owner = stream.peer_cred().is_ok_and(|peer| [0, geteuid().as_raw()].contains(&peer.uid()));
            let reason: Option<String> =
                reason.filter(|_| is_owner).map(|text| text.chars().take(REASON_CHARS_MAX).collect());
            let response = serde_json::json!((state, reason, catching_up)).to_string();
            // It fits into the buffer of the socket. The command may have timed out.
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    Ok(())
}

/// Returns the state of the node in this container. The caller sets a timeout.
pub(crate) async fn query() -> io::Result<Response> {
    let mut response = Vec::new();
    UnixStream::connect(address()?).await?.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await?;
    Ok(serde_json::from_slice(&response)?)
}

/// An abstract address needs no writable directory. Containers that share a network differ in their mount namespace.
fn address() -> io::Result<String> {
    Ok(format!("\0quorate-health-{}", fs::read_link("/proc/self/ns/mnt")?.display()))
}
