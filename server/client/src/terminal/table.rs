//! Text tables with a header, aligned left.

use serde_json::Value;

use super::{escape::escaped, json};

/// A wider cell shifts only the rest of its own row. The longest topic name fits.
const WIDTH_MAX: usize = 256;

/// Builds a [`Row`] from `"field": value` for each column. `"field": value => text` has another text in the table.
macro_rules! row {
    ($($field:literal: $value:expr $(=> $text:expr)?),+ $(,)?) => {
        $crate::terminal::table::Row::new([$(($field, serde_json::json!($value), None$(.or(Some(String::from($text))))?)),+])
    };
}

/// An item of a list, as a JSON object and as the cells of a table.
pub(crate) struct Row<const COLUMNS: usize> {
    pub(crate) fields: Value,
    cells: [String; COLUMNS],
}

impl<const COLUMNS: usize> Row<COLUMNS> {
    pub(crate) fn new(mut columns: [(&str, Value, Option<String>); COLUMNS]) -> Self {
        let cells = columns.each_mut().map(|(_, value, text)| text.take().unwrap_or_else(|| cell(value)));
        Self { fields: columns.into_iter().map(|(field, value, _)| (field, value)).collect(), cells }
    }

    /// Adds fields that have no column.
    pub(crate) fn with(self, fields: Value) -> Self {
        Self { fields: json::merged(self.fields, fields), ..self }
    }
}

/// Returns rows as JSON objects, and as a [`table`].
pub(crate) fn tabulate<const COLUMNS: usize>(
    header: [&str; COLUMNS],
    rows: impl IntoIterator<Item = Row<COLUMNS>>,
) -> (Vec<Value>, String) {
    let (items, cells): (_, Vec<_>) = rows.into_iter().map(|row| (row.fields, row.cells)).unzip();
    (items, table(header, &cells))
}

/// Formats rows below a header. Control characters, which names from other clients may contain, are escaped before the
/// columns are measured.
pub(crate) fn table<const COLUMNS: usize>(header: [&str; COLUMNS], rows: &[[String; COLUMNS]]) -> String {
    let header = header.map(str::to_owned);
    let rows: Vec<[String; COLUMNS]> =
        std::iter::once(&header).chain(rows).map(|row| row.clone().map(escaped)).collect();
    let mut widths = [0; COLUMNS];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().clamp(*width, WIDTH_MAX);
        }
    }
    let lines = rows.iter().map(|row| {
        let cells = widths.iter().zip(row).map(|(width, cell)| format!("{cell:<width$}  "));
        String::from_iter(cells).trim_end().to_owned() + "\n"
    });
    lines.collect()
}

pub(crate) fn indented(table: &str) -> String {
    table.lines().map(|line| format!("  {line}\n")).collect()
}

/// Formats node ids for a cell: `1,2,3`.
pub(crate) fn list<'a>(nodes: impl IntoIterator<Item = &'a i32>) -> String {
    nodes.into_iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// Formats a value that may be absent.
pub(crate) fn cell_or(value: Option<impl ToString>, absent: &str) -> String {
    value.map_or_else(|| absent.to_owned(), |value| value.to_string())
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(cell)).join(","),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_cell_is_complete_and_does_not_widen_all_rows() {
        let rows = [["\0".repeat(30_000), "1".to_owned()], ["orders".to_owned(), "2".to_owned()]];
        let lengths = Vec::from_iter(table(["ID", "N"], &rows).lines().map(str::len));
        assert_eq!(lengths, [WIDTH_MAX + 3, 150_003, WIDTH_MAX + 3]);
    }

    #[test]
    fn columns_are_aligned_and_control_characters_escaped() {
        let rows = [["ä\u{1b}[2J".to_owned(), "1".to_owned()], ["orders".to_owned(), String::new()]];
        assert_eq!(table(["TOPIC", "LAG"], &rows), "TOPIC       LAG\nä\\u{1b}[2J  1\norders\n");
    }
}
