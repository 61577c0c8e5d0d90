//! PLAIN (RFC 4616), with the users of a JAAS login module.

use std::{collections::BTreeMap, fmt};

use parking_lot::RwLock;
use ring::digest::{SHA256, digest};
use subtle::ConstantTimeEq as _;

use super::identity::{Failure, Identity, check_authorization_id};
use crate::{Secret, jaas::Module};

/// The only message of a client.
#[must_use]
pub fn client_message(user: &str, password: &Secret) -> Secret {
    Secret::new(format!("\0{user}\0{}", password.expose()))
}

/// Holds the hashes of passwords, so that the time of a comparison does not depend on their lengths.
pub(super) struct Users(RwLock<BTreeMap<String, Hash>>);

type Hash = Vec<u8>;

impl Users {
    pub(super) fn of(module: &Module) -> Self {
        let users = module.options_after("user_").map(|(user, password)| (user.to_owned(), hash(password)));
        Self(RwLock::new(users.collect()))
    }

    /// Returns true if a name or a password has changed.
    pub(super) fn replace(&self, next: Self) -> bool {
        let mut users = self.0.write();
        std::mem::replace(&mut *users, next.0.into_inner()) != *users
    }

    pub(super) fn verify(&self, message: &str) -> Result<Identity, Failure> {
        let parts: Vec<&str> = message.splitn(4, '\0').collect();
        let [authorization_id, user, password] = *parts.as_slice() else {
            return Err(Failure::new("malformed PLAIN message"));
        };
        if user.is_empty() || password.is_empty() {
            return Err(Failure::of_user(user, "the user name or the password is empty"));
        }
        check_authorization_id(authorization_id, user)?;
        let given = hash(password);
        match self.0.read().get(user).map(|stored| stored.ct_eq(&given).into()) {
            Some(true) => Ok(Identity::user(user)),
            Some(false) => Err(Failure::of_user(user, "wrong password")),
            None => Err(Failure::of_user(
                user,
                "unknown user: PLAIN has only the users of the JAAS configuration",
            )),
        }
    }
}

impl fmt::Debug for Users {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.0.read().keys()).finish()
    }
}

fn hash(password: &str) -> Hash {
    digest(&SHA256, password.as_bytes()).as_ref().to_vec()
}
