//! The two cookies of the console.

use axum::response::Response;

use super::{request::Request, response::with_header};

/// Encoded, this many stay below the 4,096 bytes of a cookie.
const VALUE_CHARS_MAX: usize = 320;

/// The token of a session.
pub(super) const SESSION: Cookie = Cookie("session");
/// The result of an action, until the next page shows it. In the URL, any link could forge it.
pub(super) const NOTICE: Cookie = Cookie("notice");

pub(super) struct Cookie(&'static str);

impl Cookie {
    pub(super) fn get(&self, request: &Request) -> Option<String> {
        let (name, cookies) = (self.name(request), request.header("cookie")?.split(';'));
        let mut pairs = cookies.filter_map(|cookie| form_urlencoded::parse(cookie.trim().as_bytes()).next());
        pairs.find(|pair| pair.0 == name).map(|pair| pair.1.into_owned())
    }

    /// Sets the cookie in the response to a POST, whose `Origin` shows HTTPS also behind a proxy.
    pub(super) fn set(&self, value: &str, request: &Request, response: Response) -> Response {
        let cut = value.chars().nth(VALUE_CHARS_MAX).map(|_| '…');
        let value: String = value.chars().take(VALUE_CHARS_MAX).chain(cut).collect();
        let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
        let is_https = request.header("origin").is_some_and(|origin| origin.starts_with("https://"));
        let secure = if is_https { "; Secure" } else { "" };
        let cookie = format!("{}={value}; Path=/; HttpOnly; SameSite=Lax{secure}", self.name(request));
        with_header(response, "set-cookie", &cookie)
    }

    pub(super) fn remove(&self, request: &Request, response: Response) -> Response {
        with_header(response, "set-cookie", &format!("{}=; Path=/; Max-Age=0", self.name(request)))
    }

    /// Contains the port, because all nodes on a host receive the same cookies.
    fn name(&self, request: &Request) -> String {
        format!("quorate-{}-{}", self.0, request.host().1.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn request(host: &str, cookies: &str) -> Request {
        let request = axum::http::Request::get("/").header("host", host).header("cookie", cookies.as_bytes());
        Request::new(request.body(Body::empty()).unwrap())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn any_value_returns_to_its_port_among_other_cookies(value in "(?s)(.|[;=&])*", others in "[ -~ä]*") {
            let response = NOTICE.set(&value, &request("h:1", ""), Response::default());
            let (cookie, _) = response.headers()["set-cookie"].to_str().unwrap().split_once(';').unwrap();
            let cookies = format!("{others}; {cookie}; {others}");
            prop_assert_eq!(NOTICE.get(&request("h:1", &cookies)), Some(value));
            prop_assert_eq!(NOTICE.get(&request("h:2", &cookies)), None);
        }
    }
}
