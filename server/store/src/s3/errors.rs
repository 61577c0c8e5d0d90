//! Maps the error responses of S3 to the errors of the port. Pure.

use std::error::Error;

use hyper::{HeaderMap, StatusCode};
use quorate_metadata::configs::keys;
use quorate_tiered::store::{
    StoreError,
    StoreErrorKind::{self, ConditionFailed, Invalid, NotFound, Rejected, Throttled, Unavailable},
};

/// Limits the text of a server in a message.
const QUOTED_CHARS_MAX: usize = 300;

/// The purpose of a request, on which the meaning of a response depends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Credentials,
    ConditionalWrite,
    Other,
}

pub(super) fn contains(body: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(body).contains(text)
}

pub(super) fn of_response(
    purpose: Purpose,
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
) -> StoreError {
    let body = String::from_utf8_lossy(body);
    let code = element(&body, "Code").unwrap_or_default();
    let mut message = format!("HTTP {} {code}", status.as_u16()).trim_end().to_owned();
    if let Some(text) = element(&body, "Message") {
        message += &format!(" ({text})");
    }
    let kind = kind(purpose, status, &code);
    if purpose == Purpose::Credentials {
        // A 404 of this server is no missing object.
        let kind = if matches!(kind, Throttled | Unavailable) { kind } else { Rejected };
        return StoreError::new(kind, format!("no credentials were issued: {message}"));
    }
    let region = headers.get("x-amz-bucket-region").and_then(|region| region.to_str().ok()).map(quoted);
    if let Some(remedy) =
        remedy(status, &code, region.or_else(|| element(&body, "Region"))).filter(|_| kind == Rejected)
    {
        message += &format!(": {remedy}");
    }
    StoreError::new(kind, message)
}

fn kind(purpose: Purpose, status: StatusCode, code: &str) -> StoreErrorKind {
    let is_conditional = purpose == Purpose::ConditionalWrite;
    match (status.as_u16(), code) {
        (304 | 409 | 412, _) | (_, "NoSuchKey") if is_conditional => ConditionFailed,
        (_, "NoSuchKey" | "NoSuchUpload") => NotFound,
        (429, _)
        | (_, "SlowDown" | "SlowDownRead" | "SlowDownWrite" | "Throttling" | "KMS.ThrottlingException") => {
            Throttled
        }
        (416, _) | (_, "InvalidPart" | "InvalidPartOrder" | "EntityTooSmall" | "EntityTooLarge") => Invalid,
        // These have the status 400, but concern one transfer.
        (_, "RequestTimeout" | "IncompleteBody" | "BadDigest" | "XAmzContentSHA256Mismatch") => Unavailable,
        (200..=299, "") | (501 | 507, _) => Rejected,
        (200..=299 | 408 | 409 | 500.., _) => Unavailable,
        // This includes NoSuchBucket, and the 404 of a server that is no store.
        _ => Rejected,
    }
}

fn remedy(status: StatusCode, code: &str, region: Option<String>) -> Option<String> {
    let (url, endpoint) = (keys::QUORATE_TIERED_URL.name, keys::QUORATE_TIERED_S3_ENDPOINT.name);
    let region_key = keys::QUORATE_TIERED_S3_REGION.name;
    let is_misdirected = status.is_redirection()
        || matches!(code, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException");
    Some(match code {
        _ if is_misdirected => match region {
            Some(region) => format!("the bucket is in another region: set {region_key}={region}"),
            None => format!("check {region_key} and {endpoint}; redirects are not followed"),
        },
        _ if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
            format!("set or correct {}", keys::QUORATE_TIERED_S3_PROXY_LOGIN.name)
        }
        "NoSuchBucket" => format!("create the bucket, or correct {url}"),
        "InvalidAccessKeyId" => format!("correct the access key id, or {endpoint}"),
        "SignatureDoesNotMatch" => "correct the secret access key".to_owned(),
        "AccessDenied" => "the credentials need s3:GetObject, s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload on the \
                           prefix, and s3:ListBucket on the bucket, without which a missing object is denied too"
            .to_owned(),
        "RequestTimeTooSkewed" => "the clocks of this node and the store differ by more than 15 minutes".to_owned(),
        "ExpiredToken" | "TokenRefreshRequired" | "InvalidToken" => format!(
            "a session token in the environment is not renewed: restart with a new one, or set {} to a source with a role",
            keys::QUORATE_TIERED_CREDENTIALS.name
        ),
        "InvalidObjectState" => "the object is archived: restore it, and remove the lifecycle rule that moves it".to_owned(),
        "NotImplemented" => "the store must support If-None-Match and If-Match for PutObject, and the configured encryption"
            .to_owned(),
        "" => format!("this is no response of an S3 store: check {endpoint}"),
        _ => return None,
    })
}

/// Returns the error of the transport, which `object_store` has wrapped.
pub(super) fn of_library(error: &object_store::Error) -> StoreError {
    let own = causes(error).find_map(|cause| cause.downcast_ref::<StoreError>());
    own.cloned().unwrap_or_else(|| StoreError::new(Unavailable, quoted(&error.to_string())))
}

pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Other elements of an error repeat the request, with its session token.
fn element(document: &str, name: &str) -> Option<String> {
    let (text, _) = document.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    Some(quoted(text.trim())).filter(|text| !text.is_empty())
}

fn quoted(text: &str) -> String {
    text.chars().take(QUOTED_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
