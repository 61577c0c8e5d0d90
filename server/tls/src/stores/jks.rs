//! The stores JKS and JCEKS of Java: a list of entries, and a digest of it with the password.

use openssl::{
    hash::{Hasher, MessageDigest},
    memcmp,
    sha::Sha1,
    symm::{self, Cipher},
};
use pkcs8::{
    ObjectIdentifier,
    der::{AnyRef, Decode as _},
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use super::Chain;

const KEY_ENTRY: u32 = 1;
const TRUSTED_ENTRY: u32 = 2;
const SECRET_ENTRY: u32 = 3;
const SHA1_BYTES: usize = 20;
/// The digest of a store covers these words after the password.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

const JKS_PROTECTION: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");
const JCEKS_PROTECTION: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.19.1");
/// Java's limit.
const ITERATIONS_MAX: u32 = 5_000_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Error {
    Malformed,
    StorePassword,
    KeyPassword,
    SecretKey,
}

impl Error {
    /// Returns fault and remedy.
    pub(super) fn explain(&self, password_key: &str) -> String {
        match self {
            Self::Malformed => "the JKS store is truncated or damaged; copy it again".to_owned(),
            Self::StorePassword => format!("{password_key} is wrong, or the store is damaged"),
            Self::KeyPassword => {
                "the key has its own password, and ssl.key.password is missing or wrong".to_owned()
            }
            Self::SecretKey => "the store has a secret key, which TLS does not use; remove it".to_owned(),
        }
    }
}

struct Entry<'a> {
    /// `None` for a trusted certificate.
    encrypted_key: Option<&'a [u8]>,
    chain: Chain,
}

/// Returns each key with its chain.
pub(super) fn keys(
    store: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, Error> {
    let key_password = key_password.or(password).unwrap_or_default();
    let decrypted = |Entry { encrypted_key, chain }| {
        Some(decrypt_key(encrypted_key?, key_password).map(|key| (key, chain)))
    };
    entries(store, password)?.into_iter().filter_map(decrypted).collect()
}

/// Returns the certificates that Java trusts: the first one of each entry.
pub(super) fn trusted(store: &[u8], password: Option<&str>) -> Result<Chain, Error> {
    Ok(entries(store, password)?.into_iter().filter_map(|entry| entry.chain.into_iter().next()).collect())
}

/// Without a password, Java skips the integrity check.
fn entries<'a>(store: &'a [u8], password: Option<&str>) -> Result<Vec<Entry<'a>>, Error> {
    let mut reader = Reader(store);
    let (_magic, version, count) = (reader.number()?, reader.number()?, reader.number()?);
    let entries = (0..count).map(|_| reader.entry(version)).collect::<Result<_, _>>()?;
    let content = Reader(store).take(store.len() - reader.0.len())?;
    let digest = reader.take(SHA1_BYTES)?;
    match password {
        Some(password) if !memcmp::eq(&sha1(&[&utf16(password), DIGEST_SALT, content]), digest) => {
            Err(Error::StorePassword)
        }
        _ => Ok(entries),
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entry(&mut self, version: u32) -> Result<Entry<'a>, Error> {
        let (kind, _alias, _created) = (self.number()?, self.text()?, self.take(size_of::<i64>())?);
        let (encrypted_key, count) = match kind {
            KEY_ENTRY => (Some(self.bytes()?), self.number()?),
            TRUSTED_ENTRY => (None, 1),
            SECRET_ENTRY => return Err(Error::SecretKey),
            _ => return Err(Error::Malformed),
        };
        let chain = (0..count).map(|_| self.certificate(version)).collect::<Result<_, _>>()?;
        Ok(Entry { encrypted_key, chain })
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, Error> {
        // The name of the format, which is X.509.
        if version > 1 {
            self.text()?;
        }
        Ok(self.bytes()?.to_vec().into())
    }

    fn text(&mut self) -> Result<&'a [u8], Error> {
        let length = u16::from_be_bytes(self.array()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn number(&mut self) -> Result<u32, Error> {
        self.array().map(u32::from_be_bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.take(N)?.try_into().map_err(|_| Error::Malformed)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..length).ok_or(Error::Malformed)
    }
}

/// Decrypts an `EncryptedPrivateKeyInfo`.
fn decrypt_key(der: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, Error> {
    let [algorithm, encrypted] = pair(AnyRef::from_der(der).map_err(|_| Error::Malformed)?)?;
    let algorithm: Vec<AnyRef<'_>> = algorithm.decode_as().map_err(|_| Error::Malformed)?;
    let key = match (algorithm.first().and_then(|id| id.decode_as().ok()), algorithm.get(1)) {
        (Some(JKS_PROTECTION), _) => decrypt_jks(encrypted.value(), password)?,
        (Some(JCEKS_PROTECTION), Some(parameters)) => {
            decrypt_jceks(encrypted.value(), *parameters, password)?
        }
        _ => return Err(Error::Malformed),
    };
    Ok(PrivateKeyDer::Pkcs8(key.to_vec().into()))
}

fn pair(sequence: AnyRef<'_>) -> Result<[AnyRef<'_>; 2], Error> {
    let fields: Option<Vec<_>> = sequence.decode_as().ok();
    fields.and_then(|fields| fields.try_into().ok()).ok_or(Error::Malformed)
}

/// The key is between a salt and a checksum. Its key stream is a chain of digests.
fn decrypt_jks(protected: &[u8], password: &str) -> Result<Zeroizing<Vec<u8>>, Error> {
    let (salt, rest) = protected.split_first_chunk::<SHA1_BYTES>().ok_or(Error::Malformed)?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_BYTES>().ok_or(Error::Malformed)?;
    let password = utf16(password);
    let stream =
        std::iter::successors(Some(*salt), |block| Some(sha1(&[&password, block]))).skip(1).flatten();
    let key =
        Zeroizing::new(encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect::<Vec<_>>());
    memcmp::eq(&sha1(&[&password, &key]), checksum).then_some(key).ok_or(Error::KeyPassword)
}

/// Java's `PBEWithMD5AndTripleDES`: each half of the salt yields half of the key and the initialization vector.
fn decrypt_jceks(
    encrypted: &[u8],
    parameters: AnyRef<'_>,
    password: &str,
) -> Result<Zeroizing<Vec<u8>>, Error> {
    let [salt, iterations] = pair(parameters)?;
    let iterations = iterations.decode_as().ok().filter(|count| (1..=ITERATIONS_MAX).contains(count));
    let (Some(iterations), Ok(mut salt)) = (iterations, <[u8; 8]>::try_from(salt.value())) else {
        return Err(Error::Malformed);
    };
    if salt[..4] == salt[4..] {
        salt[..4].reverse();
    }
    let decrypt = || {
        let (mut derived, mut md5) = (Zeroizing::new(Vec::new()), Hasher::new(MessageDigest::md5())?);
        for half in salt.chunks(4) {
            let mut block = Zeroizing::new(half.to_vec());
            for _ in 0..iterations {
                block.extend_from_slice(password.as_bytes());
                md5.update(&block)?;
                block.clear();
                block.extend_from_slice(&md5.finish()?);
            }
            derived.extend_from_slice(&block);
        }
        let (key, vector) = derived.split_at(Cipher::des_ede3_cbc().key_len());
        symm::decrypt(Cipher::des_ede3_cbc(), key, Some(vector), encrypted).map(Zeroizing::new)
    };
    decrypt().ok().filter(|key| AnyRef::from_der(key).is_ok()).ok_or(Error::KeyPassword)
}

fn utf16(password: &str) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(password.encode_utf16().flat_map(u16::to_be_bytes).collect())
}

fn sha1(parts: &[&[u8]]) -> [u8; SHA1_BYTES] {
    let mut digest = Sha1::new();
    parts.iter().for_each(|part| digest.update(part));
    digest.finish()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::seeded())]

        #[test]
        fn a_store_is_read_whole_or_refused(certificate: Vec<u8>, password in ".{1,8}", at: prop::sample::Index) {
            let numbers = |numbers: &[u32]| numbers.iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<_>>();
            let head = numbers(&[0xFEED_FEED, 2, 1, TRUSTED_ENTRY]);
            let length = numbers(&[certificate.len() as u32]);
            let mut store = [&head[..], b"\0\x01a", &[0; 8], b"\0\x05X.509", &length, &certificate].concat();
            store.extend(sha1(&[&utf16(&password), DIGEST_SALT, &store]));
            prop_assert_eq!(trusted(&store, Some(&password)), Ok(vec![certificate.into()]));
            let at = at.index(store.len());
            prop_assert_eq!(trusted(&store[..at], None), Err(Error::Malformed));
            store[at] ^= 3;
            prop_assert!(keys(&store, Some(&password), None).is_err());
        }
    }
}
