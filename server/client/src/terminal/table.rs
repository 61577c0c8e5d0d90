//! Text tables with a header, aligned left.

use std::fmt::Write as _;

use super::escape::escaped;

/// Formats rows below a header. Control characters, which names from other clients may contain, are escaped before the
/// columns are measured.
pub(crate) fn table<const COLUMNS: usize>(header: [&str; COLUMNS], rows: &[[String; COLUMNS]]) -> String {
    let header = header.map(str::to_owned);
    let rows: Vec<[String; COLUMNS]> =
        std::iter::once(&header).chain(rows).map(|row| row.clone().map(escaped)).collect();
    let mut widths = [0; COLUMNS];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let mut text = String::new();
    for row in &rows {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row) {
            // Writing to a String does not fail.
            let _ = write!(line, "{cell:<width$}  ");
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Formats node ids for a cell: `1,2,3`.
pub(crate) fn list<'a>(nodes: impl IntoIterator<Item = &'a i32>) -> String {
    nodes.into_iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_control_characters_escaped() {
        let rows = [["ä\u{1b}[2J".to_owned(), "1".to_owned()], ["orders".to_owned(), String::new()]];
        assert_eq!(table(["TOPIC", "LAG"], &rows), "TOPIC       LAG\nä\\u{1b}[2J  1\norders\n");
    }
}
