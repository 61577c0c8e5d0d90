//! The messages of RFC 5802, section 7. A parser returns `None` for a malformed one.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD},
};

use crate::sasl::gs2;

pub const NONCE_BYTES: usize = 24;
/// The extension with which the user name is the id of a delegation token.
pub(super) const TOKEN_EXTENSION: &str = "tokenauth=true";
/// Limits the state of a connection before its login, which has several copies of the first message.
const CLIENT_FIRST_BYTES_MAX: usize = 4096;

#[must_use]
pub fn encode_nonce(random: [u8; NONCE_BYTES]) -> String {
    STANDARD_NO_PAD.encode(random)
}

#[derive(Debug)]
pub(super) struct ClientFirst {
    pub(super) header: String,
    /// The message after the header, as received: the proof covers extensions too.
    pub(super) bare: String,
    pub(super) authorization_id: String,
    pub(super) user: String,
    pub(super) nonce: String,
    pub(super) is_token: bool,
}

impl ClientFirst {
    pub(super) fn parse(message: &str) -> Option<Self> {
        if message.len() > CLIENT_FIRST_BYTES_MAX {
            return None;
        }
        let (authorization_id, bare) = gs2::split_header(message)?;
        let mut attributes = bare.split(',');
        Some(Self {
            header: message.strip_suffix(bare)?.to_owned(),
            bare: bare.to_owned(),
            authorization_id,
            user: gs2::unescape(attributes.next()?.strip_prefix("n=")?)?,
            nonce: nonce(attributes.next()?)?.to_owned(),
            is_token: attributes.any(|extension| extension.eq_ignore_ascii_case(TOKEN_EXTENSION)),
        })
    }
}

pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(message: &'a str) -> Option<Self> {
        let mut attributes = message.split(',');
        Some(Self {
            nonce: nonce(attributes.next()?)?,
            salt: binary(attributes.next()?, "s=")?,
            iterations: attributes.next()?.strip_prefix("i=")?.parse().ok()?,
        })
    }
}

pub(super) struct ClientFinal<'a> {
    pub(super) without_proof: &'a str,
    /// Repeats the header of the first message.
    pub(super) channel_binding: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a str) -> Option<Self> {
        let (without_proof, proof) = message.rsplit_once(',')?;
        let mut attributes = without_proof.split(',');
        Some(Self {
            without_proof,
            channel_binding: binary(attributes.next()?, "c=")?,
            nonce: nonce(attributes.next()?)?,
            proof: binary(proof, "p=")?,
        })
    }
}

/// Returns the server's signature.
pub(super) fn parse_server_final(message: &str) -> Option<Vec<u8>> {
    binary(message.split(',').next()?, "v=")
}

fn nonce(attribute: &str) -> Option<&str> {
    attribute
        .strip_prefix("r=")
        .filter(|nonce| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic()))
}

fn binary(attribute: &str, name: &str) -> Option<Vec<u8>> {
    STANDARD.decode(attribute.strip_prefix(name)?).ok()
}
