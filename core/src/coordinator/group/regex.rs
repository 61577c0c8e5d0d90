//! Regular expressions of subscriptions, in RE2's syntax. They are matched in linear time.

use ::regex::{
    bytes::{Regex, RegexBuilder},
    escape,
};

use crate::{
    metadata::{Image, internal_topics::is_internal},
    protocol::errors::ErrorCode,
};

/// The maximum size of a compiled expression. A long alternation of topic names takes some hundred KiB. Larger ones would
/// delay the other groups of the coordinator.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A regular expression for topic names.
#[derive(Clone, Debug)]
pub(super) struct TopicRegex(Regex);

impl TopicRegex {
    /// Compiles an expression that must match whole names.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION, also if the compiled expression is too large.
    pub(super) fn compile(regex: &str) -> Result<Self, ErrorCode> {
        // The anchors alone would make a valid expression of `a)|(b`.
        build(&translate(regex)?)?;
        Self::compile_valid(regex)
    }

    /// Compiles an expression that [`TopicRegex::compile`] has accepted before.
    ///
    /// # Errors
    /// As [`TopicRegex::compile`].
    pub(super) fn compile_valid(regex: &str) -> Result<Self, ErrorCode> {
        build(&format!(r"\A(?:{})\z", translate(regex)?)).map(Self)
    }

    /// The names of all matching topics. Internal ones match only an expression that begins with `__`, because a program that
    /// processes every topic would process its own offsets.
    pub(super) fn matching<'i>(&self, image: &'i Image) -> impl Iterator<Item = &'i std::sync::Arc<str>> {
        let matches_internal = self
            .0
            .as_str()
            .trim_start_matches(r"\A")
            .trim_start_matches(['(', '?', ':', '^'])
            .starts_with("__");
        let names = image.names.keys().filter(move |name| matches_internal || !is_internal(name));
        names.filter(|name| self.0.is_match(name.as_bytes()))
    }
}

fn build(regex: &str) -> Result<Regex, ErrorCode> {
    // Topic names are ASCII, so that classes need no Unicode tables.
    let built = RegexBuilder::new(regex).unicode(false).size_limit(COMPILED_BYTES_MAX).build();
    built.map_err(|_| ErrorCode::INVALID_REGULAR_EXPRESSION)
}

/// Translates RE2's syntax to that of the `regex` crate, in which more characters have a meaning.
fn translate(mut rest: &str) -> Result<String, ErrorCode> {
    let mut translated = String::with_capacity(rest.len());
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (quoted, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            translated.push_str(&escape(quoted));
            rest = after;
            continue;
        }
        match next_token(&mut rest) {
            "[" => translate_class(&mut rest, &mut translated),
            "(" if has_unknown_flag(rest) => return Err(ErrorCode::INVALID_REGULAR_EXPRESSION),
            "{" if !is_repetition(rest) => translated.push_str(r"\{"),
            token => translated.push_str(&translate_escape(token)),
        }
    }
    Ok(translated)
}

/// Returns whether a group sets a flag that RE2 lacks. With `u`, a short expression takes seconds to compile.
fn has_unknown_flag(group: &str) -> bool {
    let flags = group.strip_prefix('?').unwrap_or_default();
    flags.trim_start_matches(['i', 'm', 's', 'U', '-']).starts_with(['u', 'x', 'R'])
}

/// Translates a class after its `[`. RE2 has neither nested classes nor set operations, and `-` outside of a range is literal.
fn translate_class(rest: &mut &str, translated: &mut String) {
    let item = |token: &str| if token.starts_with('\\') { translate_escape(token) } else { escape(token) };
    translated.push('[');
    if rest.starts_with('^') {
        translated.push_str(next_token(rest));
    }
    while !rest.is_empty() {
        let name =
            rest.strip_prefix("[:").map(|name| name.trim_start_matches(|c| matches!(c, '^' | 'a'..='z')));
        if let Some(after) = name.and_then(|end| end.strip_prefix(":]")) {
            translated.push_str(rest.split_at(rest.len() - after.len()).0);
            *rest = after;
        } else {
            let token = next_token(rest);
            translated.push_str(&item(token));
            let is_class = matches!(token.as_bytes(), [b'\\', name, ..] if b"dDsSwWpP".contains(name));
            if !is_class && rest.starts_with('-') && !rest.starts_with("-]") {
                translated.push_str(next_token(rest));
                translated.push_str(&item(next_token(rest)));
            }
        }
        if rest.starts_with(']') {
            return translated.push_str(next_token(rest));
        }
    }
}

/// Removes a character or an escape sequence from the start of `rest`.
fn next_token<'a>(rest: &mut &'a str) -> &'a str {
    let after = |count| rest.char_indices().nth(count).map(|(end, _)| end);
    let end = match rest.as_bytes() {
        [b'\\', b'p' | b'P' | b'x', b'{', ..] => rest.find('}').map(|brace| brace + 1),
        [b'\\', b'x', ..] => after(4),
        [b'\\', b'p' | b'P', ..] => after(3),
        [b'\\', ..] => after(2),
        _ => after(1),
    };
    let token;
    (token, *rest) = rest.split_at(end.unwrap_or(rest.len()));
    token
}

/// Returns whether the text after a `{` begins with `n}`, `n,}` or `n,m}`.
fn is_repetition(text: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let max = text.trim_start_matches(is_digit);
    text.starts_with(is_digit)
        && max.strip_prefix(',').unwrap_or(max).trim_start_matches(is_digit).starts_with('}')
}

/// Replaces a Unicode class by its characters in topic names. Other tokens are unchanged.
fn translate_escape(token: &str) -> String {
    let Some((kind @ (r"\p" | r"\P"), name)) = token.split_at_checked(2) else { return token.to_owned() };
    let name = name.strip_prefix('{').and_then(|name| name.strip_suffix('}')).unwrap_or(name);
    let negation = if (kind == r"\P") == name.starts_with('^') { "" } else { "^" };
    let characters = match name.strip_prefix('^').unwrap_or(name) {
        "L" | "Latin" => "a-zA-Z",
        "Ll" => "a-z",
        "Lu" => "A-Z",
        "N" | "Nd" => "0-9",
        "P" => r"._\-",
        "Pc" => "_",
        "Pd" => r"\-",
        "Po" => ".",
        _ => return token.to_owned(),
    };
    format!("[{negation}{characters}]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flags_of_re2_are_accepted() {
        for (regex, is_valid) in [("(?i)a", true), ("(?:u)", true), ("(?iu)a", false), ("(?x:a)", false)] {
            assert_eq!(TopicRegex::compile(regex).is_ok(), is_valid, "{regex}");
        }
    }

    #[test]
    fn an_expression_must_match_the_whole_name() {
        let is_match =
            |regex: &str, name: &str| TopicRegex::compile(regex).unwrap().0.is_match(name.as_bytes());
        assert!(is_match("a.*", "ab") && !is_match("a.*", "xab"));
        assert!(is_match("a|bc", "bc") && !is_match("a|bc", "abc"));
        assert!(is_match(r"\Qa.b\E-\d+", "a.b-12") && !is_match(r"\Qa.b\E-\d+", "axb-12"));
        assert!(is_match(r"(?i)ORDERS", "orders") && is_match(r"[[:alpha:]]\w", "o_"));
    }

    #[test]
    fn classes_and_braces_have_the_meaning_of_re2() {
        for (regex, matching, other) in [
            (r"t[\w-.]+", "ta-.", "t"),
            (r"[\d-a-z]+", "1-m", "A"),
            (r"\p{L}+\pN[\PL]\p{^Lu}", "aB1-x", "aB1-X"),
            (r"t{,3}|u{2,}", "uu", "tt"),
            (r"${env}.t|t", "t", "xt"),
            (r"[[a-z]", "b", "B"),
            (r"[a&&b][^]a-]", "ab", "a-"),
            (r"[\x61-\x{63}[:digit:]-]+", "b1-", "d"),
        ] {
            let TopicRegex(compiled) = TopicRegex::compile(regex).expect(regex);
            assert!(
                compiled.is_match(matching.as_bytes()) && !compiled.is_match(other.as_bytes()),
                "{regex}"
            );
        }
    }

    #[test]
    fn internal_topics_match_only_expressions_that_begin_with_their_prefix() {
        let mut image = Image::default();
        image.names.insert("__consumer_offsets".into(), crate::ids::TopicId::default());
        let count = |regex| TopicRegex::compile(regex).unwrap().matching(&image).count();
        assert_eq!([".*", "__cons.*", "(^__cons.*)"].map(count), [0, 1, 1]);
    }

    #[test]
    fn invalid_and_huge_expressions_are_rejected() {
        for regex in ["(", "[a-", "[]", r"\p{", "a)|(b", r"a\", "(((a{1000}){1000}){1000})", r"(?=a)"] {
            assert_eq!(
                TopicRegex::compile(regex).err(),
                Some(ErrorCode::INVALID_REGULAR_EXPRESSION),
                "{regex}"
            );
        }
    }
}
