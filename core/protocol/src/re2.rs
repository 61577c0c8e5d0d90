//! Regular expressions of requests, in RE2's syntax. They are matched in linear time.

use regex::{
    bytes::{Regex, RegexBuilder},
    escape,
};

use super::errors::ErrorCode;

/// The maximum size of a compiled expression. A long alternation of topic names takes some hundred KiB. Larger ones would
/// delay the other groups of the coordinator.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Compiles an expression that must match a whole text.
///
/// # Errors
/// INVALID_REGULAR_EXPRESSION, also if the compiled expression is too large.
pub fn compile(regex: &str) -> Result<Regex, ErrorCode> {
    // The anchors alone would make a valid expression of `a)|(b`.
    build(&translate(regex)?)?;
    compile_valid(regex)
}

/// Compiles an expression that [`compile`] has accepted before.
///
/// # Errors
/// As [`compile`].
pub fn compile_valid(regex: &str) -> Result<Regex, ErrorCode> {
    build(&format!(r"\A(?:{})\z", translate(regex)?))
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
#[path = "re2_test.rs"]
mod tests;
