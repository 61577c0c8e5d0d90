//! `sasl.kerberos.principal.to.local.rules`: from a Kerberos principal to a user name.

use quorate_metadata::configs::{items, keys};

use crate::{
    InvalidProperty, Properties,
    java_regex::{Pattern, Substitution},
};

const KEY: &str = keys::SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES.key.name;
const SYNTAX: &str =
    "expected DEFAULT or RULE:[N:format](pattern)s/pattern/replacement/g/L, separated by commas";
const NO_REALM: &str = "DEFAULT needs a default realm: set default_realm under [libdefaults] in krb5.conf";

#[derive(Debug)]
pub struct Rules {
    default_realm: Option<String>,
    rules: Vec<Rule>,
}

#[derive(Debug)]
enum Rule {
    /// The first component of a principal in the default realm.
    Default,
    Custom(Box<CustomRule>),
}

#[derive(Debug)]
struct CustomRule {
    components: usize,
    format: String,
    condition: Option<Pattern>,
    /// With the number of matches that it replaces.
    substitution: Option<(Substitution, usize)>,
    convert_case: fn(&str) -> String,
}

impl Rules {
    pub fn read(listener: &Properties, default_realm: Option<String>) -> Result<Self, InvalidProperty> {
        let parse = |text: &str| match text {
            "DEFAULT" => Ok(Rule::Default),
            _ => CustomRule::parse(text)
                .map(|rule| Rule::Custom(Box::new(rule)))
                .map_err(|fault| listener.invalid(KEY, format!("{text:?}: {fault}"))),
        };
        let texts = items(listener.get_or_default(keys::SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES));
        Ok(Self { default_realm, rules: texts.into_iter().map(parse).collect::<Result<_, _>>()? })
    }

    /// Fails if the lack of a default realm would refuse every login.
    pub fn check_realm(&self, listener: &Properties) -> Result<(), InvalidProperty> {
        match (&self.default_realm, self.rules.as_slice()) {
            (None, [Rule::Default]) => Err(listener.invalid(KEY, NO_REALM)),
            _ => Ok(()),
        }
    }

    /// Applies the first rule that matches `NAME[/HOST]@REALM`. The error is the reason for the audit log.
    pub fn apply(&self, principal: &str) -> Result<String, String> {
        let (name, realm) = principal.split_once('@').unwrap_or_default();
        let parts: Vec<&str> = [realm].into_iter().chain(name.split('/')).collect();
        // A backslash escapes a separator within a component.
        if realm.is_empty() || realm.contains(['/', '@']) || parts.len() > 3 || principal.contains('\\') {
            return Err("the principal does not have the form NAME@REALM or NAME/HOST@REALM".to_owned());
        }
        for rule in &self.rules {
            match (rule, parts.as_slice()) {
                (Rule::Default, [_, first, ..]) if Some(realm) == self.default_realm.as_deref() => {
                    return Ok((*first).to_owned());
                }
                (Rule::Custom(rule), parts) if let Some(text) = rule.select(parts) => {
                    return rule.rewrite(text);
                }
                _ => {}
            }
        }
        Err(match &self.default_realm {
            Some(realm) => {
                format!("no rule of {KEY} matches; DEFAULT takes only the default realm {realm:?}")
            }
            None => format!("no rule of {KEY} matches; {NO_REALM}"),
        })
    }
}

impl CustomRule {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let compile = |source: &str| {
            Pattern::new(source).ok_or(
                "a pattern is invalid, or uses look-around, a back-reference or a class with non-ASCII characters",
            )
        };
        let (components, rest) =
            text.strip_prefix("RULE:[").and_then(|rest| rest.split_once(':')).ok_or(SYNTAX)?;
        let components = usize::from(components.parse::<u8>().map_err(|_| SYNTAX)?);
        let (format, mut rest) = rest.split_once(']').ok_or(SYNTAX)?;
        expand(format, &vec![""; components + 1]).ok_or("a $ in the format names no component")?;
        let (mut condition, mut substitution) = (None, None);
        if let Some((source, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            (condition, rest) = (Some(compile(source)?), after);
        }
        if let ["s", source, replacement, flags] = *rest.splitn(4, '/').collect::<Vec<_>>() {
            let parsed =
                Substitution::new(compile(source)?, replacement).filter(Substitution::has_all_groups);
            let (count, after) = flags.strip_prefix('g').map_or((1, flags), |after| (usize::MAX, after));
            (substitution, rest) =
                (Some((parsed.ok_or("a $ in the replacement names no group")?, count)), after);
        }
        let convert_case = match rest {
            "" | "/" => str::to_owned,
            "L" | "/L" => str::to_lowercase,
            "U" | "/U" => str::to_uppercase,
            _ => return Err(SYNTAX),
        };
        Ok(Self { components, format: format.to_owned(), condition, substitution, convert_case })
    }

    /// Returns the formatted principal if the rule matches. `parts` has the realm, and then the components.
    fn select(&self, parts: &[&str]) -> Option<String> {
        let text = expand(&self.format, parts).filter(|_| parts.len() == self.components + 1)?;
        self.condition.as_ref().is_none_or(|condition| condition.matches(&text)).then_some(text)
    }

    fn rewrite(&self, text: String) -> Result<String, String> {
        let name = match &self.substitution {
            Some((substitution, count)) => substitution.apply(&text, *count),
            None => Some(text),
        };
        let name = name.as_deref().filter(|name| !name.contains(['/', '@'])).map(self.convert_case);
        name.ok_or_else(|| {
            format!("the matching rule of {KEY} leaves '/', '@' or a part of a character in the name")
        })
    }
}

/// Replaces each `$N` with that part.
fn expand(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (number, literal) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
        text.extend([*parts.get(number.parse::<usize>().ok()?)?, literal]);
    }
    Some(text)
}
