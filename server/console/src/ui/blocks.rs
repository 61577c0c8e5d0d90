//! Cards, tiles, badges and the other small components.

use maud::{Markup, PreEscaped, Render, html};

use super::user_text::{is_invisible_in_block, message, plain, text, text_block};

/// Linux accepts no longer argument.
const COMMAND_BYTES_MAX: usize = 128 << 10;

/// The colour of a component. Its text must carry the same meaning.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Tone {
    Neutral,
    Info,
    Good,
    Warning,
    Danger,
}

impl Tone {
    fn class(self) -> &'static str {
        match self {
            Self::Neutral => "neutral",
            Self::Info => "info",
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Danger => "danger",
        }
    }
}

pub fn card(title: &str, body: impl Render) -> Markup {
    card_with(title, "", body)
}

/// A card with buttons or badges beside its title.
pub fn card_with(title: &str, actions: impl Render, body: impl Render) -> Markup {
    html! {
        section.card.stack aria-label=(plain(title)) {
            @if !title.is_empty() { header { h2 { (text(title)) } div.toolbar { (actions) } } }
            (body)
        }
    }
}

/// Places cards side by side if the screen is wide enough.
pub fn columns(cards: impl Render) -> Markup {
    html! { div.columns { (cards) } }
}

/// A row of [`stat`] tiles.
pub fn stats(tiles: &[Markup]) -> Markup {
    html! { dl.stats { @for tile in tiles { (tile) } } }
}

pub fn stat(label: &str, value: impl Render, hint: impl Render, tone: Tone) -> Markup {
    html! { div.stat.(tone.class()) { dt { (label) } dd.value { (value) } dd.hint { (hint) } } }
}

/// A [`stat`] without a colour.
pub(crate) fn tile(label: &str, value: impl Render, hint: impl Render) -> Markup {
    stat(label, value, hint, Tone::Neutral)
}

/// A list of labels and values.
pub fn facts(facts: &[(&str, Markup)]) -> Markup {
    html! { dl.facts { @for (label, value) in facts { dt { (text(label)) } dd { (value) } } } }
}

pub fn badge(tone: Tone, label: &str) -> Markup {
    html! { span.badge.(tone.class()) { (plain(label)) } }
}

pub fn muted(content: impl Render) -> Markup {
    html! { span.muted { (content) } }
}

/// Stands for a value that does not exist or is unknown.
pub fn absent() -> Markup {
    muted("–")
}

pub(crate) fn or_absent(value: Option<impl Render>) -> Markup {
    value.map_or_else(absent, |value| value.render())
}

pub fn notice(tone: Tone, body: impl Render) -> Markup {
    html! { div.notice.(tone.class()) { (body) } }
}

/// The error of an action or of a whole page.
pub fn failure(error: &str) -> Markup {
    html! { div.notice.danger role="alert" { (message(error)) } }
}

/// Stands for a part of a page whose request failed or was not authorized.
pub fn unavailable(error: &str) -> Markup {
    notice(Tone::Warning, html! { strong { "Not available: " } (message(error)) })
}

/// Stands for a list without entries. The body explains how to add one.
pub fn empty(title: &str, body: impl Render) -> Markup {
    html! { div.empty { h2 { (text(title)) } div { (body) } } }
}

/// A bar with its percentage. The label is for screen readers.
pub fn progress(label: &str, fraction: f64, tone: Tone) -> Markup {
    // Rounded down, so that 100 % means complete. The cast turns the NaN of 0 / 0 into 0.
    let percent = (fraction.clamp(0.0, 1.0) * 100.0 + 1e-9) as u8;
    html! {
        span.progress.(tone.class()) {
            progress max="100" value=(percent) aria-label=(plain(label)) {}
            span aria-hidden="true" { (percent) " %" }
        }
    }
}

/// A command line. It has a copy button unless it is cut or escaped, which makes it a different command.
pub fn command(line: &str) -> Markup {
    let is_exact = line.len() <= COMMAND_BYTES_MAX && !line.contains(is_invisible_in_block);
    html! {
        div.command {
            @if is_exact {
                pre { code { @for word in line.split_inclusive(' ') { (command_word(word)) } } }
                button type="button" data-copy aria-live="polite" { "Copy" }
            } @else {
                (text_block(line, COMMAND_BYTES_MAX))
            }
        }
    }
}

fn command_word(word: &str) -> Markup {
    let (option, space) = word.split_at(word.trim_end().len());
    let is_option = option.starts_with('-') && option.bytes().all(|c| c == b'-' || c.is_ascii_lowercase());
    html! { @if is_option { span.option { (option) } (space) } @else { (word) } }
}

/// Events or steps, each with a title and a detail.
pub fn timeline(entries: &[(Tone, Markup, Markup)]) -> Markup {
    html! {
        ol.timeline {
            @for (tone, title, detail) in entries { li.(tone.class()) { div { (title) } div.hint { (detail) } } }
        }
    }
}

/// A link to an action. [`Tone::Info`] marks the main action of a page.
pub fn button(href: &str, label: &str, tone: Tone) -> Markup {
    html! { a.button.(tone.class()) href=(href) { (label) } }
}

/// Removes each [`button`] whose path `is_removed`. Text from users is escaped, so it cannot contain the tags.
pub(super) fn without_buttons(markup: &Markup, is_removed: &dyn Fn(&str) -> bool) -> Markup {
    let kept = markup.0.split_inclusive("</a>").map(|part| {
        let Some((before, button)) = part.rsplit_once("<a class=\"button") else { return part };
        let path = button.split_once(" href=\"").and_then(|(_, href)| href.split(['?', '"']).next());
        if path.is_some_and(is_removed) { before } else { part }
    });
    PreEscaped(kept.collect())
}

/// Links to the views of one subject: label, URL, and `true` for the current one.
pub fn tabs(tabs: &[(&str, String, bool)]) -> Markup {
    html! {
        nav.tabs aria-label="Views" {
            @for (label, href, is_current) in tabs {
                a href=(href) aria-current=[is_current.then_some("page")] { (label) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_progress_is_100_percent() {
        for (fraction, percent) in [(f64::NAN, 0), (-1.0, 0), (0.29, 29), (0.999, 99), (7.0, 100)] {
            assert!(progress("", fraction, Tone::Info).0.contains(&format!(">{percent} %<")), "{fraction}");
        }
    }

    #[test]
    fn only_the_buttons_of_a_path_are_removed() {
        let name = r#"<a class="button" href="/a">"#;
        let kept = html! { (name) a href="/b" { (name) } (button("/ab?x=/a", "B", Tone::Info)) };
        let all = html! { (button("/a", "A", Tone::Info)) (kept) (button("/a?b=c", "A", Tone::Danger)) "." };
        assert_eq!(without_buttons(&all, &|path| path == "/a").0, kept.0 + ".");
    }

    #[test]
    fn a_command_that_is_not_shown_exactly_has_no_copy_button() {
        let lines = ["echo 'a\nb'", "echo '\x1b'", &"a".repeat(COMMAND_BYTES_MAX + 1)];
        assert_eq!(lines.map(|line| command(line).0.contains("data-copy")), [true, false, false]);
    }
}
