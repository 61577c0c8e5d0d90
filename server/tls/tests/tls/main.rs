//! Connections on loopback, with stores from this crate, `openssl` and `keytool`.
#![cfg(test)]

mod fixture;
mod handshakes;
mod reload;
mod stores;
mod stream;
