//! Safe wrappers of MIT Kerberos' GSS-API (RFC 2744). The library is loaded at its first use, so the build does not need it.
//!
//! Every function may block: on files, on the name service and, for an initiator, on the KDC.
#![expect(unsafe_code, reason = "the interface of a C library")]

mod config;
mod context;
mod credential;
mod error;
mod krb5;
mod library;
mod memory_file;
mod name;
mod process;

pub use config::{configure, read_file};
pub use context::Context;
pub use credential::Credential;
pub use error::{Error, ErrorKind};
pub use krb5::{default_keytab, default_realm, host_realm};
pub use name::{Name, host_name};
pub use process::exit_if_loaded;
