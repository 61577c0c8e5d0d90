//! Parses Java's `.properties` format, which Kafka's configuration uses, with line numbers.
//!
//! The rules are those of `java.util.Properties.load`. Blanks around a value are removed, as in Kafka.

use thiserror::Error;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    pub key: String,
    pub value: String,
    /// The first line of the property, from 1.
    pub line: usize,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("invalid escape '{escape}': \\u takes four hexadecimal digits")]
pub struct SyntaxError {
    /// The first line of the property, from 1.
    pub line: usize,
    escape: String,
}

/// Converts the bytes of a file to text, without byte order marks. A line is UTF-8 if it is valid as such, and otherwise
/// ISO-8859-1, as every line is for Kafka. UTF-16 needs its mark.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = rest.chunks(2).map(|pair| pair.try_into().map_or(0xfffd, unit));
        String::from_utf16_lossy(&units.collect::<Vec<_>>())
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => return utf16(rest, u16::from_be_bytes),
        _ => {}
    }
    let mut text = String::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        // Files that were concatenated have a mark in the middle.
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        match str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) => text.extend(line.iter().copied().map(char::from)),
        }
    }
    text
}

/// Parses all properties in order. A key may occur more than once.
///
/// # Errors
/// [`SyntaxError`] for a malformed `\u` escape, the only syntax error of the format.
pub fn read(text: &str) -> Result<Vec<Property>, SyntaxError> {
    let mut properties = Vec::new();
    for (line, logical) in logical_lines(text) {
        let (key, value) = split(&logical);
        let unescaped = |raw: &str| unescape(raw).map_err(|escape| SyntaxError { line, escape });
        let value = unescaped(value)?.trim_matches(|c| c <= ' ').to_owned();
        properties.push(Property { key: unescaped(key)?, value, line });
    }
    Ok(properties)
}

/// Escapes a value so that [`read`] returns it unchanged, except for blanks at its ends.
pub fn escape_value(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            '\\' => escaped.push_str("\\\\"),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ => escaped.push(c),
        }
    }
    escaped
}

/// The logical lines without comments and blank lines, each with the number of its first natural line.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    for (at, natural) in text.split('\n').enumerate() {
        let content = natural.trim_start_matches([' ', '\t', '\x0c']);
        let comment = content.is_empty() || content.starts_with(['#', '!']);
        // A line with only a backslash continues nothing.
        open.take_if(|(_, line)| line.is_empty());
        if open.is_none() && comment {
            continue;
        }
        let (number, mut line) = open.take().unwrap_or((at + 1, String::new()));
        let backslashes = content.len() - content.trim_end_matches('\\').len();
        if backslashes % 2 == 1 {
            line.push_str(content.strip_suffix('\\').unwrap_or(content));
            open = Some((number, line));
        } else {
            line.push_str(content);
            lines.push((number, line));
        }
    }
    lines.extend(open);
    lines
}

/// Splits at the first unescaped `=`, `:` or blank.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.char_indices().find(|(_, c)| {
        let ends = !escaped && matches!(c, '=' | ':' | ' ' | '\t' | '\x0c');
        escaped = !escaped && *c == '\\';
        ends
    });
    let (key, rest) = line.split_at(end.map_or(line.len(), |(at, _)| at));
    let rest = rest.trim_start_matches([' ', '\t', '\x0c']);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, rest.trim_start_matches([' ', '\t', '\x0c']))
}

/// Resolves escapes. `\u` stands for a unit of UTF-16, so a character may take two.
fn unescape(raw: &str) -> Result<String, String> {
    let mut units = Vec::with_capacity(raw.len());
    let mut chars = raw.chars();
    while let Some(c) = chars.next() {
        let c = match (c, (c == '\\').then(|| chars.next()).flatten()) {
            ('\\', None) => break,
            (_, Some('u')) => {
                let digits: String = chars.by_ref().take(4).collect();
                let is_valid = digits.chars().filter(char::is_ascii_hexdigit).count() == 4;
                let unit = u16::from_str_radix(&digits, 16).ok().filter(|_| is_valid);
                units.push(unit.ok_or_else(|| format!("\\u{digits}"))?);
                continue;
            }
            (_, Some('t')) => '\t',
            (_, Some('n')) => '\n',
            (_, Some('r')) => '\r',
            (_, Some('f')) => '\x0c',
            (_, Some(plain)) | (plain, None) => plain,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    Ok(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String, usize)> {
        read(text).unwrap().into_iter().map(|p| (p.key, p.value, p.line)).collect()
    }

    fn one(key: &str, value: &str, line: usize) -> Vec<(String, String, usize)> {
        vec![(key.to_owned(), value.to_owned(), line)]
    }

    #[test]
    fn keys_end_at_equals_colon_or_blank() {
        assert_eq!(pairs("a=b"), one("a", "b", 1));
        assert_eq!(pairs("a : b=c"), one("a", "b=c", 1));
        assert_eq!(pairs("a   b"), one("a", "b", 1));
        assert_eq!(pairs("a"), one("a", "", 1));
        assert_eq!(pairs(r"a\=b=c"), one("a=b", "c", 1));
    }

    #[test]
    fn comments_and_blank_lines_are_skipped_and_lines_are_counted() {
        assert_eq!(pairs("# x=1\n\n  ! y=2\r\n  node.id = 7  \n"), one("node.id", "7", 4));
    }

    #[test]
    fn a_continued_line_is_one_property_with_the_number_of_its_first_line() {
        let text = "listeners=A://h:1,\\\n    B://h:2\nx=1\\\\\ny=2";
        let expected = [one("listeners", "A://h:1,B://h:2", 1), one("x", "1\\", 3), one("y", "2", 4)];
        assert_eq!(pairs(text), expected.concat());
    }

    #[test]
    fn a_comment_sign_inside_a_continuation_is_text() {
        assert_eq!(pairs("a=1\\\n# two"), one("a", "1# two", 1));
    }

    #[test]
    fn escapes_are_resolved_and_a_malformed_one_is_named() {
        assert_eq!(pairs(r"a=\u00e9\tb"), one("a", "é\tb", 1));
        let error = read("x=1\na=\\u00g").unwrap_err();
        assert_eq!(error.line, 2);
        assert!(error.to_string().contains("\\u00g"), "{error}");
    }

    #[test]
    fn an_escaped_value_reads_back() {
        for value in ["", "x y", "a\\b", "two\nlines", "C:\\dir=é"] {
            assert_eq!(pairs(&format!("k={}", escape_value(value))), one("k", value, 1));
        }
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "# ä\r\nk=ü";
        let utf16 =
            |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect();
        let files: [Vec<u8>; 6] = [
            text.into(),
            b"# \xe4\r\nk=\xfc".into(),
            b"# \xe4\r\nk=\xc3\xbc".into(),
            "\u{feff}# ä\r\n\u{feff}k=ü".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        assert_eq!(files.map(|file| decode(&file)), [text; 6]);
    }
}
