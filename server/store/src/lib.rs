//! The object stores of tiered storage: S3, and a directory. Each sends a request once, on threads of its own.
#![forbid(unsafe_code)]

mod config;
pub mod conformance;
mod directory;
mod s3;
mod threads;

use std::sync::Arc;

use quorate_tiered::store::ObjectStore;

pub use self::config::{InvalidConfig, StoreConfig, VARIABLE_PREFIX};
use self::{config::Place, directory::DirectoryStore, s3::S3Store};

/// Reads the files of credentials and certificates. It sends no request, so it succeeds while the store is down.
///
/// # Errors
/// The fault and its remedy, without a secret.
pub fn open(config: &StoreConfig) -> Result<Arc<dyn ObjectStore>, String> {
    Ok(match &config.0 {
        Place::Directory(root) => Arc::new(DirectoryStore::open(root).map_err(|error| error.to_string())?),
        Place::S3(config) => Arc::new(S3Store::open(config)?),
    })
}
