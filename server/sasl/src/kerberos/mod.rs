//! The SASL mechanism GSSAPI (RFC 4752), on the system's Kerberos library.
//!
//! ```text
//!  client                           server
//!  ticket and authenticator  ──►
//!                            ◄──    proof of the service's key  ┐ if the client requests
//!  empty message             ──►                                ┘ mutual authentication
//!                            ◄──    signed: the offered security layers
//!  signed: the selected one  ──►
//! ```

mod acceptor;
mod detached;
mod error;
mod initiator;
mod keytab;
mod layer;
mod tickets;

pub use acceptor::load_acceptor;
pub use error::KerberosError;
pub(crate) use initiator::Initiator;
pub use quorate_gssapi::{configure, exit_if_loaded};
