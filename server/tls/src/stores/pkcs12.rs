//! PKCS12 stores (RFC 7292), and keys that are encrypted like their entries.

use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy, error::Error};
use pkcs8::{
    ObjectIdentifier,
    der::{self, AnyRef, Decode as _, Encode as _, Tag, TagNumber},
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const VERSION: u8 = 3;
const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const SHROUDED_KEY_BAG: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");

pub(super) type Chain = Vec<CertificateDer<'static>>;

/// Returns each key with its chain.
pub(super) fn keys(
    store: &[u8],
    password: Option<&str>,
) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, Error> {
    let store = KeyStore::from_pkcs12(store, password.unwrap_or_default(), Pkcs12ImportPolicy::Strict)?;
    let entries = store.entries().filter_map(|(_, entry)| {
        let p12_keystore::KeyStoreEntry::PrivateKeyChain(entry) = entry else { return None };
        Some((private_key(entry.key()), entry.certs().iter().map(certificate).collect()))
    });
    Ok(entries.collect())
}

/// Returns the certificates that Java trusts: marked ones and those of keys, but not the rest of a key's chain. OpenSSL
/// marks none, so in a store without keys all count.
pub(super) fn trusted(store: &[u8], password: Option<&str>) -> Result<Chain, Error> {
    let archive = match Pkcs12Archive::from_pkcs12(store, password.unwrap_or_default()) {
        // Without a password, Java reads unencrypted certificates and skips the integrity check.
        Err(error) if password.is_none() => {
            Pkcs12Archive::from_pkcs12(&without_mac(store)?, "").or(Err(error))?
        }
        result => result?,
    };
    let bags = archive
        .certs
        .iter()
        .filter(|bag| bag.trusted || bag.local_key_id.is_some() || archive.keys.is_empty());
    Ok(bags.map(|bag| certificate(&bag.cert)).collect())
}

/// Decrypts a PKCS#8 key as the only entry of a store. Keys for Kafka often have `PBE-SHA1-3DES`, a scheme of PKCS12
/// that the crate `pkcs8` lacks.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, Error> {
    let data = |element: Vec<u8>| typed(DATA, &wrap(Tag::OctetString, &wrap(Tag::Sequence, &element)?)?);
    let content = data(data(typed(SHROUDED_KEY_BAG, encrypted)?)?)?;
    let store = wrap(Tag::Sequence, &[VERSION.to_der()?, content].concat())?;
    let archive = Pkcs12Archive::from_pkcs12(&store, password)?;
    archive.keys.first().map(|bag| private_key(&bag.key)).ok_or(Error::InvalidPrivateKey)
}

/// Returns fault and remedy for a store that cannot be opened.
pub(super) fn explain(error: &Error, password_key: &str) -> String {
    match error {
        Error::MacError(_) => format!("{password_key} is missing or wrong"),
        _ => format!(
            "cannot be read as PKCS12 ({error}); export it again with one password for store and key: \
             keytool -importkeystore -srckeystore OLD -destkeystore NEW -deststoretype PKCS12"
        ),
    }
}

fn private_key(key: &p12_keystore::PrivateKey) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(key.as_der().to_vec().into())
}

fn certificate(certificate: &p12_keystore::Certificate) -> CertificateDer<'static> {
    certificate.as_der().to_vec().into()
}

/// A store is a sequence of version, content and an optional MAC.
fn without_mac(store: &[u8]) -> der::Result<Vec<u8>> {
    let mut fields = Vec::<AnyRef<'_>>::from_der(store)?;
    fields.truncate(2);
    fields.to_der()
}

/// A `ContentInfo` or a `SafeBag`.
fn typed(content_type: ObjectIdentifier, value: &[u8]) -> der::Result<Vec<u8>> {
    let value = wrap(Tag::ContextSpecific { constructed: true, number: TagNumber(0) }, value)?;
    wrap(Tag::Sequence, &[content_type.to_der()?, value].concat())
}

fn wrap(tag: Tag, value: &[u8]) -> der::Result<Vec<u8>> {
    AnyRef::new(tag, value)?.to_der()
}
