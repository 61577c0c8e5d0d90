//! Key stores and trust stores. The content of a store decides its format, not `ssl.keystore.type`.

mod jks;
mod key_store;
mod pkcs12;
mod source;
mod trust_store;

pub(crate) use key_store::KeyStore;
pub(crate) use source::{KEY_STORE_LOCATION, Sources, TRUST_STORE_LOCATION, non_empty};
pub(crate) use trust_store::{TRUST_STORE_PASSWORD, TrustStore};

type Chain = Vec<rustls::pki_types::CertificateDer<'static>>;
