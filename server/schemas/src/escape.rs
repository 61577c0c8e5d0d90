//! Keeps the text of records from controlling a terminal.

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
