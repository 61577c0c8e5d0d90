//! Refuses the requests that a page of another site can make the user's browser send.

use std::net::{Ipv4Addr, Ipv6Addr};

use axum::http::{Method, StatusCode};
use quorate_metadata::configs::keys;

use super::request::Request;
use crate::error::Error;

pub(super) fn check(request: &Request, hosts: &[String]) -> Result<(), Error> {
    let refusal = if !is_own_host(request.host().0, hosts) {
        format!(
            "unknown host name: use an IP address, or add the name to {}",
            keys::QUORATE_CONSOLE_HOSTS.name
        )
    } else if is_cross_origin(request) && !is_followed_link(request) {
        "cross-site request refused; a proxy must pass on the Host header with its port".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::new(StatusCode::FORBIDDEN, refusal))
}

/// DNS rebinding needs a name that the other site controls, so every address is safe.
fn is_own_host(host: &str, hosts: &[String]) -> bool {
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return address.parse::<Ipv6Addr>().is_ok();
    }
    let mut names = hosts.iter().map(String::as_str).chain(["localhost"]);
    host.parse::<Ipv4Addr>().is_ok()
        || (!host.is_empty() && names.any(|name| name.eq_ignore_ascii_case(host)))
}

/// Browsers send `Sec-Fetch-Site` only over HTTPS or to loopback, and `Origin` with every POST. The scheme is not
/// compared, because a proxy may terminate TLS.
fn is_cross_origin(request: &Request) -> bool {
    match (request.header("sec-fetch-site"), request.header("origin")) {
        (Some(site), _) => !matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => !request.header("host").is_some_and(|host| is_origin_of(origin, host)),
        (None, None) => false,
    }
}

/// An origin omits the default port of its scheme, which a proxy may add to `Host`.
fn is_origin_of(origin: &str, host: &str) -> bool {
    origin.split_once("://").is_some_and(|(scheme, authority)| {
        matches!(
            (scheme, host.strip_prefix(authority)),
            (_, Some("")) | ("http", Some(":80")) | ("https", Some(":443"))
        )
    })
}

/// A link in an alert or a chat changes nothing, and its site cannot read the response.
fn is_followed_link(request: &Request) -> bool {
    request.method() == Method::GET && request.header("sec-fetch-dest") == Some("document")
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn accepts(host: &str) -> bool {
        let request = axum::http::Request::get("/").header("host", host).body(Body::empty()).unwrap();
        check(&Request::new(request), &["broker.example".to_owned()]).is_ok()
    }

    #[test]
    fn addresses_and_known_names_pass_with_any_port() {
        for host in ["localhost", "127.0.0.1:80", "[::1]", "[::1]:19644", "BROKER.example:443"] {
            assert!(accepts(host), "{host}");
        }
        for host in ["", ":80", "[localhost]", "localhost:x", "localhost:1@other.example", "example"] {
            assert!(!accepts(host), "{host}");
        }
    }

    #[test]
    fn an_origin_without_a_port_has_only_the_default_one() {
        let hosts = ["a", "a:80", "a:443", "a:8080", "a.example"];
        assert_eq!(hosts.map(|host| is_origin_of("http://a", host)), [true, true, false, false, false]);
        assert_eq!(hosts.map(|host| is_origin_of("https://a", host)), [true, false, true, false, false]);
        assert_eq!(hosts.map(|host| is_origin_of("http://a:8080", host)), [false, false, false, true, false]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn a_name_that_only_contains_an_accepted_one_is_refused(
            own in r"localhost|127\.0\.0\.1|\[::1\]|broker\.example",
            other in r"[.:@/\[\]]?[a-z]{1,3}[.:@/\[\]]?",
        ) {
            let (before, after) = (other.clone() + &own, own + &other);
            prop_assert!(!accepts(&before) && !accepts(&after));
        }
    }
}
