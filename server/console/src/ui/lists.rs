//! Search and paging. Their state is in the URL, as `q` and `page`.

use std::ops::Range;

use maud::{Markup, html};

use super::format::number;
use super::forms::hidden;

/// Keeps a page small, and limits the details that a view requests.
const PAGE_ROWS: usize = 50;

/// A path with an encoded query.
pub fn url(path: &str, query: &[(&str, &str)]) -> String {
    if query.is_empty() {
        return path.to_owned();
    }
    format!("{path}?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish())
}

/// A search field that leads to the first page of `path`, with the parameters in `kept`.
pub fn search(path: &str, label: &str, query: &str, kept: &[(&str, &str)]) -> Markup {
    html! {
        form.search role="search" action=(path) {
            @for (name, value) in kept { (hidden(name, value)) }
            input type="search" name="q" value=(query) placeholder=(label) aria-label=(label)
                aria-keyshortcuts="/" autocomplete="off" autocapitalize="off" spellcheck="false";
            kbd aria-hidden="true" { "/" }
        }
    }
}

/// One page of a list.
pub struct Paging {
    /// Counts from 1.
    page: usize,
    total: usize,
}

impl Paging {
    /// A page beyond the end is the last one, because a list may shrink while it is open.
    pub fn new(page: Option<&str>, total: usize) -> Self {
        let page: usize = page.and_then(|page| page.parse().ok()).unwrap_or(1);
        Self { page: page.min(total.div_ceil(PAGE_ROWS)).max(1), total }
    }

    /// The indexes of the rows on this page.
    pub fn range(&self) -> Range<usize> {
        (self.page - 1) * PAGE_ROWS..self.total.min(self.page * PAGE_ROWS)
    }

    pub fn slice<'a, T>(&self, all: &'a [T]) -> &'a [T] {
        all.get(self.range()).unwrap_or_default()
    }

    /// The position and the links to the adjacent pages, if there are any.
    pub fn links(&self, path: &str, kept: &[(&str, &str)]) -> Markup {
        let Range { start, end } = self.range();
        let href = |page: usize| url(path, &[kept, &[("page", &page.to_string())]].concat());
        html! {
            @if self.total > PAGE_ROWS {
                nav.paging aria-label="Pages" {
                    span { (number(start + 1)) "–" (number(end)) " of " (number(self.total)) }
                    a.button rel="prev" href=[(self.page > 1).then(|| href(self.page - 1))] { "Previous" }
                    a.button rel="next" href=[(end < self.total).then(|| href(self.page + 1))] { "Next" }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_contain_every_row_once() {
        for total in 0..=151_usize {
            let all: Vec<_> = (0..total).collect();
            let pages =
                (1..=total.div_ceil(50).max(1)).map(|page| Paging::new(Some(&page.to_string()), total));
            assert_eq!(pages.flat_map(|page| page.slice(&all)).copied().collect::<Vec<_>>(), all);
        }
    }

    #[test]
    fn an_invalid_page_is_the_first_or_the_last() {
        let pages = ["", "0", "-1", "x", "4", "18446744073709551615"];
        assert_eq!(pages.map(|page| Paging::new(Some(page), 101).page), [1, 1, 1, 1, 3, 3]);
    }

    #[test]
    fn links_keep_the_search() {
        let html = Paging::new(None, 51).links("/groups", &[("q", "../a&b #")]).0;
        assert!(html.contains(r#"href="/groups?q=..%2Fa%26b+%23&amp;page=2""#), "{html}");
        assert_eq!(html.matches("href").count(), 1);
    }
}
