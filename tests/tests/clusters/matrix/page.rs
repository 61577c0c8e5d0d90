//! The tables of results in `docs/clients.md`.

use std::{borrow::Borrow, fs, path::Path};

use parking_lot::Mutex;
use quorate_tests::{drivers::Driver, generated::assert_current};

const PAGE: &str = "docs/clients.md";

pub(super) fn row(driver: &Driver, cells: &[&str]) -> String {
    let row = format!("| {} {} | {} |\n", driver.name, driver.version(), cells.join(" | "));
    print!("{row}");
    row
}

pub(super) fn table(columns: &[impl Borrow<str>], rows: &str) -> String {
    format!("| client | {} |\n|---|{}\n{rows}", columns.join(" | "), ":-:|".repeat(columns.len()))
}

/// As [`assert_current`], for the table of the page that begins with the same two columns.
pub(super) fn assert_table_is_current(table: &str) {
    static WRITER: Mutex<()> = Mutex::new(());
    let _writer = WRITER.lock();
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(PAGE)).unwrap();
    let start: String = table.split_inclusive('|').take(3).collect();
    let stored = page.split("\n\n").find(|paragraph| paragraph.starts_with(&start)).expect(&start);
    assert_current(PAGE, &page.replace(stored, table.trim_end()));
}
