//! The interfaces to clock, randomness, tasks, disk and network. All other code uses them instead of the operating
//! system, so that the simulator can run the real code in one thread and replay it from a seed.
//!
//! From tokio, code outside of this module uses only `tokio::sync` (with [`watch`] instead of tokio's), the traits of
//! `tokio::io`, and biased `tokio::select!`. It does not iterate over a `HashMap`, whose order is random.

mod backoff;
mod clock;
mod connect;
mod connection;
mod descriptors;
mod disk;
mod error_class;
mod network;
mod rate_limiter;
mod resolver;
mod rng;
mod send_buffer;
pub mod simulated;
mod tasks;
pub mod watch;

pub use backoff::Backoff;
pub use clock::{Clock, Elapsed, Moment};
pub use connection::{Connection, ReadHalf, TlsRead, TlsWrite, USER_TIMEOUT, WriteHalf};
pub use descriptors::{Descriptors, is_out_of_descriptors};
pub use disk::{
    Disk, DiskFile, Open, RealDisk, create_dir_durably, is_out_of_space, is_path_error, read_file,
    replace_file,
};
pub use error_class::ErrorClass;
pub use network::{Listener, Network, NodeListener, RealNetwork};
pub use rate_limiter::RateLimiter;
pub use rng::Rng;
pub use tasks::TaskScope;

use std::{io, sync::Arc, time::Duration};

/// The interfaces that one node uses.
#[derive(Clone)]
pub struct Runtime {
    /// The clocks.
    pub clock: Clock,
    /// The source of random numbers.
    pub rng: Rng,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The network.
    pub network: Arc<dyn Network>,
    /// The node's tasks.
    pub tasks: TaskScope,
}

impl Runtime {
    /// The runtime of the operating system. Must be called on a tokio runtime, on which `tasks` spawns.
    #[must_use]
    pub fn real() -> Self {
        Self {
            clock: Clock::system(),
            rng: Rng::system(),
            disk: Arc::new(RealDisk),
            network: Arc::new(RealNetwork),
            tasks: TaskScope::threaded(),
        }
    }

    /// Connects to `host:port`. `timeout` begins when the host has an address, which may take 30 s the first time.
    ///
    /// # Errors
    /// [`Elapsed`] after the timeout. The inner error is that of [`Network::connect`].
    pub async fn connect(
        &self,
        endpoint: &str,
        timeout: Duration,
    ) -> Result<io::Result<Connection>, Elapsed> {
        self.network.connect_within(endpoint, &self.clock, timeout).await
    }

    /// As [`Runtime::connect`], followed by [`Network::authenticate`], which has its own timeout.
    ///
    /// # Errors
    /// Those of both steps.
    pub async fn connect_node(
        &self,
        listener: NodeListener,
        endpoint: &str,
        timeout: Duration,
    ) -> Result<io::Result<Connection>, Elapsed> {
        Ok(match self.connect(endpoint, timeout).await? {
            Ok(connection) => self.network.authenticate(connection, listener, endpoint).await,
            Err(error) => Err(error),
        })
    }
}
