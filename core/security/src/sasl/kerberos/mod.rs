//! The mechanism GSSAPI: its configs, the names of its users, and the interface to the process's Kerberos library.

mod account;
mod listener;
mod rules;
#[cfg(test)]
mod tests;

pub use account::Account;
pub use listener::{Acceptor, Listener, Negotiation, Outcome, Refusal};
pub use rules::Rules;

pub use super::mechanism::GSSAPI;
