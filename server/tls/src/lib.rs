//! TLS for nodes and clients, configured by Kafka's `ssl.*` keys.
//!
//! An [`Acceptor`] or a [`Connector`] turns a TCP connection into an encrypted one. Reading and reloading them blocks
//! for files. Handshakes have no timeout of their own.
//!
//! Sessions are not resumed: connections to brokers are long-lived, and a resumed one would skip the trust store and
//! the expiry of the peer's certificate.

mod acceptor;
mod authority;
mod certificate;
mod connector;
mod context;
mod distinguished_name;
mod error;
mod handshake;
mod pem;
mod principal_mapping;
mod signatures;
mod stores;
mod stream;
mod verification;

pub use acceptor::{Accepted, Acceptor};
pub use authority::{Authority, IssueError, Issued};
pub use certificate::{Certificate, InvalidCertificate, Validity};
pub use connector::Connector;
pub use context::{Authentication, Expiry};
pub use error::HandshakeError;
pub use handshake::is_client_hello;

/// The configuration of property tests.
#[cfg(test)]
fn seeded() -> proptest::test_runner::Config {
    let rng_seed = proptest::test_runner::RngSeed::Fixed(1);
    proptest::test_runner::Config { rng_seed, failure_persistence: None, ..Default::default() }
}
