//! Renders the Markdown of the manual. The parser's own renderer would pass HTML through, and write `style` attributes.

use maud::{Markup, html};
use pulldown_cmark::{Event, HeadingLevel, Tag};

use super::manual::Reference;

type Events<'a> = dyn Iterator<Item = Event<'static>> + 'a;

/// Renders events of `page` up to the end of the enclosing element.
pub(super) fn render(page: &str, events: &mut Events<'_>) -> Markup {
    html! {
        @while let Some(event) = events.next().filter(|event| !matches!(event, Event::End(_))) {
            @match event {
                Event::Start(Tag::TableHead) => { thead { tr {
                    @while let Some(Event::Start(_)) = events.next() { th scope="col" { (render(page, events)) } }
                } } }
                Event::Start(tag) => { (element(page, &tag, render(page, events))) }
                Event::Text(text) => { (&*text) }
                Event::Code(text) => { code { (&*text) } }
                _ => { " " }
            }
        }
    }
}

fn element(page: &str, tag: &Tag<'_>, content: Markup) -> Markup {
    match tag {
        Tag::Paragraph => html! { p { (content) } },
        Tag::Heading { level: HeadingLevel::H2, .. } => html! { h2 { (content) } },
        Tag::Heading { .. } => html! { h3 { (content) } },
        Tag::CodeBlock(_) => html! { pre { code { (content) } } },
        Tag::List(Some(first)) => html! { ol start=(first) { (content) } },
        Tag::List(None) => html! { ul { (content) } },
        Tag::Item => html! { li { (content) } },
        Tag::Table(_) => html! { div.table { table { (content) } } },
        Tag::TableRow => html! { tr { (content) } },
        Tag::TableCell => html! { td { (content) } },
        Tag::Emphasis => html! { em { (content) } },
        Tag::Strong => html! { strong { (content) } },
        Tag::Link { dest_url, .. } => match Reference::resolve(page, dest_url) {
            Some(target) => html! { a href=(target.url()) { (content) } },
            None => html! { (content) " (" code { (&**dest_url) } ")" },
        },
        _ => content,
    }
}

#[cfg(test)]
mod tests {
    use pulldown_cmark::{Options, Parser};

    use super::*;

    #[test]
    fn links_stay_in_the_console_and_markup_stays_text() {
        for (source, expected) in [
            ("[a](#b)", r#"<p><a href="/runbook?page=tls&amp;section=b">a</a></p>"#),
            ("[a](metrics.md)", "<p>a (<code>metrics.md</code>)</p>"),
            ("2. `<b>`<i>", r#"<ol start="2"><li><code>&lt;b&gt;</code> </li></ol>"#),
            ("|a|\n|-:|\n|b|", r#"<th scope="col">a</th></tr></thead><tr><td>b</td></tr></table></div>"#),
        ] {
            let html = render("tls", &mut Parser::new_ext(source, Options::ENABLE_TABLES)).0;
            assert!(html.ends_with(expected), "{html}");
        }
    }
}
