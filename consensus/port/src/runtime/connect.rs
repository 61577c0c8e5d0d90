//! Opens TCP connections to hosts with one or more addresses.

use std::{future::Future, io, net::SocketAddr, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::net::TcpStream;

use super::{Clock, resolver::Resolved};

/// The time after which the next address of a host is tried as well (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to the first address that accepts. The error is that of the last attempt. Callers take a refusal for the end of the
/// host's service, so that of an address which may be outdated is not reported as one.
pub(super) async fn connect(resolved: Resolved) -> io::Result<TcpStream> {
    let Resolved { addresses, lookup_error, may_be_outdated } = resolved;
    first_success(addresses, TcpStream::connect).await.map_err(|error| {
        if !may_be_outdated && lookup_error.is_none() {
            return error;
        }
        let kind = match error.kind() {
            io::ErrorKind::ConnectionRefused if may_be_outdated => io::ErrorKind::HostUnreachable,
            kind => kind,
        };
        let lookup = lookup_error.as_deref().unwrap_or("its lookup is in progress");
        io::Error::new(kind, format!("{error}, at the host's last address ({lookup})"))
    })
}

async fn first_success<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let (clock, mut addresses) = (Clock::system(), addresses.into_iter());
    let (mut attempts, mut last_error) = (FuturesUnordered::new(), io::ErrorKind::AddrNotAvailable.into());
    loop {
        attempts.extend(addresses.next().map(&attempt));
        let ended = match addresses.len() {
            0 => Ok(attempts.next().await),
            _ => clock.timeout(ATTEMPT_DELAY, attempts.next()).await,
        };
        match ended {
            Ok(Some(Ok(connected))) => return Ok(connected),
            Ok(Some(Err(error))) => last_error = error,
            Ok(None) => return Err(last_error),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT: u16 = 1;
    const REFUSES: u16 = 2;
    const ACCEPTS: u16 = 3;

    /// The result and the duration of connecting to a host whose addresses have these behaviours.
    async fn outcome(ports: &[u16]) -> (Result<(), io::ErrorKind>, Duration) {
        let (clock, _) = Clock::simulated(0);
        let begun = clock.now();
        let addresses = ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect();
        let attempt = async |address: SocketAddr| match address.port() {
            SILENT => std::future::pending().await,
            REFUSES => Err(io::ErrorKind::ConnectionRefused.into()),
            _ => Ok(()),
        };
        let result = clock.timeout(ATTEMPT_DELAY * 9, first_success(addresses, attempt)).await;
        (
            result.map_or(Err(io::ErrorKind::TimedOut), |result| result.map_err(|error| error.kind())),
            clock.now().since(begun),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_does_not_hide_the_others() {
        assert_eq!(outcome(&[SILENT, REFUSES, ACCEPTS]).await, (Ok(()), ATTEMPT_DELAY));
        assert_eq!(outcome(&[REFUSES, ACCEPTS]).await, (Ok(()), Duration::ZERO));
        assert_eq!(
            outcome(&[REFUSES, REFUSES]).await,
            (Err(io::ErrorKind::ConnectionRefused), Duration::ZERO)
        );
        assert_eq!(outcome(&[SILENT, REFUSES]).await.0, Err(io::ErrorKind::TimedOut));
    }
}
