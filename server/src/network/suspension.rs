//! Suspends the listeners of clients and brokers while a disk hangs, so that they turn to other brokers at once.
//!
//! The network threads may be blocked by that disk. So such a listener accepts on a thread of its own, and that thread shuts
//! the sockets down. They stay closed even if the exit of the process has to wait for the disk.

use std::{
    io,
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use quorate_consensus::runtime::{Clock, Disk as _, RealDisk, TaskScope, watch};
use quorate_core::broker::Broker;
use tracing::warn;

use super::{
    connection_limits::ConnectionLimits,
    listener::{self, Bound, NetworkThreads, Serve},
};

const LOGGER: &str = "quorate::suspension";

/// The pause after another process has taken the port.
const BIND_RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// As [`listener::accept`], while no disk of `broker` hangs.
pub(crate) fn accept(
    bound: Bound,
    serve: Arc<dyn Serve>,
    threads: Arc<NetworkThreads>,
    limits: Arc<ConnectionLimits>,
    scope: &TaskScope,
    broker: &Broker,
) {
    let (name, tasks) = (bound.name.clone(), scope.clone());
    let accept = move |socket| {
        listener::accept_here(
            name.clone(),
            socket,
            serve.clone(),
            threads.clone(),
            limits.clone(),
            tasks.clone(),
        )
    };
    scope
        .spawn_thread("acceptor", accept_unless_hanging(bound, broker.hanging_disk(), scope.clone(), accept));
}

/// Runs `accept` whenever no disk hangs, until `tasks` stop.
async fn accept_unless_hanging<F: Future<Output = ()>>(
    bound: Bound,
    mut hanging_disk: watch::Receiver<Option<PathBuf>>,
    tasks: TaskScope,
    accept: impl Fn(TcpListener) -> F,
) {
    let Bound { name, address, backlog, mut socket, .. } = bound;
    loop {
        tokio::select! { biased;
            () = accept(socket) => return,
            _ = hanging_disk.wait_for(Option::is_some) => {}
        }
        if let Err(error) = shut_down_connections(address) {
            warn!(target: LOGGER, listener = name, %error, "the connections of a hanging disk cannot be closed");
        }
        socket = loop {
            tokio::select! { biased;
                () = tasks.stopping() => return,
                result = hanging_disk.wait_for(Option::is_none) => if result.is_err() { return },
            }
            match listener::listen_at(address, backlog) {
                Ok(socket) => break socket,
                Err(error) => {
                    warn!(target: LOGGER, listener = name, %error, "cannot bind {address} again; retrying")
                }
            }
            Clock::system().sleep(BIND_RETRY_BACKOFF).await;
        };
    }
}

/// Shuts down the sockets that were accepted at `address`. They are found among the descriptors of the process, because a second
/// descriptor for each would halve the limit of connections.
fn shut_down_connections(address: SocketAddr) -> io::Result<()> {
    let is_accepted = |local: SocketAddr| {
        local.port() == address.port() && (address.ip().is_unspecified() || local.ip() == address.ip())
    };
    for name in RealDisk.list("/dev/fd".as_ref())? {
        let socket = name.parse().ok().and_then(quorate_os::duplicate_socket).map(TcpStream::from);
        if let Some(socket) =
            socket.filter(|socket| socket.local_addr().is_ok_and(is_accepted) && socket.peer_addr().is_ok())
        {
            // After an error the peer has closed it already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
    Ok(())
}
