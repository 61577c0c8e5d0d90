//! The signatures of a handshake. OpenSSL verifies them, and signs with the keys that ring lacks.

use std::sync::Arc;

use openssl::{
    error::ErrorStack,
    hash::MessageDigest,
    pkey::{HasPublic, Id, PKey, PKeyRef, Private},
    rsa::Padding,
    sign::{self, RsaPssSaltlen},
    x509::X509,
};
use rustls::{
    DigitallySignedStruct, Error, PeerMisbehaved, ProtocolVersion, SignatureAlgorithm, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::ring::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer},
    sign::{Signer, SigningKey},
};

use crate::{error::unacceptable, verification::unsupported_curve};

#[derive(Clone, Copy, Debug)]
struct Scheme {
    name: SignatureScheme,
    key: Id,
    /// `None` for EdDSA.
    digest: Option<fn() -> MessageDigest>,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// With the bits of the curve, which only TLS 1.3 prescribes.
    Ecdsa(u32),
    EdDsa,
    Pss,
    /// Only in TLS 1.2.
    Pkcs1,
}

/// In the order of preference. rustls has no names for `rsa_pss_pss_*`.
const SCHEMES: [Scheme; 14] = {
    use SignatureScheme as Name;
    const fn hashed(name: Name, key: Id, digest: fn() -> MessageDigest, kind: Kind) -> Scheme {
        Scheme { name, key, digest: Some(digest), kind }
    }
    [
        hashed(Name::ECDSA_NISTP256_SHA256, Id::EC, MessageDigest::sha256, Kind::Ecdsa(256)),
        hashed(Name::ECDSA_NISTP384_SHA384, Id::EC, MessageDigest::sha384, Kind::Ecdsa(384)),
        hashed(Name::ECDSA_NISTP521_SHA512, Id::EC, MessageDigest::sha512, Kind::Ecdsa(521)),
        Scheme { name: Name::ED25519, key: Id::ED25519, digest: None, kind: Kind::EdDsa },
        Scheme { name: Name::ED448, key: Id::ED448, digest: None, kind: Kind::EdDsa },
        hashed(Name::RSA_PSS_SHA256, Id::RSA, MessageDigest::sha256, Kind::Pss),
        hashed(Name::RSA_PSS_SHA384, Id::RSA, MessageDigest::sha384, Kind::Pss),
        hashed(Name::RSA_PSS_SHA512, Id::RSA, MessageDigest::sha512, Kind::Pss),
        hashed(Name::Unknown(0x0809), Id::RSA_PSS, MessageDigest::sha256, Kind::Pss),
        hashed(Name::Unknown(0x080a), Id::RSA_PSS, MessageDigest::sha384, Kind::Pss),
        hashed(Name::Unknown(0x080b), Id::RSA_PSS, MessageDigest::sha512, Kind::Pss),
        hashed(Name::RSA_PKCS1_SHA256, Id::RSA, MessageDigest::sha256, Kind::Pkcs1),
        hashed(Name::RSA_PKCS1_SHA384, Id::RSA, MessageDigest::sha384, Kind::Pkcs1),
        hashed(Name::RSA_PKCS1_SHA512, Id::RSA, MessageDigest::sha512, Kind::Pkcs1),
    ]
};

impl Scheme {
    fn fits(&self, key: &PKeyRef<impl HasPublic>) -> bool {
        self.key == key.id() && !matches!(self.kind, Kind::Ecdsa(bits) if bits != key.bits())
    }

    fn verifies(
        &self,
        key: &PKeyRef<impl HasPublic>,
        message: &[u8],
        signature: &[u8],
    ) -> Result<bool, ErrorStack> {
        let mut verifier = match self.digest {
            Some(digest) => sign::Verifier::new(digest(), key)?,
            None => sign::Verifier::new_without_digest(key)?,
        };
        if self.kind == Kind::Pss {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        verifier.verify_oneshot(signature, message)
    }

    fn sign(&self, key: &PKeyRef<Private>, message: &[u8]) -> Result<Vec<u8>, ErrorStack> {
        let mut signer = match self.digest {
            Some(digest) => sign::Signer::new(digest(), key)?,
            None => sign::Signer::new_without_digest(key)?,
        };
        if self.kind == Kind::Pss {
            signer.set_rsa_padding(Padding::PKCS1_PSS)?;
            signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        signer.sign_oneshot_to_vec(message)
    }
}

pub(crate) fn schemes() -> Vec<SignatureScheme> {
    SCHEMES.iter().map(|scheme| scheme.name).collect()
}

/// Verifies that the peer has the key of its certificate.
pub(crate) fn verify(
    version: ProtocolVersion,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = X509::from_der(certificate).and_then(|certificate| certificate.public_key());
    let key = key.map_err(|_| unacceptable("it has a key of an unknown type"))?;
    if let Some(weakness) = unsupported_curve(&key) {
        return Err(unacceptable(format!("it has {weakness}")).into());
    }
    let is_allowed = |scheme: &&Scheme| match version {
        ProtocolVersion::TLSv1_2 => scheme.key == key.id(),
        _ => scheme.fits(&key) && scheme.kind != Kind::Pkcs1,
    };
    let scheme = SCHEMES.iter().filter(is_allowed).find(|scheme| scheme.name == signed.scheme);
    let scheme = scheme.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    match scheme.verifies(&key, message, signed.signature()) {
        Ok(true) => Ok(HandshakeSignatureValid::assertion()),
        _ => Err(unacceptable("the handshake is not signed with its key").into()),
    }
}

/// Loads a private key. The error is the fault.
pub(crate) fn signing_key(der: &PrivateKeyDer<'_>) -> Result<Arc<dyn SigningKey>, String> {
    // OpenSSL 3.0 cannot read the keys for Ed25519 that ring writes.
    if let Ok(key) = any_supported_type(der) {
        return Ok(key);
    }
    let malformed = |_| "the private key is malformed; export it again".to_owned();
    let key = PKey::private_key_from_der(der.secret_der()).map_err(malformed)?;
    let remedy = "use RSA, ECDSA or EdDSA";
    match unsupported_curve(&key) {
        Some(weakness) => Err(format!("it has {weakness}")),
        None if key.id() == Id::DSA => Err(format!("DSA keys are not supported; {remedy}")),
        None if !SCHEMES.iter().any(|scheme| scheme.fits(&key)) => {
            Err(format!("the key cannot sign; {remedy}"))
        }
        None => Ok(Arc::new(OpenSslKey { public: key.public_key_to_der().map_err(malformed)?, key })),
    }
}

/// Returns true if `public` is the `SubjectPublicKeyInfo` of the key, in any encoding.
pub(crate) fn is_pair(key: &dyn SigningKey, public: &[u8]) -> bool {
    let parse = |der: &[u8]| PKey::public_key_from_der(der).ok();
    let own = key.public_key().and_then(|own| parse(&own));
    own.zip(parse(public)).is_some_and(|(own, other)| own.public_eq(&other))
}

#[derive(Debug)]
struct OpenSslKey {
    key: PKey<Private>,
    public: Vec<u8>,
}

impl SigningKey for OpenSslKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme =
            *SCHEMES.iter().find(|scheme| scheme.fits(&self.key) && offered.contains(&scheme.name))?;
        Some(Box::new(OpenSslSigner { key: self.key.clone(), scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.as_slice().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.key.id() {
            Id::EC => SignatureAlgorithm::ECDSA,
            Id::ED25519 => SignatureAlgorithm::ED25519,
            Id::ED448 => SignatureAlgorithm::ED448,
            _ => SignatureAlgorithm::RSA,
        }
    }
}

#[derive(Debug)]
struct OpenSslSigner {
    key: PKey<Private>,
    scheme: Scheme,
}

impl Signer for OpenSslSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.scheme.sign(&self.key, message).map_err(|error| Error::General(format!("cannot sign: {error}")))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme.name
    }
}
