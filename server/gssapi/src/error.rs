//! The status codes of the library.

use crate::library::{KERBEROS, Library, Output};

/// The code of the error 0 of RFC 4120 in `krb5.h`. The library's own errors follow those of the protocol.
const KRB5_ERROR_BASE: i32 = -1_765_328_384;
const GSS_S_FAILURE: u32 = 13 << 16;

/// A failed call. The message may contain names that a peer has sent.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct Error {
    pub kind: ErrorKind,
    message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    ClockSkew,
    /// No KDC of the realm is known, or none responds.
    KdcUnavailable,
    Replay,
    /// The KDC lacks the principal of the service.
    UnknownService,
    /// The keytab has another key than the KDC or the ticket.
    WrongKey,
    Other,
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self { kind: ErrorKind::Other, message }
    }
}

impl ErrorKind {
    fn of(minor: u32) -> Self {
        match minor.cast_signed().wrapping_sub(KRB5_ERROR_BASE) {
            7 => Self::UnknownService,
            24 | 31 | 35 | 44 | 45 => Self::WrongKey,
            29 | 154 | 156 | 220 => Self::KdcUnavailable,
            34 => Self::Replay,
            33 | 37 | 148 => Self::ClockSkew,
            _ => Self::Other,
        }
    }
}

/// Runs a function that sets a minor status and returns a major one. Only `GSS_S_COMPLETE` is a success.
pub(crate) fn check(library: &Library, call: impl FnOnce(&mut u32) -> u32) -> Result<(), Error> {
    let mut minor = 0;
    let major = call(&mut minor);
    if major == 0 {
        return Ok(());
    }
    // The library keeps the details of a minor status in the calling thread.
    let describe = |status, kind| {
        let mut text = Output::new();
        // SAFETY: the function takes only numbers and references.
        unsafe { (library.gss_display_status)(&mut 0, status, kind, KERBEROS, &mut 0, &mut text) };
        String::from_utf8_lossy(&text.to_vec()).into_owned()
    };
    let has_details = minor.cast_signed() < 0 || (minor != 0 && major == GSS_S_FAILURE);
    let details = has_details.then(|| describe(minor, 2)).filter(|text| !text.is_empty());
    Err(Error { kind: ErrorKind::of(minor), message: details.unwrap_or_else(|| describe(major, 1)) })
}
