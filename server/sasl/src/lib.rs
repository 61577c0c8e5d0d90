//! The parts of SASL that use the network: the login of a node or a client, and requests to an OAuth identity provider.
//! `quorate-security` has the mechanisms.
#![forbid(unsafe_code)]

mod endpoint;
mod error;
mod key_fetcher;
mod login;
#[cfg(test)]
mod provider_test;
mod requests;
mod token_source;
mod url;

pub use error::LoginError;
pub use key_fetcher::KeyFetcher;
pub use login::Login;
