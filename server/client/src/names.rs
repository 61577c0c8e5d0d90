//! Parses the names of users and of Kafka's constants.

use std::fmt::Display;

/// Accepts `NAME` and `User:NAME`, and returns the name.
pub fn user(text: &str) -> Result<String, String> {
    let typed = text.split_once(':').filter(|(kind, _)| kind.eq_ignore_ascii_case("User"));
    match typed.map_or(text, |(_, name)| name) {
        "" => Err("the name is empty".to_owned()),
        name => Ok(name.to_owned()),
    }
}

/// Returns the shortest text that [`user`] reads as `name`.
pub fn user_argument(name: &str) -> String {
    if user(name).is_ok_and(|read| read == name) { name.to_owned() } else { format!("User:{name}") }
}

/// Finds a value by its name. Kafka's tools write `DescribeConfigs` and `DESCRIBE_CONFIGS`, so case and separators are ignored.
pub fn one_of<T: Copy + Display>(text: &str, values: &[T]) -> Result<T, String> {
    let letters = |name: &str| name.to_lowercase().replace(['-', '_'], "");
    values.iter().copied().find(|value| letters(&value.to_string()) == letters(text)).ok_or_else(|| {
        format!("use one of {}", values.iter().map(T::to_string).collect::<Vec<_>>().join(", "))
    })
}

#[cfg(test)]
mod tests {
    use quorate_metadata::security::Operation;

    use super::*;

    #[test]
    fn names_are_accepted_as_kafkas_tools_write_them() {
        for text in ["DescribeConfigs", "DESCRIBE_CONFIGS", "describe-configs"] {
            assert_eq!(one_of(text, &Operation::VALUES), Ok(Operation::DescribeConfigs));
        }
        assert!(one_of("produce", &Operation::VALUES).unwrap_err().contains("Read, Write"));
        assert_eq!(["a:b", "User:a:b", "user:a:b"].map(|text| user(text).unwrap()), ["a:b"; 3]);
        assert!(user("User:").is_err());
    }
}
