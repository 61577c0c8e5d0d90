//! The content of a page, divided into the regions that a stream updates.

use axum::http::StatusCode;
use maud::{Markup, Render, html};

use super::blocks::{Tone, failure, notice, without_buttons};
use super::section::Section;
use super::user_text::{link, text};

/// The result of a view: a heading, and parts from top to bottom.
#[derive(Default)]
pub struct Page {
    pub(super) section: Option<Section>,
    pub(super) title: String,
    pub(super) assets: Vec<&'static str>,
    pub(super) is_read_only: bool,
    pub(crate) status: StatusCode,
    crumbs: Vec<Markup>,
    lead: Markup,
    actions: Markup,
    /// Live parts have the id of their region.
    parts: Vec<(Option<&'static str>, Markup)>,
}

impl Page {
    /// The title may be text from users. A page that is not named like its section links to it.
    pub fn new(section: Section, title: &str) -> Self {
        let (label, path) = section.link();
        let crumbs = if title == label { Vec::new() } else { vec![link(path, label)] };
        Self { section: Some(section), title: title.to_owned(), crumbs, ..Self::default() }
    }

    /// Adds a breadcrumb between the section and the title.
    pub fn crumb(mut self, label: &str, href: &str) -> Self {
        self.crumbs.push(link(href, label));
        self
    }

    /// Sets the line below the title.
    pub fn lead(mut self, lead: impl Render) -> Self {
        self.lead = lead.render();
        self
    }

    /// Sets the buttons beside the title.
    pub fn actions(mut self, actions: impl Render) -> Self {
        self.actions = actions.render();
        self
    }

    /// Adds a script or a style sheet that only this page needs.
    pub fn asset(mut self, name: &'static str) -> Self {
        self.assets.push(name);
        self
    }

    /// Appends a part that rarely changes.
    pub fn fixed(mut self, part: impl Render) -> Self {
        self.parts.push((None, part.render()));
        self
    }

    /// Appends a region, which a stream sends separately when it changes.
    pub fn live(mut self, id: &'static str, part: impl Render) -> Self {
        self.parts.push((Some(id), part.render()));
        self
    }

    /// Puts a warning above the parts, unless the page has the details itself.
    pub fn without_controller(mut self) -> Self {
        if !matches!(self.section, Some(Section::Overview | Section::Consensus)) {
            self.parts.insert(0, (Some("no-controller"), no_controller()));
        }
        self
    }

    /// Appends the explanation of a missing permission, which stands for the whole content.
    pub(crate) fn denial(self, part: impl Render) -> Self {
        Self { status: StatusCode::FORBIDDEN, ..self.fixed(part) }
    }

    /// Puts a warning above the parts if there are brokers whose data is missing.
    pub(crate) fn with_unresponsive(mut self, brokers: &[i32]) -> Self {
        let names = Vec::from_iter(brokers.iter().map(i32::to_string)).join(", ");
        let (finding, owner) = match brokers {
            [] => return self,
            [_] => (format!("Broker {names} does not respond: "), "its"),
            _ => (format!("Brokers {names} do not respond: "), "their"),
        };
        let (label, path) = Section::Overview.link();
        let warning =
            html! { strong { (finding) } (owner) " data is missing on this page · " (link(path, label)) };
        self.parts.insert(0, (Some("unresponsive"), notice(Tone::Warning, warning)));
        self
    }

    /// Marks the document, and removes the buttons that lead to the path of an action.
    pub(crate) fn read_only(mut self, is_action: &dyn Fn(&str) -> bool) -> Self {
        for part in self.parts.iter_mut().map(|(_, part)| part).chain([&mut self.actions]) {
            *part = without_buttons(part, is_action);
        }
        Self { is_read_only: true, ..self }
    }

    pub fn is_live(&self) -> bool {
        self.parts.iter().any(|(id, _)| id.is_some())
    }

    /// The id and the HTML of each region. The first is the page itself with the other regions left empty, so that
    /// regions can appear and disappear while it is open.
    pub fn regions(&self) -> Vec<(&'static str, String)> {
        let mut regions = vec![("page", self.content(false).0)];
        regions.extend(self.parts.iter().filter_map(|(id, part)| Some(((*id)?, part.0.clone()))));
        regions
    }

    pub(super) fn content(&self, fills_regions: bool) -> Markup {
        html! {
            header.heading {
                div {
                    @if !self.crumbs.is_empty() {
                        nav.crumbs aria-label="Breadcrumbs" { @for crumb in &self.crumbs { span { (crumb) } } }
                    }
                    h1 { (text(&self.title)) }
                    div.lead { (self.lead) }
                }
                div.toolbar { (self.actions) }
            }
            @for (id, part) in &self.parts {
                div.stack data-region=[id] { @if fills_regions || id.is_none() { (part) } }
            }
        }
    }
}

pub fn no_controller() -> Markup {
    let (label, path) = Section::Consensus.link();
    let warning = html! {
        strong { "No active controller: " } "this page may be out of date · " (link(path, label))
    };
    notice(Tone::Danger, warning)
}

/// Stands for a view that has failed or does not exist.
pub fn error_page(title: &str, message: &str) -> Page {
    Page { title: title.to_owned(), ..Page::default() }.fixed(failure(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_in_a_region_changes_no_other() {
        let regions =
            |lag: i32| Page::new(Section::Groups, "g").live("lag", lag).live("members", 1).regions();
        let changed: Vec<_> = regions(2).into_iter().filter(|region| !regions(1).contains(region)).collect();
        assert_eq!(changed, [("lag", "2".to_owned())]);
    }
}
