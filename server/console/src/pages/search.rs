//! The search in a list that a view has whole.

use maud::{Markup, html};

use super::list;
use crate::{params::Params, ui};

/// The parameter `q`, which matches a part of a name in any case.
pub(super) struct Search<'a> {
    pub(super) text: &'a str,
    lowercase: String,
}

/// The search field of `path`, which keeps the order of its table and the parameters in `kept`.
pub(super) fn field(params: &Params, path: &str, label: &str, kept: &[&str]) -> Markup {
    ui::search(path, label, params.text("q"), &list::kept(params, kept))
}

impl<'a> Search<'a> {
    pub(super) fn new(params: &'a Params) -> Self {
        let text = params.text("q");
        Self { text, lowercase: text.trim().to_lowercase() }
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        self.lowercase.is_empty() || name.to_lowercase().contains(&self.lowercase)
    }

    /// As [`ui::empty`], unless the search may be the reason.
    pub(super) fn empty(&self, title: &str, body: impl maud::Render) -> Markup {
        if self.lowercase.is_empty() {
            return ui::empty(title, body);
        }
        ui::empty("No matches", html! { "No name contains " code { (ui::text(self.text)) } "." })
    }
}
