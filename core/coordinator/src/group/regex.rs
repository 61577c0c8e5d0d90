//! Regular expressions of subscriptions, in RE2's syntax. They are matched in linear time.

use ::regex::bytes::Regex;
use quorate_metadata::Image;
use quorate_protocol::{errors::ErrorCode, re2};

/// A regular expression for topic names.
#[derive(Clone, Debug)]
pub(super) struct TopicRegex(Regex);

impl TopicRegex {
    /// Compiles an expression that must match whole names.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION, also if the compiled expression is too large.
    pub(super) fn compile(regex: &str) -> Result<Self, ErrorCode> {
        re2::compile(regex).map(Self)
    }

    /// Compiles an expression that [`TopicRegex::compile`] has accepted before.
    ///
    /// # Errors
    /// As [`TopicRegex::compile`].
    pub(super) fn compile_valid(regex: &str) -> Result<Self, ErrorCode> {
        re2::compile_valid(regex).map(Self)
    }

    /// The names of all matching topics, also of internal ones, as in Kafka.
    pub(super) fn matching<'i>(&self, image: &'i Image) -> impl Iterator<Item = &'i std::sync::Arc<str>> {
        image.names.keys().filter(|name| self.0.is_match(name.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flags_of_re2_are_accepted() {
        for (regex, is_valid) in [("(?i)a", true), ("(?:u)", true), ("(?iu)a", false), ("(?x:a)", false)] {
            assert_eq!(TopicRegex::compile(regex).is_ok(), is_valid, "{regex}");
        }
    }

    #[test]
    fn an_expression_must_match_the_whole_name() {
        let is_match =
            |regex: &str, name: &str| TopicRegex::compile(regex).unwrap().0.is_match(name.as_bytes());
        assert!(is_match("a.*", "ab") && !is_match("a.*", "xab"));
        assert!(is_match("a|bc", "bc") && !is_match("a|bc", "abc"));
        assert!(is_match(r"\Qa.b\E-\d+", "a.b-12") && !is_match(r"\Qa.b\E-\d+", "axb-12"));
        assert!(is_match(r"(?i)ORDERS", "orders") && is_match(r"[[:alpha:]]\w", "o_"));
    }

    #[test]
    fn classes_and_braces_have_the_meaning_of_re2() {
        for (regex, matching, other) in [
            (r"t[\w-.]+", "ta-.", "t"),
            (r"[\d-a-z]+", "1-m", "A"),
            (r"\p{L}+\pN[\PL]\p{^Lu}", "aB1-x", "aB1-X"),
            (r"t{,3}|u{2,}", "uu", "tt"),
            (r"${env}.t|t", "t", "xt"),
            (r"[[a-z]", "b", "B"),
            (r"[a&&b][^]a-]", "ab", "a-"),
            (r"[\x61-\x{63}[:digit:]-]+", "b1-", "d"),
        ] {
            let TopicRegex(compiled) = TopicRegex::compile(regex).expect(regex);
            assert!(
                compiled.is_match(matching.as_bytes()) && !compiled.is_match(other.as_bytes()),
                "{regex}"
            );
        }
    }

    #[test]
    fn internal_topics_match_like_any_other() {
        let mut image = Image::default();
        image.names.insert("__consumer_offsets".into(), quorate_consensus::ids::TopicId::default());
        let count = |regex| TopicRegex::compile(regex).unwrap().matching(&image).count();
        assert_eq!([".*", "a|__cons.*", ".*(?:(?:__consumer_offsets)).*", "[^_].*"].map(count), [1, 1, 1, 0]);
    }

    #[test]
    fn invalid_and_huge_expressions_are_rejected() {
        for regex in ["(", "[a-", "[]", r"\p{", "a)|(b", r"a\", "(((a{1000}){1000}){1000})", r"(?=a)"] {
            assert_eq!(
                TopicRegex::compile(regex).err(),
                Some(ErrorCode::INVALID_REGULAR_EXPRESSION),
                "{regex}"
            );
        }
    }
}
