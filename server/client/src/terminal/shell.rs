//! Words of the command lines that messages suggest.

use std::fmt::Display;

/// Quotes text so that a shell reads it as one word, and expands nothing in it.
pub fn quoted(text: impl Display) -> String {
    let text = text.to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@%,".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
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
}
