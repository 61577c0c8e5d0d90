//! Validates a certification path (RFC 5280, section 6).
//!
//! In Java a trust anchor is only a name and a key: its dates and constraints do not count. OpenSSL would apply them, so
//! its path ends with the certificate that the anchor has signed.

use std::{iter, slice};

use openssl::{
    error::ErrorStack,
    pkey::PKey,
    stack::Stack,
    x509::{
        X509, X509StoreContext, X509StoreContextRef, X509VerifyResult,
        store::X509StoreBuilder,
        verify::{X509CheckFlags, X509VerifyFlags, X509VerifyParam},
    },
};
use rustls::{CertificateError, pki_types::CertificateDer};
use x509_parser::{certificate::X509Certificate, extensions::ParsedExtension};

use super::{algorithms, names, policies};
use crate::{certificate::Certificate, error::unacceptable, stores::TrustStore};

/// Java's `jdk.tls.maxCertificateChainLength`.
const CHAIN_LENGTH_MAX: usize = 10;

/// Codes of OpenSSL's `x509_vfy.h`.
const UNABLE_TO_GET_ISSUER: i32 = 2;
const SIGNATURE_FAILURE: i32 = 7;
const NOT_YET_VALID: i32 = 9;
const EXPIRED: i32 = 10;
const SELF_SIGNED: i32 = 18;
const SELF_SIGNED_IN_CHAIN: i32 = 19;
const UNABLE_TO_GET_LOCAL_ISSUER: i32 = 20;
const INVALID_CA: i32 = 79;

const NO_AUTHORITY: &str = "may not sign certificates: it needs CA:TRUE, and keyCertSign in a key usage";

/// A certificate that the peer has presented.
struct Link<'a> {
    x509: X509,
    parsed: X509Certificate<'a>,
    summary: Certificate,
}

impl<'a> Link<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        Some(Self { x509: X509::from_der(der).ok()?, summary: Certificate::from_parsed(&parsed)?, parsed })
    }

    fn refused(&self, fault: impl AsRef<str>) -> CertificateError {
        unacceptable(format!("{:?} {}", self.summary.subject, fault.as_ref()))
    }
}

/// Succeeds if the certificates, in any order, contain a valid path from an anchor of the store to `leaf`.
pub(super) fn validate(
    store: &TrustStore,
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
) -> Result<(), CertificateError> {
    if intermediates.len() >= CHAIN_LENGTH_MAX {
        return Err(unacceptable(format!("its chain has more than {CHAIN_LENGTH_MAX} certificates")));
    }
    let links: Option<Vec<_>> = iter::once(leaf).chain(intermediates).map(|der| Link::parse(der)).collect();
    let links = links.ok_or_else(|| unacceptable("its chain has a malformed certificate"))?;
    let mut refusal = CertificateError::UnknownIssuer;
    for top in &links {
        let path = || match build(&links, top) {
            Err(CertificateError::UnknownIssuer) => follow_signatures(&links, top),
            result => result,
        };
        match check_anchor(store, top).and_then(|()| check_path(&path()?)) {
            Ok(()) => return Ok(()),
            Err(error) if refusal == CertificateError::UnknownIssuer => refusal = error,
            Err(_) => {}
        }
    }
    Err(refusal)
}

/// Succeeds if a CA of the store has signed `link`. While a CA is replaced, two may have one name.
fn check_anchor(store: &TrustStore, link: &Link<'_>) -> Result<(), CertificateError> {
    let mut refusal = CertificateError::UnknownIssuer;
    for anchor in store.named(&link.summary.issuer) {
        let Ok(key) = PKey::public_key_from_der(&anchor.public_key) else { continue };
        if !link.x509.verify(&key).unwrap_or(false) {
            continue;
        }
        // Before version 3 a certificate cannot state that it is a CA.
        let fault = match algorithms::weakness(&key) {
            Some(weakness) => format!("has {weakness}"),
            None if anchor.version < 3 || anchor.may_sign => return Ok(()),
            None => NO_AUTHORITY.to_owned(),
        };
        refusal = unacceptable(format!("{:?} of the trust store {fault}", anchor.subject));
    }
    Err(refusal)
}

/// Returns the path from the first of `links` to `top`, after OpenSSL has validated it.
fn build<'a>(links: &'a [Link<'a>], top: &Link<'_>) -> Result<Vec<&'a Link<'a>>, CertificateError> {
    let leaf = links.first().ok_or(CertificateError::UnknownIssuer)?;
    let find = |x509: &_| links.iter().find(|link| *link.x509 == *x509);
    let outcome = |context: &mut X509StoreContextRef| {
        if !context.verify_cert()? {
            let link = context.current_cert().and_then(find).unwrap_or(leaf);
            return Ok(Err(explain(context.error(), link, link.x509 == leaf.x509)));
        }
        let path: Option<Vec<_>> = context.chain().and_then(|chain| chain.iter().map(find).collect());
        let path = path.filter(|path| path.last().is_some_and(|last| last.x509 == top.x509));
        Ok(path.ok_or(CertificateError::UnknownIssuer))
    };
    let run = || -> Result<_, ErrorStack> {
        let (mut store, mut parameters) = (X509StoreBuilder::new()?, X509VerifyParam::new()?);
        parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        // Java takes other common names for hosts than OpenSSL: see `names`.
        parameters.set_hostflags(X509CheckFlags::NEVER_CHECK_SUBJECT);
        store.set_param(&parameters)?;
        store.add_cert(top.x509.clone())?;
        let mut untrusted = Stack::new()?;
        for link in links.iter().skip(1).filter(|_| top.x509 != leaf.x509) {
            untrusted.push(link.x509.clone())?;
        }
        X509StoreContext::new()?.init(&store.build(), &leaf.x509, &untrusted, outcome)
    };
    run().map_err(|error| leaf.refused(format!("cannot be validated: {error}")))?
}

/// Returns the certificates up to `top`, if each is valid and signed by the next. OpenSSL links them by their authority key
/// identifiers, which may name an earlier issue of a renewed CA. Java ignores those in an ordered chain.
fn follow_signatures<'a>(
    links: &'a [Link<'a>],
    top: &Link<'_>,
) -> Result<Vec<&'a Link<'a>>, CertificateError> {
    let path: Vec<_> = links.split_inclusive(|link| link.x509 == top.x509).take(1).flatten().collect();
    for (below, (link, issuer)) in path.iter().zip(path.iter().skip(1)).enumerate() {
        let is_signed = issuer.x509.public_key().and_then(|key| link.x509.verify(&key)).unwrap_or(false);
        if !is_signed || link.summary.issuer != issuer.summary.subject {
            return Err(CertificateError::UnknownIssuer);
        }
        if !matches!(issuer.parsed.name_constraints(), Ok(None)) {
            return Err(issuer.refused(
                "has name constraints, and the authority key identifiers of its chain do not match",
            ));
        }
        if issuer.x509.pathlen().is_some_and(|limit| below > limit as usize) {
            return Err(issuer.refused("is invalid: path length constraint exceeded"));
        }
    }
    for link in &path {
        build(slice::from_ref(link), link)?;
    }
    Ok(path)
}

fn explain(error: X509VerifyResult, link: &Link<'_>, is_leaf: bool) -> CertificateError {
    match error.as_raw() {
        UNABLE_TO_GET_ISSUER
        | UNABLE_TO_GET_LOCAL_ISSUER
        | SELF_SIGNED
        | SELF_SIGNED_IN_CHAIN
        | SIGNATURE_FAILURE => CertificateError::UnknownIssuer,
        EXPIRED if is_leaf => CertificateError::Expired,
        NOT_YET_VALID if is_leaf => CertificateError::NotValidYet,
        INVALID_CA => link.refused(NO_AUTHORITY),
        _ => link.refused(format!("is invalid: {}", error.error_string())),
    }
}

/// Applies the rules in which Java is stricter than OpenSSL. `path` begins with the leaf.
fn check_path(path: &[&Link<'_>]) -> Result<(), CertificateError> {
    for (depth, link) in path.iter().enumerate() {
        if depth > 0 && !link.summary.may_sign {
            return Err(link.refused(NO_AUTHORITY));
        }
        if let Some(weakness) = algorithms::certificate_weakness(&link.x509) {
            return Err(link.refused(format!("has {weakness}")));
        }
        let mut critical = link.parsed.extensions().iter().filter(|extension| extension.critical);
        if let Some(unknown) = critical.find(|extension| !is_processed(extension.parsed_extension())) {
            return Err(link.refused(format!("has the unhandled critical extension {}", unknown.oid)));
        }
        let mut issuers = path.iter().skip(depth + 1);
        if let Some(issuer) =
            issuers.find(|issuer| !names::permits_common_name(&issuer.parsed, &link.summary))
        {
            let issuer = &issuer.summary.subject;
            return Err(link.refused(format!("has a common name outside the name constraints of {issuer:?}")));
        }
    }
    policies::check(&path.iter().rev().map(|link| &link.parsed).collect::<Vec<_>>()).map_err(unacceptable)
}

fn is_processed(extension: &ParsedExtension<'_>) -> bool {
    matches!(
        extension,
        ParsedExtension::BasicConstraints(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::InhibitAnyPolicy(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::NameConstraints(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::SubjectAlternativeName(_)
    )
}
