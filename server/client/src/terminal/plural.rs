//! Counts with their noun, in singular or plural.

use std::fmt::Display;

/// `1 node`, `3 nodes`: for nouns that take an s.
pub fn plural<N: Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    let ending = if number == N::from(1) { "" } else { "s" };
    format!("{number} {noun}{ending}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        let texts = [0, 1, 2].map(|number: i32| plural(number, "record"));
        assert_eq!(texts, ["0 records", "1 record", "2 records"]);
    }
}
