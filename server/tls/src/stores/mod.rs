//! Key stores and trust stores. The content of a store decides its format, not `ssl.keystore.type`.

mod jks;
mod key_store;
mod pkcs12;
mod source;
mod trust_store;

pub(crate) use key_store::KeyStore;
pub(crate) use source::{Sources, non_empty};
pub(crate) use trust_store::TrustStore;

type Chain = Vec<rustls::pki_types::CertificateDer<'static>>;
