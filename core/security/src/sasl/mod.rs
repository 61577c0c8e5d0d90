//! SASL mechanisms: their settings, their messages, and the sessions that they begin.

pub mod scram;
mod token_key;

pub use token_key::TokenKey;
