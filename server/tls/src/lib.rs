//! TLS for nodes and clients, configured by Kafka's `ssl.*` keys.

mod authority;
mod certificate;
mod distinguished_name;
mod pem;

pub use authority::{Authority, IssueError, Issued};
pub use certificate::{Certificate, InvalidCertificate, Validity};
