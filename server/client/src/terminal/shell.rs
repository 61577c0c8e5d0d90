//! Words of the command lines that messages suggest.

use std::fmt::Display;

/// Quotes text so that a shell reads it as one word, and expands nothing in it.
pub fn quoted(text: impl Display) -> String {
    let text = text.to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@%,".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        return text;
    }
    let text = text.split('\'').map(with_literal_backslashes).collect::<Vec<_>>().join(r"'\''");
    format!("'{text}'")
}

/// Within single quotes, fish reads `\\` and `\'` as escapes. Only a backslash like that of `\n` or `\"` stays inside them.
fn with_literal_backslashes(text: &str) -> String {
    let mut parts = text.split('\\');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |before, after| {
        let is_literal = after.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '"');
        before + if is_literal { r"\" } else { r"'\\'" } + after
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_for_a_shell() {
        assert_eq!(quoted("/a b/it's"), r"'/a b/it'\''s'");
        assert_eq!(quoted("/a-b/c.d"), "/a-b/c.d");
        assert_eq!(["", "*", "$(id)"].map(quoted), ["''", "'*'", "'$(id)'"]);
    }

    #[test]
    fn no_backslash_escapes_a_quote_in_fish() {
        assert_eq!([r"\';x", r"a\\n", r"a\"].map(quoted), [r"''\\''\'';x'", r"'a'\\'\n'", r"'a'\\''"]);
    }
}
