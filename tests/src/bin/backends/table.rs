//! The tables of the backends in `docs/performance.md`.

use std::{fmt, fs};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/performance.md");
const END: &str = "<!-- the table ends -->\n";

/// A table in Markdown. The cells of a line are separated by ` | `.
pub(crate) struct Table {
    pub(crate) head: &'static str,
    pub(crate) rows: Vec<Row>,
}

pub(crate) struct Row {
    pub(crate) cells: String,
    pub(crate) has_passed: bool,
}

impl Table {
    /// Replaces the table of this part in the document.
    pub(crate) fn write(&self, part: &str) {
        let begin = format!("<!-- the table: written by `make backends ARGS={part}` -->\n");
        let text = fs::read_to_string(FILE).expect("the document");
        let (before, rest) = text.split_once(&begin).expect("the mark before the table");
        let (_, after) = rest.split_once(END).expect("the mark after the table");
        fs::write(FILE, format!("{before}{begin}{self}{END}{after}")).expect("the document");
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| {} |\n|{}", self.head, "---|".repeat(self.head.split('|').count()))?;
        self.rows.iter().try_for_each(|row| writeln!(f, "| {} |", row.cells))
    }
}
