//! Text from users: limited in length, with invisible characters in Rust's notation, and isolated from the direction of
//! the text around it.

use maud::{Markup, Render, html};
use quorate_client::terminal::escape::is_control;

use super::format::size;

/// The longest topic name, of 249 characters, is shown whole.
const NAME_CHARS_MAX: usize = 256;
/// Enough for a few sentences that quote several names.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// A name or a short value.
pub fn text(text: &str) -> Markup {
    text_cut(text, NAME_CHARS_MAX)
}

/// Like [`text`], with another limit.
pub fn text_cut(text: &str, chars_max: usize) -> Markup {
    let shown = prefix(text, chars_max);
    html! { bdi { (visible(shown, is_invisible)) } (cut_notice(shown, text)) }
}

/// Preformatted text, which keeps its line feeds and tabs.
pub fn text_block(text: &str, chars_max: usize) -> Markup {
    let shown = prefix(text, chars_max);
    html! { pre { code { (visible(shown, is_invisible_in_block)) } (cut_notice(shown, text)) } }
}

/// A link whose label is a name.
pub fn link(href: &str, label: &str) -> Markup {
    html! { a href=(href) { @if label.is_empty() { i { "empty name" } } @else { (text(label)) } } }
}

/// An error or a result, which may quote text from users.
pub fn message(text: &str) -> Markup {
    text_cut(text, MESSAGE_CHARS_MAX)
}

/// Like [`text`], for places that cannot contain elements: attributes, options and the title.
pub fn plain(text: &str) -> String {
    let shown = prefix(text, NAME_CHARS_MAX);
    let mut plain = String::new();
    for c in shown.chars() {
        if is_invisible(c) { plain.extend(c.escape_default()) } else { plain.push(c) }
    }
    if shown.len() < text.len() {
        plain.push('…');
    }
    plain
}

pub(super) fn is_invisible_in_block(c: char) -> bool {
    is_invisible(c) && !matches!(c, '\n' | '\t')
}

/// Includes direction marks and spaces without width, with which two names look the same. Joiners are part of words
/// and emoji.
pub fn is_invisible(c: char) -> bool {
    is_control(c)
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}')
}

fn prefix(text: &str, chars_max: usize) -> &str {
    if text.len() <= chars_max {
        return text;
    }
    text.char_indices().nth(chars_max).map_or(text, |(end, _)| text.split_at(end).0)
}

/// Marks the escapes, which distinguishes a line feed from a backslash followed by `n`.
fn visible(mut text: &str, is_escaped: fn(char) -> bool) -> Markup {
    let mut markup = Markup::default();
    while let Some(start) = text.find(is_escaped) {
        let (printable, rest) = text.split_at(start);
        let (controls, rest) = rest.split_at(rest.find(|c| !is_escaped(c)).unwrap_or(rest.len()));
        html! { (printable) span.control { (controls.escape_default()) } }.render_to(&mut markup.0);
        text = rest;
    }
    text.render_to(&mut markup.0);
    markup
}

fn cut_notice(shown: &str, whole: &str) -> Markup {
    html! { @if shown.len() < whole.len() { span.cut { "… cut, " (size(whole.len())) " in total" } } }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn control_characters_are_marked_and_a_block_keeps_its_lines() {
        assert_eq!(text("<ä\n\u{202e}>").0, r#"<bdi>&lt;ä<span class="control">\n\u{202e}</span>&gt;</bdi>"#);
        assert_eq!(text_block("\n\ta", 3).0, "<pre><code>\n\ta</code></pre>");
    }

    #[test]
    fn ten_megabytes_are_cut_with_a_notice() {
        let html = text_cut(&"ä".repeat(5 << 20), 2).0;
        assert_eq!(html, r#"<bdi>ää</bdi><span class="cut">… cut, 10 MiB in total</span>"#);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_text_stays_text(
            input in "([<>&\"\\x00-\\x1f\u{9b}\u{200f}\u{202e}\u{2067}]|</bdi>|&lt;|.){0,30}",
            chars_max in 0..60_usize,
        ) {
            let html = text_cut(&input, chars_max).0;
            let (shown, notice) = html.strip_prefix("<bdi>").unwrap().split_once("</bdi>").unwrap();
            assert_eq!(notice.is_empty(), input.chars().count() <= chars_max);
            let shown = shown.replace(r#"<span class="control">"#, "").replace("</span>", "");
            assert!(!shown.contains(|c: char| c.is_control() || "<>\"\u{200f}\u{202e}\u{2067}".contains(c)));
            assert_eq!(shown, plain(&input.chars().take(chars_max).collect::<String>()).render().0);
        }
    }
}
