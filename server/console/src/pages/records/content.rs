//! The bytes of a key, a value or a header as JSON, text or hex.

use maud::{Markup, Render, html};

use super::json;
use crate::ui;

/// A page of this size renders without a noticeable delay for other pages.
pub(super) const BLOCK_BYTES_MAX: usize = 64 << 10;
/// A hex dump has five characters for a byte.
const DUMP_BYTES_MAX: usize = 16 << 10;
const DUMP_LINE_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Format {
    Json,
    Text,
    Hex,
}

/// The beginning of a field. It renders as one line of text, or of hex if it is binary.
pub(super) struct Excerpt {
    bytes: Vec<u8>,
    total: usize,
}

impl Excerpt {
    /// Does not cut inside a character.
    pub(super) fn new(field: &[u8], bytes_max: usize) -> Self {
        let is_boundary = |end: &usize| field.get(*end).is_none_or(|byte| byte & 0xc0 != 0x80);
        let end = (0..=bytes_max).rev().take(4).find(is_boundary).unwrap_or(bytes_max);
        Self { bytes: field.get(..end).unwrap_or(field).to_vec(), total: field.len() }
    }

    /// For the beginning of a decoded text, with its whole length.
    pub(super) fn decoded((text, total): &(String, usize), bytes_max: usize) -> Self {
        Self { total: *total, ..Self::new(text.as_bytes(), bytes_max) }
    }

    /// As much as the page of a record shows.
    pub(super) fn long(field: &[u8]) -> Self {
        Self::new(field, BLOCK_BYTES_MAX)
    }

    pub(super) fn best_format(&self) -> Format {
        match self.text() {
            Some(text) if json::is_valid(text, self.bytes.len() < self.total) => Format::Json,
            Some(_) => Format::Text,
            None => Format::Hex,
        }
    }

    /// `format` may be [`Format::Json`] only if that is the best one.
    pub(super) fn block(&self, format: Format) -> Markup {
        let (block, shown) = match format {
            _ if self.total == 0 => (ui::muted("empty"), 0),
            Format::Json => json::render(self.text().unwrap_or_default()),
            Format::Text => {
                (ui::text_block(&String::from_utf8_lossy(&self.bytes), usize::MAX), self.bytes.len())
            }
            Format::Hex => {
                let bytes = self.bytes.get(..DUMP_BYTES_MAX).unwrap_or(&self.bytes);
                (html! { pre.dump { (dump(bytes)) } }, bytes.len())
            }
        };
        html! {
            (block)
            @if shown < self.total { p.cut { "Cut after " (ui::size(shown)) " of " (ui::size(self.total)) "." } }
        }
    }

    /// Small integers and the framing of schema registries are valid UTF-8, but contain NUL.
    fn text(&self) -> Option<&str> {
        str::from_utf8(&self.bytes).ok().filter(|_| !self.bytes.contains(&0))
    }
}

impl Render for Excerpt {
    fn render(&self) -> Markup {
        html! {
            @match self.text() {
                Some("") => (ui::muted("empty")),
                Some(text) => (ui::text_cut(text, usize::MAX)),
                None => bdi.hex { (hex(&self.bytes)) },
            }
            @if self.bytes.len() < self.total { span.cut { "cut, " (ui::size(self.total)) } }
        }
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let digit = |value: u8| if value < 10 { b'0' + value } else { b'a' + value - 10 };
    let cells: Vec<_> = bytes.iter().map(|&byte| [digit(byte >> 4), digit(byte & 15), b' ']).collect();
    String::from_utf8_lossy(cells.as_flattened()).trim_end().to_owned()
}

fn dump(bytes: &[u8]) -> String {
    let printable = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' };
    let lines = bytes.chunks(DUMP_LINE_BYTES).enumerate().map(|(number, line)| {
        let (text, width): (String, _) = (line.iter().map(printable).collect(), 3 * DUMP_LINE_BYTES);
        format!("{:04x}  {:width$} {text}\n", number * DUMP_LINE_BYTES, hex(line))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_follows_from_the_bytes_also_of_a_cut_field() {
        let format = |field: &[u8]| Excerpt::new(field, 7).best_format();
        assert_eq!([&b"[1e999]"[..], br#"{"a":"long"}"#].map(format), [Format::Json; 2]);
        assert_eq!([&b"{\"a\":"[..], b"", b"1 2", "ääää".as_bytes()].map(format), [Format::Text; 4]);
        assert_eq!([&b"\0\0\0\x07"[..], b"\xc3", &[0x80; 9]].map(format), [Format::Hex; 3]);
    }

    #[test]
    fn a_dump_has_positions_bytes_and_characters() {
        let expected = "0000  30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66  0123456789abcdef\n\
                        0010  0a ff                                            ..\n";
        assert_eq!(dump(b"0123456789abcdef\n\xff"), expected);
    }

    #[test]
    fn ten_megabytes_are_cut_and_stay_text_in_every_format() {
        for unit in ["[", "[\"<img>\u{202e}\",", "\u{1}<img>", "\0<img>"] {
            let excerpt = Excerpt::long(unit.repeat(10_000_000 / unit.len()).as_bytes());
            for format in [excerpt.best_format(), Format::Text, Format::Hex] {
                let html = excerpt.block(format).0;
                assert!(html.len() < 1 << 20 && html.contains("of 9.5 MiB"), "{unit:?} as {format:?}");
                assert!(!html.contains("<img") && !html.contains(['\0', '\u{1}', '\u{202e}']));
            }
        }
    }
}
