//! Escapes control characters in the log and in the output of commands. Names and messages from clients can then neither
//! begin a line nor change a terminal.

use std::fmt::{self, Write as _};

/// Writes to another writer, with control characters in Rust's notation: `\n`, `\u{1b}`.
pub struct Escaping<W>(pub W);

impl<W: fmt::Write> fmt::Write for Escaping<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let mut start = 0;
        for (at, control) in text.match_indices(is_control) {
            write!(self.0, "{}{}", text.get(start..at).unwrap_or_default(), control.escape_default())?;
            start = at + control.len();
        }
        self.0.write_str(text.get(start..).unwrap_or_default())
    }
}

/// Includes Unicode's separators of lines and paragraphs, and the characters that reorder the rest of a line.
#[inline]
pub fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns text without control characters. Escaping it again does not change it.
pub fn escaped(text: impl fmt::Display) -> String {
    let mut escaping = Escaping(String::new());
    // Writing to a String does not fail.
    let _ = write!(escaping, "{text}");
    escaping.0
}

/// Like [`escaped`], with `\xNN` for bytes that are not UTF-8.
pub fn escaped_bytes(bytes: &[u8]) -> String {
    let chunks = bytes.utf8_chunks();
    chunks.map(|chunk| escaped(format_args!("{}{}", chunk.valid(), chunk.invalid().escape_ascii()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_invalid_bytes_are_escaped_and_other_text_stays() {
        assert_eq!(escaped("a\r\n\x1b[2J\u{9b}\u{202e} ä'\"\\"), r#"a\r\n\u{1b}[2J\u{9b}\u{202e} ä'"\"#);
        assert_eq!(escaped_bytes(b"\xc3\xa4\t\x9b"), r"ä\t\x9b");
    }

    #[test]
    fn no_character_ends_a_line_or_is_escaped_twice() {
        let once = escaped(('\0'..='\u{3000}').collect::<String>());
        assert!(!once.contains(|c: char| c.is_control() || c == '\u{2028}'));
        assert_eq!(escaped(&once), once);
    }
}
