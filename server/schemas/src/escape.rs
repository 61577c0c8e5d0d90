//! Escapes text for terminals and for URLs.

use std::fmt::Write as _;

/// Escapes the characters that JSON allows in strings, but that a terminal interprets or that reorder a line.
pub(crate) fn escape_controls(json: String) -> String {
    if (json.is_ascii() && !json.contains('\x7f')) || !json.contains(is_control) {
        return json;
    }
    json.chars().fold(String::with_capacity(json.len()), |mut escaped, c| {
        // Writing to a String does not fail.
        let _ =
            if is_control(c) { write!(escaped, "\\u{:04x}", u32::from(c)) } else { escaped.write_char(c) };
        escaped
    })
}

fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes a segment of a path, or a value of a query. Forms differ from URLs in three characters.
pub(crate) fn percent_encoded(text: &str) -> String {
    let form: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
    form.replace('+', "%20").replace('*', "%2A").replace("%7E", "~")
}

pub(crate) fn percent_decoded(text: &str) -> String {
    // These characters have a meaning only in forms.
    let form = format!("={}", text.replace('+', "%2B").replace('&', "%26"));
    form_urlencoded::parse(form.as_bytes()).map(|(_, decoded)| decoded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unreserved_characters_of_urls_stay() {
        let (text, encoded) = ("a-._~ *+&=/%7Eé", "a-._~%20%2A%2B%26%3D%2F%257E%C3%A9");
        assert_eq!(percent_encoded(text), encoded);
        assert_eq!(percent_decoded(encoded), text);
        assert_eq!(percent_decoded("a+b&c=d%"), "a+b&c=d%");
    }
}
