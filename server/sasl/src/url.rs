//! The URLs of an identity provider.

use quorate_http::Uri;

/// A URL of HTTP or HTTPS without a user name.
#[derive(Clone)]
pub(crate) struct Url {
    uri: Uri,
    /// `host:port`.
    pub(crate) address: String,
    pub(crate) has_tls: bool,
}

/// Returns the path of a URL with the scheme `file`.
pub(crate) fn file_path(url: &str) -> Option<&str> {
    let (_, path) = url.split_once(':').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("file"))?;
    let local = path.strip_prefix("//localhost").filter(|path| path.starts_with('/'));
    local.or_else(|| path.strip_prefix("//")).or(Some(path))
}

impl Url {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let authority = uri.authority().filter(|authority| !authority.as_str().contains('@'))?;
        let (has_tls, default_port) = match uri.scheme_str()? {
            "http" => (false, 80),
            "https" => (true, 443),
            _ => return None,
        };
        let port =
            if authority.as_str() == authority.host() { default_port } else { authority.port_u16()? };
        Some(Self { address: format!("{}:{port}", authority.host()), has_tls, uri })
    }

    /// Resolves the `Location` of a redirect (RFC 3986, section 5.2). The server resolves `..`.
    pub(crate) fn join(&self, location: &str) -> Option<Self> {
        let (scheme, authority, path) = (self.uri.scheme_str()?, self.authority(), self.uri.path());
        Self::parse(&match location.split_once(':') {
            Some((start, _)) if !start.contains(['/', '?']) => location.to_owned(),
            _ if location.starts_with("//") => format!("{scheme}:{location}"),
            _ if location.starts_with('/') => format!("{scheme}://{authority}{location}"),
            _ if location.starts_with('?') => format!("{scheme}://{authority}{path}{location}"),
            _ => format!("{scheme}://{authority}{}/{location}", path.rsplit_once('/')?.0),
        })
    }

    pub(crate) fn authority(&self) -> &str {
        self.uri.authority().map_or("", |authority| authority.as_str())
    }

    /// The path with its query.
    pub(crate) fn target(&self) -> &str {
        self.uri.path_and_query().map_or("/", |path| path.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_relative_to_its_request() {
        let base = Url::parse("HTTPS://a/realm/keys?x").unwrap();
        for (location, expected) in [
            ("http://b:1/c", Some("b:1/c")),
            ("//b/c", Some("b:443/c")),
            ("/c?next=http://b", Some("a:443/c?next=http://b")),
            ("keys/", Some("a:443/realm/keys/")),
            ("?y", Some("a:443/realm/keys?y")),
            ("file:///keys", None),
            ("https://user@b/", None),
        ] {
            let joined = base.join(location).map(|url| format!("{}{}", url.address, url.target()));
            assert_eq!(joined.as_deref(), expected, "{location}");
        }
    }

    #[test]
    fn a_file_has_several_urls() {
        assert_eq!(["file:/a", "FILE:///a", "file://localhost/a"].map(file_path), [Some("/a"); 3]);
    }
}
