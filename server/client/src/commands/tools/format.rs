//! Java's formats of numbers and constants, the order of its hash maps, and the tables of the scripts.

use std::fmt::{Display, LowerExp};

use quorate_protocol::java_hash::{of_string, sort_as_hash_map};

use crate::{
    offsets::TopicPartition,
    terminal::{escape::escaped, output::write_unescaped},
};

/// The buckets of a `HashMap` that is created without a size.
pub(super) const DEFAULT_BUCKETS: usize = 16;
/// For one that is created with the number of its entries.
pub(super) const FITTED_BUCKETS: usize = 1;

pub(super) fn sort_by_name_hash<T>(items: &mut [T], buckets: usize, name: impl Fn(&T) -> &str) {
    sort_as_hash_map(items, buckets, |item| of_string(name(item)));
}

pub(super) fn partition_hash((topic, index): &TopicPartition) -> i32 {
    combined_hash(&[*index, of_string(topic)])
}

/// `Objects.hash`.
pub(super) fn combined_hash(hashes: &[i32]) -> i32 {
    hashes.iter().fold(1, |sum: i32, hash| sum.wrapping_mul(31).wrapping_add(*hash))
}

/// `Double.toString` and `Float.toString`.
pub(super) fn decimal<T: Copy + Display + LowerExp + Into<f64>>(number: T) -> String {
    let with_point =
        |digits: &str| if digits.contains('.') { digits.to_owned() } else { format!("{digits}.0") };
    let size = number.into().abs();
    match format!("{number:e}").split_once('e') {
        None => number.to_string().replace("inf", "Infinity"),
        Some(_) if size == 0.0 || (1e-3..1e7).contains(&size) => with_point(&number.to_string()),
        Some((digits, exponent)) => format!("{}E{exponent}", with_point(digits)),
    }
}

/// Converts `DescribeConfigs` to `DESCRIBE_CONFIGS`.
pub(super) fn constant_name(name: &str) -> String {
    let letters = name.chars().flat_map(|letter| [letter.is_uppercase().then_some('_'), Some(letter)]);
    letters.flatten().collect::<String>().trim_start_matches('_').to_uppercase()
}

/// Converts `DESCRIBE_CONFIGS` to `DescribeConfigs`.
pub(super) fn class_name(name: &str) -> String {
    let words = name.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(first, rest)| first.to_uppercase() + &rest.to_lowercase()).collect()
}

pub(super) fn joined<T: Display>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// Prints a line of fields that are separated by tabs.
pub(super) fn print_fields(fields: &[String]) {
    write_unescaped(joined(fields.iter().map(escaped), "\t") + "\n");
}

/// A title, a width, true if the column is printed, and the cell of an item.
pub(super) type Column<'a, T> = (&'a str, usize, bool, &'a dyn Fn(&T) -> String);

/// As [`table`], with a row for each item.
pub(super) fn table_of<T>(columns: &[Column<'_, T>], items: &[T]) -> String {
    let printed = || columns.iter().filter(|column| column.2);
    let rows = items.iter().map(|item| printed().map(|(.., cell)| cell(item)).collect());
    table(&Vec::from_iter(printed().map(|&(title, width, ..)| (title, width))), &Vec::from_iter(rows))
}

/// Formats the lines of a table. A column has a title and a width. All but the last one grow with their cells.
pub(super) fn table(columns: &[(&str, usize)], rows: &[Vec<String>]) -> String {
    let mut lines = vec![Vec::from_iter(columns.iter().map(|(title, _)| (*title).to_owned()))];
    lines.extend(rows.iter().map(|row| row.iter().map(escaped).collect::<Vec<_>>()));
    let width = |(index, (_, width)): (usize, &(&str, usize))| {
        let cells = lines.iter().filter_map(|line| line.get(index)).filter(|_| index + 1 < columns.len());
        cells.map(|cell| cell.chars().count()).fold(*width, usize::max)
    };
    let widths = Vec::from_iter(columns.iter().enumerate().map(width));
    let padded = |line: &Vec<String>| {
        let cells = line.iter().zip(&widths);
        joined(
            cells.map(|(cell, width)| cell.clone() + &" ".repeat(width.saturating_sub(cell.chars().count()))),
            " ",
        )
    };
    lines.iter().map(|line| padded(line) + "\n").collect()
}
