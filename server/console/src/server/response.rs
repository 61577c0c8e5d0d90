//! The kinds of responses, and the headers that all of them have.

use std::hash::{DefaultHasher, Hasher as _};

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode},
    response::Response,
};
use maud::Markup;

use super::request::Request;
use crate::{error::Error, ui};

const DEFAULT_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, a browser would send its forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

pub(super) fn protected(mut response: Response) -> Response {
    for (name, value) in DEFAULT_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

pub(super) fn html(status: StatusCode, markup: Markup) -> Response {
    new(status, &[("content-type", "text/html; charset=utf-8")], markup.0.into())
}

pub(super) fn plain_error(error: &Error) -> Response {
    new(error.status, &[("content-type", "text/plain; charset=utf-8")], (error.line() + "\n").into())
}

pub(super) fn redirect(location: &str) -> Response {
    new(StatusCode::SEE_OTHER, &[("location", location)], Body::empty())
}

pub(super) fn event_stream(body: Body) -> Response {
    // nginx buffers a response without the second header.
    new(StatusCode::OK, &[("content-type", "text/event-stream"), ("x-accel-buffering", "no")], body)
}

/// The browser revalidates its copy at each use, so that pages and scripts match after an upgrade.
pub(super) fn asset(request: &Request) -> Option<Response> {
    let (content_type, content) = ui::asset(request.path().strip_prefix("/assets/")?)?;
    let mut hasher = DefaultHasher::new();
    hasher.write(content.as_bytes());
    let tag = format!("\"{:x}\"", hasher.finish());
    let headers = [("content-type", content_type), ("cache-control", "no-cache"), ("etag", &tag)];
    Some(if request.header("if-none-match").is_some_and(|tags| tags.contains(&tag)) {
        new(StatusCode::NOT_MODIFIED, &headers, Body::empty())
    } else {
        new(StatusCode::OK, &headers, content.into())
    })
}

/// Omits a value with control characters.
pub(super) fn with_header(mut response: Response, name: &'static str, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().append(name, value);
    }
    response
}

pub(super) fn new(status: StatusCode, headers: &[(&'static str, &str)], body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    headers.iter().fold(response, |response, (name, value)| with_header(response, name, value))
}
