//! The keys and digests that Java refuses by default.

use openssl::{
    nid::Nid,
    pkey::{HasPublic, Id, PKeyRef},
    x509::X509Ref,
};

const RSA_BITS_MIN: u32 = 1024;
const CURVES: [Nid; 3] = [Nid::X9_62_PRIME256V1, Nid::SECP384R1, Nid::SECP521R1];
const BROKEN_SIGNATURES: [Nid; 4] =
    [Nid::MD2WITHRSAENCRYPTION, Nid::MD4WITHRSAENCRYPTION, Nid::MD5WITHRSAENCRYPTION, Nid::MD5WITHRSA];

/// Describes a key that is too weak.
pub(super) fn weakness(key: &PKeyRef<impl HasPublic>) -> Option<String> {
    match key.id() {
        Id::RSA | Id::RSA_PSS | Id::DSA if key.bits() < RSA_BITS_MIN => {
            Some(format!("a key of {} bits, and {RSA_BITS_MIN} is the minimum", key.bits()))
        }
        _ => unsupported_curve(key),
    }
}

/// Describes a key on a curve that Java lacks.
pub(crate) fn unsupported_curve(key: &PKeyRef<impl HasPublic>) -> Option<String> {
    let curve = || key.ec_key().ok().and_then(|key| key.group().curve_name());
    (key.id() == Id::EC && !curve().is_some_and(|curve| CURVES.contains(&curve)))
        .then(|| "a key on another curve than P-256, P-384 or P-521".to_owned())
}

/// Describes the key or the signature of a certificate, if it is too weak.
pub(super) fn certificate_weakness(certificate: &X509Ref) -> Option<String> {
    let algorithm = certificate.signature_algorithm().object();
    if BROKEN_SIGNATURES.contains(&algorithm.nid()) {
        return Some(format!("a signature with {algorithm}, which can be forged"));
    }
    certificate
        .public_key()
        .map_or_else(|_| Some("a key of an unknown type".to_owned()), |key| weakness(&key))
}
