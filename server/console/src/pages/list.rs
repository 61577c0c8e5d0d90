//! Searches, sorts, pages and renders the rows of a table. The state is in the URL: `sort=lag` ascends, and `sort=-lag` descends.

use maud::{Markup, Render, html};

use crate::{
    params::Params,
    ui::{self, Order, Paging, SortLink, Table, Tone},
};

/// The parameter of a page's main table. That of another table ends with it.
pub(super) const SORT: &str = "sort";
/// Limits the rows for which a page sends requests in order to sort them.
pub(super) const COMPARED_ROWS_MAX: usize = 20_000;
/// The groups or ids in one such request. The console serves other visitors between two.
pub(super) const ROWS_PER_REQUEST: usize = 200;

/// All rows of a table. Adding the column that the URL selects sorts them, and equal rows keep their order.
pub(super) struct List<'a, T> {
    rows: Vec<T>,
    /// The number of rows on all pages, if `rows` has only one page.
    total: Option<usize>,
    params: &'a Params,
    /// The parameters that the links keep.
    kept: &'a [&'a str],
    parameter: &'static str,
    columns: Vec<Column<'a, T>>,
    /// The title of the column that the rows are sorted by.
    sorted: Option<(&'static str, Order)>,
    /// The columns that are added now need a request for their values.
    adds_details: bool,
    is_sorted_by_detail: bool,
}

struct Column<'a, T> {
    /// As for [`Table::new`].
    title: &'static str,
    sorts: bool,
    cell: Box<dyn Fn(&T) -> Markup + 'a>,
}

impl<'a, T> List<'a, T> {
    pub(super) fn new(params: &'a Params, kept: &'a [&'a str], rows: impl IntoIterator<Item = T>) -> Self {
        Self {
            rows: Vec::from_iter(rows),
            total: None,
            params,
            kept,
            parameter: SORT,
            columns: Vec::new(),
            sorted: None,
            adds_details: false,
            is_sorted_by_detail: false,
        }
    }

    /// Selects another parameter than [`SORT`], before the first column.
    pub(super) fn parameter(self, parameter: &'static str) -> Self {
        Self { parameter, ..self }
    }

    /// Declares that a broker has selected the page, from `total` rows.
    pub(super) fn page_of(self, total: Option<usize>) -> Self {
        Self { total, ..self }
    }

    /// A column that sorts by a value, and renders it with `show`.
    pub(super) fn column<K: Ord, R: Render>(
        self,
        title: &'static str,
        value: impl Fn(&T) -> K + Copy + 'a,
        show: impl Fn(K) -> R + 'a,
    ) -> Self {
        self.optional(title, move |row| Some(value(row)), show)
    }

    /// A column by which the rows ascend unless the URL selects another.
    pub(super) fn initial<K: Ord, R: Render>(
        mut self,
        title: &'static str,
        value: impl Fn(&T) -> K + Copy + 'a,
        show: impl Fn(K) -> R + 'a,
    ) -> Self {
        if self.sorted.is_none() {
            self.sort(title, Order::Ascending, &|row| Some(value(row)));
        }
        self.column(title, value, show)
    }

    /// A column with unknown values.
    pub(super) fn optional<K: Ord, R: Render>(
        self,
        title: &'static str,
        value: impl Fn(&T) -> Option<K> + Copy + 'a,
        show: impl Fn(K) -> R + 'a,
    ) -> Self {
        self.cell(title, move |row| ui::or_absent(value(row).map(&show))).sorted_by(value)
    }

    /// A column that is rendered from the whole row. It does not sort without [`List::sorted_by`].
    pub(super) fn cell<R: Render>(mut self, title: &'static str, cell: impl Fn(&T) -> R + 'a) -> Self {
        self.columns.push(Column { title, sorts: false, cell: Box::new(move |row| cell(row).render()) });
        self
    }

    /// Lets the last column sort. Unknown keys come last in both orders.
    pub(super) fn sorted_by<K: Ord>(mut self, key: impl Fn(&T) -> Option<K>) -> Self {
        let Some(column) = self.columns.last_mut() else { return self };
        column.sorts = true;
        let title = column.title;
        if let Some(order) = self.requested(title) {
            self.sort(title, order, &key);
            self.is_sorted_by_detail = self.adds_details;
        }
        self
    }

    /// Declares whether the values of the further columns need a request: see [`List::to_describe`].
    pub(super) fn details(self, adds_details: bool) -> Self {
        Self { adds_details, ..self }
    }

    fn sort<K: Ord>(&mut self, title: &'static str, order: Order, key: &dyn Fn(&T) -> Option<K>) {
        let indexes = sorted_indexes(&Vec::from_iter(self.rows.iter().map(key)), order);
        let mut rows = Vec::from_iter(self.rows.drain(..).map(Some));
        self.rows.extend(indexes.into_iter().filter_map(|index| rows.get_mut(index)?.take()));
        self.sorted = Some((title, order));
    }

    /// The rows whose details are needed: all if these decide the order, and otherwise those of the page. A view makes the
    /// list without details for this, and again with them.
    pub(super) fn to_describe(&self) -> &[T] {
        if self.is_sorted_by_detail {
            self.rows.get(..COMPARED_ROWS_MAX).unwrap_or(&self.rows)
        } else {
            self.page()
        }
    }

    pub(super) fn is_sorted_by_detail(&self) -> bool {
        self.is_sorted_by_detail
    }

    pub(super) fn all(&self) -> &[T] {
        &self.rows
    }

    pub(super) fn page(&self) -> &[T] {
        if self.total.is_some() { &self.rows } else { self.paging().slice(&self.rows) }
    }

    /// The table of the page or else `empty`, and the links to the other pages.
    pub(super) fn paged(&self, label: &'static str, empty: impl Render) -> Markup {
        html! { (self.table(label, self.page()).or(empty)) (self.links()) }
    }

    /// A table of `rows`, whose titles are links that sort. The first click on numbers shows the largest.
    pub(super) fn table(&self, label: &'static str, rows: &[T]) -> Table<'static> {
        let others = kept(self.params, self.kept).into_iter().filter(|(name, _)| *name != self.parameter);
        let others = Vec::from_iter(others);
        let link = |title: &'static str| {
            let order = self.sorted.filter(|(sorted, _)| *sorted == title).map(|(_, order)| order);
            let descends = order.map_or(title.starts_with('#'), |order| order == Order::Ascending);
            let value = format!("{}{}", if descends { "-" } else { "" }, name(title));
            let url = ui::url("", &[&others[..], &[(self.parameter, &value)]].concat());
            SortLink { url, anchor: self.parameter, order }
        };
        let titles = Vec::from_iter(self.columns.iter().map(|column| column.title));
        let links = self.columns.iter().map(|column| column.sorts.then(|| link(column.title)));
        let mut table = Table::new(label, &titles).sortable(links);
        for row in rows {
            let cells = Vec::from_iter(self.columns.iter().map(|column| (column.cell)(row)));
            table.row(&Vec::from_iter(cells.iter().map(|cell| cell as &dyn Render)));
        }
        table
    }

    /// The links to the adjacent pages.
    pub(super) fn links(&self) -> Markup {
        html! {
            (self.paging().links("", &kept(self.params, self.kept)))
            @if self.is_sorted_by_detail && self.total.unwrap_or(self.rows.len()) > COMPARED_ROWS_MAX { (too_long()) }
        }
    }

    fn paging(&self) -> Paging {
        Paging::new(self.params.get("page"), self.total.unwrap_or(self.rows.len()))
    }

    fn requested(&self, title: &str) -> Option<Order> {
        let value = self.params.text(self.parameter);
        let (column, order) =
            value.strip_prefix('-').map_or((value, Order::Ascending), |column| (column, Order::Descending));
        (column == name(title)).then_some(order)
    }
}

/// Returns the indexes of `keys` in their order. The sort is compiled once for each type of key, and not for each column.
fn sorted_indexes<K: Ord>(keys: &[Option<K>], order: Order) -> Vec<usize> {
    let mut indexed = Vec::from_iter(keys.iter().enumerate());
    indexed.sort_by(|(_, left), (_, right)| match (left, right, order) {
        (Some(left), Some(right), Order::Ascending) => left.cmp(right),
        _ => right.cmp(left),
    });
    indexed.into_iter().map(|(index, _)| index).collect()
}

/// The parameters of `names` and those that sort, for a link or a search that stays in the view.
pub(super) fn kept<'a>(params: &'a Params, names: &[&str]) -> Vec<(&'a str, &'a str)> {
    params.pairs().filter(|(name, _)| names.contains(name) || name.ends_with(SORT)).collect()
}

pub(super) fn too_long() -> Markup {
    let limit = ui::number(COMPARED_ROWS_MAX);
    ui::notice(Tone::Warning, format!("Only the first {limit} names are sorted. Search to select fewer."))
}

/// The key of a rate or a fraction. The bits of numbers that are not negative have their order.
pub(super) fn float_key(value: f64) -> u64 {
    if value > 0.0 { value.to_bits() } else { 0 }
}

/// The name of a column in the URL.
fn name(title: &str) -> String {
    title.trim_start_matches('#').to_lowercase().replace(' ', "-")
}

/// The parameter `q`, which matches a part of a name in any case.
pub(super) struct Search<'a> {
    pub(super) text: &'a str,
    lowercase: String,
}

impl<'a> Search<'a> {
    pub(super) fn new(params: &'a Params) -> Self {
        let text = params.text("q");
        Self { text, lowercase: text.trim().to_lowercase() }
    }

    /// The search field of `path`, which keeps the order of its table and the parameters in `names`.
    pub(super) fn field(params: &Params, path: &str, label: &str, names: &[&str]) -> Markup {
        ui::search(path, label, params.text("q"), &kept(params, names))
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        self.lowercase.is_empty() || name.to_lowercase().contains(&self.lowercase)
    }

    /// As [`ui::empty`], unless the search may be the reason.
    pub(super) fn empty(&self, title: &str, body: impl Render) -> Markup {
        if self.lowercase.is_empty() {
            return ui::empty(title, body);
        }
        ui::empty("No matches", html! { "No name contains " code { (ui::text(self.text)) } "." })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each tenth row has no lag, and the others share theirs with one more.
    fn list(params: &Params) -> List<'_, i32> {
        List::new(params, &["q"], (0..120).rev())
            .initial("#Partition", |row| *row, ui::number)
            .details(true)
            .optional("#Total lag", |row| (row % 10 != 0).then_some(row / 2), ui::number)
            .cell("", |_| "")
    }

    #[test]
    fn all_pages_are_sorted_with_unknown_values_last_and_equal_ones_in_their_initial_order() {
        for (sort, first, last) in [
            ("", [0, 1, 2], 119),
            ("missing", [0, 1, 2], 119),
            ("-partition", [119, 118, 117], 0),
            ("total-lag", [1, 2, 3], 110),
            ("-total-lag", [118, 119, 116], 110),
        ] {
            let [one, three] = ["1", "3"].map(|page| Params::of(&[("sort", sort), ("page", page)]));
            assert_eq!(list(&one).page()[..3], first, "{sort}");
            assert_eq!(list(&three).page().last(), Some(&last), "{sort}");
            assert_eq!(list(&one).to_describe().len(), if sort.ends_with("lag") { 120 } else { 50 });
        }
    }

    #[test]
    fn a_title_reverses_its_order_and_links_keep_the_view() {
        let params = Params::of(&[("q", "a&"), ("sort", "-total-lag"), ("page", "2"), ("confirm", "x")]);
        let (head, links) = (list(&params).table("T", &[]).render().0, list(&params).links().0);
        assert_eq!(head.matches("aria-sort").count(), 1);
        let sorted = r#"aria-sort="descending"><a id="sort" href="?q=a%26&amp;sort=total-lag#sort">"#;
        assert!(head.contains(sorted), "{head}");
        assert!(links.contains(r#""?q=a%26&amp;sort=-total-lag&amp;page=3""#), "{links}");
    }
}
