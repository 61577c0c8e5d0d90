//! PKCS12 stores (RFC 7292), and keys that are encrypted like their entries.

use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag, error::Error};
use pkcs8::{
    ObjectIdentifier,
    der::{self, AnyRef, Decode as _, Encode as _, Tag, TagNumber},
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::Chain;

const VERSION: u8 = 3;
const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const SHROUDED_KEY_BAG: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");

/// Returns each key with its chain.
pub(super) fn keys(
    store: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, Error> {
    let password = password.unwrap_or_default();
    let archive = match (Pkcs12Archive::from_pkcs12(store, password), key_password) {
        (Err(error), Some(key_password)) if !matches!(error, Error::MacError(_)) => {
            with_two_passwords(store, password, key_password).or(Err(error))?
        }
        (result, _) => result?,
    };
    Ok(archive.keys.iter().map(|bag| (private_key(&bag.key), chain_of(bag, &archive.certs))).collect())
}

/// Opens each part of a store with the password that fits. Keys and certificates are in different parts.
fn with_two_passwords(store: &[u8], password: &str, key_password: &str) -> Result<Pkcs12Archive, Error> {
    // The second field of a store is a `ContentInfo`, and the second field of that has the parts.
    let second = |sequence| Vec::<AnyRef<'_>>::from_der(sequence).ok()?.get(1).copied();
    let content = second(store).ok_or(Error::UnsupportedContentType)?.to_der()?;
    let parts = AnyRef::from_der(second(&content).ok_or(Error::UnsupportedContentType)?.value())?;
    let mut archive = Pkcs12Archive::default();
    for part in Vec::<AnyRef<'_>>::from_der(parts.value())? {
        let store = store_of(part.to_der()?)?;
        let open = |password| Pkcs12Archive::from_pkcs12(&store, password);
        let opened = open(password).or_else(|_| open(key_password))?;
        archive.keys.extend(opened.keys);
        archive.certs.extend(opened.certs);
    }
    Ok(archive)
}

/// A store links a key only to its own certificate. The others follow by their names.
fn chain_of(key: &PrivateKeyBag, bags: &[CertificateBag]) -> Chain {
    let id: Option<&[u8]> = key.local_key_id.as_ref().map(AsRef::as_ref);
    let mut next = bags.iter().find(|bag| bag.local_key_id.as_deref() == id);
    let mut chain = Chain::new();
    while let Some(CertificateBag { cert, .. }) = next {
        chain.push(certificate(cert));
        let is_issuer = |bag: &&CertificateBag| {
            bag.cert.subject() == cert.issuer() && !chain.contains(&certificate(&bag.cert))
        };
        next = bags.iter().find(is_issuer).filter(|_| cert.subject() != cert.issuer());
    }
    chain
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
    let store = store_of(data(typed(SHROUDED_KEY_BAG, encrypted)?)?)?;
    let archive = Pkcs12Archive::from_pkcs12(&store, password)?;
    archive.keys.first().map(|bag| private_key(&bag.key)).ok_or(Error::InvalidPrivateKey)
}

/// Returns fault and remedy for a store that cannot be opened.
pub(super) fn explain(error: &Error, password_key: &str) -> String {
    match error {
        Error::MacError(_) => format!("{password_key} is missing or wrong"),
        _ => format!(
            "cannot be read as PKCS12 ({error}); if the key has its own password, set ssl.key.password, or else export \
             the store again: keytool -importkeystore -srckeystore OLD -destkeystore NEW -deststoretype PKCS12"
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

/// A store with one part and no MAC.
fn store_of(part: Vec<u8>) -> der::Result<Vec<u8>> {
    wrap(Tag::Sequence, &[VERSION.to_der()?, data(part)?].concat())
}

/// An unencrypted `ContentInfo` with a list of one element.
fn data(element: Vec<u8>) -> der::Result<Vec<u8>> {
    typed(DATA, &wrap(Tag::OctetString, &wrap(Tag::Sequence, &element)?)?)
}

/// A `ContentInfo` or a `SafeBag`.
fn typed(content_type: ObjectIdentifier, value: &[u8]) -> der::Result<Vec<u8>> {
    let value = wrap(Tag::ContextSpecific { constructed: true, number: TagNumber(0) }, value)?;
    wrap(Tag::Sequence, &[content_type.to_der()?, value].concat())
}

fn wrap(tag: Tag, value: &[u8]) -> der::Result<Vec<u8>> {
    AnyRef::new(tag, value)?.to_der()
}
