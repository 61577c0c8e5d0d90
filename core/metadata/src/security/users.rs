//! The SCRAM credentials of users (RFC 5802, KIP-554).

use std::{fmt, ops::RangeInclusive, sync::Arc};

use imbl::OrdMap;
use prost::Message;
use thiserror::Error;

use super::{NAME_BYTES_MAX, kafka_enum::kafka_enum};

/// Clients send 16 to 64 bytes.
const SALT_BYTES_MAX: usize = 1024;

kafka_enum! {
    ScramMechanism { Sha256 = 1 as "SCRAM-SHA-256", Sha512 = 2 as "SCRAM-SHA-512" }
}

/// The hashes of a password. They permit a dictionary attack, so `Debug` hides them.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct ScramCredential {
    #[prost(bytes = "vec", tag = "1")]
    pub salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub server_key: Vec<u8>,
    #[prost(uint32, tag = "4")]
    pub iterations: u32,
}

/// Bytes that `Debug` hides.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct SecretBytes {
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum InvalidCredential {
    #[error("a user name must have 1 to {NAME_BYTES_MAX} bytes")]
    Name,
    #[error("the number of iterations must be {} to {}", ScramCredential::ITERATIONS.start(), ScramCredential::ITERATIONS.end())]
    Iterations,
    #[error("a salt must have 1 to {SALT_BYTES_MAX} bytes")]
    Salt,
}

/// Credentials by user name and mechanism.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Users(OrdMap<Arc<str>, Credentials>);

/// At least one credential, in order of the mechanisms.
type Credentials = Vec<(ScramMechanism, Arc<ScramCredential>)>;

impl ScramMechanism {
    /// Returns the bytes of a hash.
    #[must_use]
    pub const fn key_length(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }
}

impl ScramCredential {
    /// Kafka's range. Its start is the default.
    pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

    /// Checks that the credential can be stored for `user`.
    ///
    /// # Errors
    /// [`InvalidCredential`].
    pub fn validate(&self, user: &str) -> Result<(), InvalidCredential> {
        if !(1..=NAME_BYTES_MAX).contains(&user.len()) {
            Err(InvalidCredential::Name)
        } else if !Self::ITERATIONS.contains(&self.iterations) {
            Err(InvalidCredential::Iterations)
        } else if !(1..=SALT_BYTES_MAX).contains(&self.salt.len()) {
            Err(InvalidCredential::Salt)
        } else {
            Ok(())
        }
    }
}

impl SecretBytes {
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }

    #[must_use]
    pub fn expose(&self) -> &[u8] {
        &self.bytes
    }
}

impl Users {
    #[must_use]
    pub fn get(&self, name: &str, mechanism: ScramMechanism) -> Option<&Arc<ScramCredential>> {
        self.credentials(name).iter().find(|(found, _)| *found == mechanism).map(|(_, credential)| credential)
    }

    /// Returns the credentials of a user; none if the user does not exist.
    #[must_use]
    pub fn credentials(&self, name: &str) -> &[(ScramMechanism, Arc<ScramCredential>)] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns the names in order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.keys().map(Arc::as_ref)
    }

    /// Returns all credentials in order of their users.
    pub fn iter(&self) -> impl Iterator<Item = (&str, ScramMechanism, &Arc<ScramCredential>)> {
        self.0.iter().flat_map(|(name, credentials)| {
            credentials.iter().map(move |(mechanism, credential)| (&**name, *mechanism, credential))
        })
    }

    /// Replaces or deletes a credential. A user exists while it has one.
    pub fn set(&mut self, name: &str, mechanism: ScramMechanism, credential: Option<ScramCredential>) {
        let mut credentials = self.0.remove(name).unwrap_or_default();
        credentials.retain(|(other, _)| *other != mechanism);
        if let Some(credential) = credential {
            let at = credentials.partition_point(|(other, _)| *other < mechanism);
            credentials.insert(at, (mechanism, Arc::new(credential)));
        }
        if !credentials.is_empty() {
            self.0.insert(name.into(), credentials);
        }
    }

    /// Returns all users in order, without a borrow.
    pub(crate) fn to_iter(&self) -> impl Iterator<Item = (Arc<str>, Credentials)> + use<> {
        self.0.clone().into_iter()
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for SecretBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}
