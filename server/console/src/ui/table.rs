//! Tables. On a phone, each row of a wide table becomes a block in which the cells have labels.

use maud::{Markup, Render, html};

/// More columns do not fit on a phone.
const NARROW_COLUMNS_MAX: usize = 3;

pub struct Table<'a> {
    label: &'a str,
    /// The title and the class of each column.
    columns: Vec<(&'a str, Option<&'static str>)>,
    /// By column; empty for a table that does not sort.
    links: Vec<Option<SortLink>>,
    rows: Vec<Markup>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Order {
    Ascending,
    Descending,
}

/// The link in the title of a column.
pub(crate) struct SortLink {
    pub(crate) url: String,
    /// The id of the title that the table is sorted by. The next page scrolls to it, and gives it the focus.
    pub(crate) anchor: &'static str,
    /// `None` unless the table is sorted by this column.
    pub(crate) order: Option<Order>,
}

impl<'a> Table<'a> {
    /// A column whose title begins with `#` holds numbers, and one without a title holds buttons. The label is for
    /// screen readers.
    pub fn new(label: &'a str, titles: &[&'a str]) -> Self {
        let columns = titles.iter().map(|&title| match title.strip_prefix('#') {
            Some(title) => (title, Some("numeric")),
            None => (title, title.is_empty().then_some("buttons")),
        });
        Self { label, columns: columns.collect(), links: Vec::new(), rows: Vec::new() }
    }

    pub(crate) fn sortable(self, links: impl Iterator<Item = Option<SortLink>>) -> Self {
        Self { links: links.collect(), ..self }
    }

    /// Appends a row. Its first cell and its button identify it when the page is updated.
    pub fn row(&mut self, cells: &[&dyn Render]) {
        debug_assert_eq!(cells.len(), self.columns.len(), "cells in a row of {}", self.label);
        self.rows.push(html! {
            tr { @for (cell, (title, class)) in cells.iter().zip(&self.columns) {
                td class=[class] data-label=(title) { (cell) }
            } }
        });
    }

    /// Renders the table, or `empty` if it has no rows.
    pub fn or(&self, empty: impl Render) -> Markup {
        if self.rows.is_empty() { empty.render() } else { self.render() }
    }
}

impl Render for Table<'_> {
    fn render(&self) -> Markup {
        html! {
            div.table.wide[self.columns.len() > NARROW_COLUMNS_MAX] {
                table aria-label=(self.label) {
                    thead { tr { @for (index, (title, class)) in self.columns.iter().enumerate() {
                        (heading(title, *class, self.links.get(index).and_then(Option::as_ref)))
                    } } }
                    tbody { @for row in &self.rows { (row) } }
                }
            }
        }
    }
}

fn heading(title: &str, class: Option<&str>, link: Option<&SortLink>) -> Markup {
    let order = link.and_then(|link| link.order).map(|order| match order {
        Order::Ascending => "ascending",
        Order::Descending => "descending",
    });
    html! {
        th scope="col" class=[class] aria-label=[title.is_empty().then_some("Actions")] aria-sort=[order] {
            @if let Some(SortLink { url, anchor, .. }) = link {
                a id=[order.and(Some(anchor))] href={ (url) "#" (anchor) } { (title) }
            } @else {
                (title)
            }
        }
    }
}
