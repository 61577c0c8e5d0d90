//! `ssl.principal.mapping.rules`: from the subject of a certificate to a user name.

use regex::bytes::{Captures, Regex, RegexBuilder};

const COMPILED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    /// Applies if `whole` matches. Then, as in Kafka, every match of `pattern` is replaced.
    Replace {
        whole: Regex,
        pattern: Regex,
        replacement: Vec<Piece>,
        convert_case: fn(&str) -> String,
    },
}

#[derive(Debug)]
enum Piece {
    Literal(char),
    Group(usize),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidRule {
    #[error("expected DEFAULT or RULE:pattern/replacement/[L|U], separated by commas, at {0:?}")]
    Syntax(String),
    #[error(
        "the pattern {0:?} is invalid, or uses look-around, a back-reference or a class with non-ASCII characters"
    )]
    Pattern(String),
    #[error("a $ in the replacement {0:?} names no group; write $1, ${{name}} or \\$")]
    Replacement(String),
}

impl MappingRules {
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidRule> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while rules.is_empty() || !rest.is_empty() {
            let (rule, next) = Rule::parse(rest)?;
            rules.push(rule);
            rest = next.trim_start();
        }
        Ok(Self(rules))
    }

    /// Applies the first rule that matches.
    pub(crate) fn apply(&self, subject: &str) -> Option<String> {
        for rule in &self.0 {
            match rule {
                Rule::Default => return Some(subject.to_owned()),
                Rule::Replace { whole, pattern, replacement, convert_case }
                    if whole.is_match(subject.as_bytes()) =>
                {
                    let name = replace_all(pattern, replacement, subject.as_bytes())?;
                    return str::from_utf8(&name).ok().map(convert_case);
                }
                Rule::Replace { .. } => {}
            }
        }
        None
    }
}

impl Rule {
    /// Returns the first rule and the text after its comma.
    fn parse(text: &str) -> Result<(Self, &str), InvalidRule> {
        let syntax = || InvalidRule::Syntax(text.to_owned());
        let Some(rest) = text.strip_prefix("RULE:") else {
            let (word, rest) = split_at_comma(text);
            return if word == "DEFAULT" { Ok((Self::Default, rest)) } else { Err(syntax()) };
        };
        let (source, rest) = split_at_slash(rest).ok_or_else(syntax)?;
        let (replacement, rest) = split_at_slash(rest).ok_or_else(syntax)?;
        let (flag, rest) = split_at_comma(rest);
        let convert_case = match flag {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(syntax()),
        };
        // Java's classes such as `\w` are ASCII too.
        let compile = |regex: &str| {
            let built = RegexBuilder::new(&escape_hyphens(regex))
                .unicode(false)
                .size_limit(COMPILED_BYTES_MAX)
                .build();
            built.map_err(|_| InvalidRule::Pattern(source.to_owned()))
        };
        let (pattern, whole) = (compile(source)?, compile(&format!(r"\A(?:{source})\z"))?);
        let replacement = parse_replacement(replacement, &pattern)
            .ok_or_else(|| InvalidRule::Replacement(replacement.to_owned()))?;
        Ok((Self::Replace { whole, pattern, replacement, convert_case }, rest))
    }
}

/// In Java, the hyphen of `[\w-.]` is literal. For `regex` it is an invalid range.
fn escape_hyphens(pattern: &str) -> String {
    let (mut result, mut escaped, mut follows_class) = (String::new(), false, false);
    for character in pattern.chars() {
        if follows_class && character == '-' {
            result.push('\\');
        }
        result.push(character);
        follows_class = escaped && "dDsSwW".contains(character);
        escaped = character == '\\' && !escaped;
    }
    result
}

fn split_at_comma(text: &str) -> (&str, &str) {
    let (first, rest) = text.split_once(',').unwrap_or((text, ""));
    (first.trim_end(), rest)
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    text.split_once(|character| {
        let found = character == '/' && !escaped;
        escaped = character == '\\' && !escaped;
        found
    })
}

fn parse_replacement(text: &str, pattern: &Regex) -> Option<Vec<Piece>> {
    let (mut pieces, mut characters) = (Vec::new(), text.chars());
    while let Some(character) = characters.next() {
        pieces.push(match character {
            '\\' => Piece::Literal(characters.next()?),
            '$' => {
                let (piece, rest) = parse_reference(characters.as_str(), pattern)?;
                characters = rest.chars();
                piece
            }
            _ => Piece::Literal(character),
        });
    }
    Some(pieces)
}

/// Parses the text after a `$`. A number has as many digits as still name a group; one that names none is text.
fn parse_reference<'a>(text: &'a str, pattern: &Regex) -> Option<(Piece, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        return Some((Piece::Group(pattern.capture_names().position(|group| group == Some(name))?), rest));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let group = (1..=digits).rev().find_map(|length| {
        let (number, rest) = text.split_at(length);
        Some((Piece::Group(number.parse().ok().filter(|group| *group < pattern.captures_len())?), rest))
    });
    group.or((digits > 0).then_some((Piece::Literal('$'), text)))
}

/// Java's `replaceAll`. Unlike that of `regex`, it also replaces an empty match directly after another match.
fn replace_all(pattern: &Regex, replacement: &[Piece], subject: &[u8]) -> Option<Vec<u8>> {
    let (mut name, mut copied, mut next) = (Vec::new(), 0, 0);
    while next <= subject.len()
        && let Some(captures) = pattern.captures_at(subject, next)
    {
        let found = captures.get_match();
        name.extend(subject.get(copied..found.start())?);
        expand(replacement, &captures, &mut name);
        (copied, next) = (found.end(), found.end() + usize::from(found.is_empty()));
    }
    name.extend(subject.get(copied..)?);
    Some(name)
}

fn expand(replacement: &[Piece], captures: &Captures<'_>, name: &mut Vec<u8>) {
    for piece in replacement {
        match *piece {
            Piece::Literal(character) => name.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            Piece::Group(group) => name.extend(captures.get(group).iter().flat_map(|found| found.as_bytes())),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn rules_give_the_names_that_kafka_gives() {
        let subject = "CN=Zoë,OU=a/b,O=Shop";
        for (rules, expected) in [
            ("DEFAULT", Some(subject)),
            ("RULE:^CN=(.*?),.*$/$1/", Some("Zoë")),
            (r"RULE:CN=([^,]+),OU=a\/b,O=(\w+)/$1_at_$2/U", Some("ZOË_AT_SHOP")),
            ("RULE:CN=x/x/ , RULE:CN=(Zoë),.{1,20}/$1/L,DEFAULT,", Some("zoë")),
            (r"RULE:.*O=([\w-.]+)/$1/", Some("Shop")),
            ("RULE:CN=Zoë/part/", None),
            (r"RULE:.*O=(?<shop>.+)/${shop}\/\$/", Some("Shop/$")),
            ("RULE:.*O=(.+)/$12$7/", Some("Shop2$7")),
            ("RULE:(x)?CN.*/a$1/", Some("a")),
            ("RULE:.*/all/", Some("allall")),
            ("RULE:CN=(.*?)/$1/", Some("Zoë,OU=a/b,O=Shop")),
        ] {
            assert_eq!(MappingRules::parse(rules).unwrap().apply(subject).as_deref(), expected, "{rules}");
        }
    }

    #[test]
    fn invalid_rules_are_refused() {
        let error = |rules| MappingRules::parse(rules).unwrap_err();
        for rules in ["", "default", "RULE:a/b", "RULE:a/b/X", "RULE:a/b/ DEFAULT"] {
            assert!(matches!(error(rules), InvalidRule::Syntax(_)), "{rules}");
        }
        for rules in ["RULE:(?=a)a/b/", r"RULE:(a)\1/b/", "RULE:a)|(b/c/", "RULE:(a{999}){999}/b/"] {
            assert!(matches!(error(rules), InvalidRule::Pattern(_)), "{rules}");
        }
        for rules in ["RULE:a/$/", "RULE:a/${b}/"] {
            assert!(matches!(error(rules), InvalidRule::Replacement(_)), "{rules}");
        }
    }

    proptest! {
        #![proptest_config(crate::seeded())]

        #[test]
        fn no_rule_causes_a_panic(
            rules in r"(RULE:(\(\.\*\)|\(\.\)|[a|?é\\]){0,3}/[$01{}é\\]{0,3}/L?,|.){1,2}",
            subject in ".{0,6}",
        ) {
            let _ = MappingRules::parse(&rules).map(|rules| rules.apply(&subject));
        }

        #[test]
        fn the_text_of_a_subject_is_not_expanded(name in r"[a$1\\{}é/]{0,10}") {
            let rules = MappingRules::parse("RULE:^CN=(.*),O=x$/$1/").unwrap();
            prop_assert_eq!(rules.apply(&format!("CN={name},O=x")), Some(name));
        }
    }
}
