//! Indents JSON by its tokens. A parsed tree would round large numbers, sort the keys and drop repeated ones.

use maud::{Markup, html};
use serde::de::IgnoredAny;

use crate::ui;

/// A token of one byte may become an indented line with two elements.
const TOKENS_MAX: usize = 10_000;
const INDENT_LEVELS_MAX: usize = 20;

/// A text that is cut only has to be the beginning of an object or array.
pub(super) fn is_valid(text: &str, is_cut: bool) -> bool {
    if is_cut {
        // The parser rejects a number that ends after its sign, point or `e`.
        let parsed = serde_json::from_str::<IgnoredAny>(text.trim_end_matches(['-', '+', '.', 'e', 'E']));
        text.trim_start().starts_with(['{', '[']) && parsed.is_err_and(|error| error.is_eof())
    } else {
        serde_json::from_str::<IgnoredAny>(text).is_ok()
    }
}

/// Returns the block, and the number of bytes of `text` in it.
pub(super) fn render(text: &str) -> (Markup, usize) {
    let (tokens, rest) = indent(text);
    let block = html! {
        pre.json { @for (index, (space, token)) in tokens.iter().enumerate() {
            (space)
            @if token.starts_with(is_punctuation) {
                (token)
            } @else {
                @let is_name = tokens.get(index + 1).is_some_and(|next| next.1 == ":");
                @let class = if is_name { "name" } else if token.starts_with('"') { "string" } else { "literal" };
                span class=(class) { (ui::text_cut(token, usize::MAX)) }
            }
        } }
    };
    (block, text.len() - rest.len())
}

/// Returns each token with the white space before it, and the text beyond the limit.
fn indent(text: &str) -> (Vec<(String, &str)>, &str) {
    let (mut tokens, mut rest, mut previous, mut depth) = (Vec::new(), text.trim_start(), "", 0_usize);
    while !rest.is_empty() && tokens.len() < TOKENS_MAX {
        let (token, after) = rest.split_at(token_length(rest));
        let (has_opened, closes) = (matches!(previous, "{" | "["), matches!(token, "}" | "]"));
        depth = (depth + usize::from(has_opened)).saturating_sub(closes.into());
        let space = match previous {
            ":" => " ".to_owned(),
            _ if previous == "," || has_opened != closes => {
                format!("\n{}", "  ".repeat(depth.min(INDENT_LEVELS_MAX)))
            }
            _ => String::new(),
        };
        tokens.push((space, token));
        (previous, rest) = (token, after.trim_start());
    }
    (tokens, rest)
}

fn token_length(text: &str) -> usize {
    let Some(string) = text.strip_prefix('"') else {
        return text.find(|c: char| is_punctuation(c) || c.is_whitespace()).unwrap_or(text.len()).max(1);
    };
    let mut is_escaped = false;
    let end = string.bytes().position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    });
    end.map_or(text.len(), |end| end + 2)
}

fn is_punctuation(c: char) -> bool {
    matches!(c, '{' | '}' | '[' | ']' | ',' | ':')
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::json;

    use super::*;

    fn indented(text: &str) -> String {
        indent(text).0.into_iter().map(|(space, token)| space + token).collect()
    }

    #[test]
    fn numbers_escapes_and_the_order_of_keys_stay() {
        let text = r#" {"z":12345678901234567890123 ,"a":1.10,"z":"\u0041"} "#;
        assert_eq!(
            indented(text),
            "{\n  \"z\": 12345678901234567890123,\n  \"a\": 1.10,\n  \"z\": \"\\u0041\"\n}"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn a_document_is_indented_as_by_serde_and_may_be_cut_anywhere(text in r#"([\\",:{ ]|.){0,8}"#, number: f64) {
            let value = json!({ &text: [number, {}, [[], &text], null, true] });
            let compact = value.to_string();
            prop_assert_eq!(indented(&compact), format!("{value:#}"));
            prop_assert!(compact.char_indices().skip(1).all(|(end, _)| is_valid(&compact[..end], true)));
        }

        #[test]
        fn only_the_white_space_of_any_text_changes(text in r#"([\\",:{}\[\]\s]|.)*"#) {
            prop_assert_eq!(indented(&text).replace(char::is_whitespace, ""), text.replace(char::is_whitespace, ""));
        }
    }
}
