//! The header and the names with which SCRAM and OAUTHBEARER begin (RFC 5801, section 4).

/// The header without channel binding and authorization id.
pub(super) const HEADER: &str = "n,,";

/// Splits a message into its authorization id, which may be empty, and the text after the header.
pub(super) fn split_header(message: &str) -> Option<(String, &str)> {
    // With `y`, the client supports channel binding and has seen that the server does not.
    let (id, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    Some((if id.is_empty() { String::new() } else { unescape(id.strip_prefix("a=")?)? }, rest))
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

pub(super) fn unescape(escaped: &str) -> Option<String> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    (!name.is_empty() && !name.contains('\0') && escape(&name) == escaped).then_some(name)
}
