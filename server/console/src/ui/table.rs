//! Tables. On a phone, each row of a wide table becomes a block in which the cells have labels.

use maud::{Markup, Render, html};

/// More columns do not fit on a phone.
const NARROW_COLUMNS_MAX: usize = 3;

pub struct Table<'a> {
    label: &'a str,
    /// The title and the class of each column.
    columns: Vec<(&'a str, Option<&'static str>)>,
    rows: Vec<Markup>,
}

impl<'a> Table<'a> {
    /// A column whose title begins with `#` holds numbers, and one without a title holds buttons. The label is for
    /// screen readers.
    pub fn new(label: &'a str, titles: &[&'a str]) -> Self {
        let columns = titles.iter().map(|&title| match title.strip_prefix('#') {
            Some(title) => (title, Some("numeric")),
            None => (title, title.is_empty().then_some("buttons")),
        });
        Self { label, columns: columns.collect(), rows: Vec::new() }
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
                    thead { tr { @for (title, class) in &self.columns {
                        th scope="col" class=[class] aria-label=[title.is_empty().then_some("Actions")] { (title) }
                    } } }
                    tbody { @for row in &self.rows { (row) } }
                }
            }
        }
    }
}
