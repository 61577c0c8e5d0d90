//! The command lines of Kafka's scripts: `--name value`, `--name=value`, `-name`, and any unique beginning of a name.

use std::{collections::BTreeMap, fs::File, io::Read as _, str::FromStr};

use clap::{Arg, ArgAction, Command};
use quorate_security::properties_file;

/// Far more than a file of properties or offsets has.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// The id of the arguments that belong to no flag.
const WORDS: &str = "words";
const ZOOKEEPER_FLAGS: [&str; 2] = ["zookeeper", "authorizer-properties"];
const COMMON_FLAGS: [Flag; 2] =
    [("help", "Print this text"), ("version", "Print the release of Kafka that this tool follows")];

/// The usage of a flag, and its help. A usage is `name`, `name VALUE`, `name VALUE…` if it may be repeated, or `name [VALUE]`.
/// Other spellings follow the name after `|`.
pub(super) type Flag = (&'static str, &'static str);

/// A condition on flags. Their names are separated by spaces.
pub(super) enum Rule {
    ExactlyOne(&'static str),
    AtMostOne(&'static str),
    /// Each of the first flags needs one of the second.
    Needs(&'static str, &'static str),
    Excludes(&'static str, &'static str),
}

/// The reason why a tool ends early.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// A fault in the command line or in one of its files: standard error, and exit code 1.
    Usage(String),
    /// Each tool has its own stream, wording and exit code for these.
    Request(String),
    /// Everything is printed.
    Exit(u8),
}

impl From<crate::Error> for Failure {
    fn from(error: crate::Error) -> Self {
        error.message.into()
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::Request(message)
    }
}

pub(super) type Outcome<T = ()> = Result<T, Failure>;

pub(super) fn usage<T>(message: impl Into<String>) -> Outcome<T> {
    Err(Failure::Usage(message.into()))
}

/// The flags of a command line with their values, in its order. A flag without a value has an empty one.
pub(super) struct Options(Vec<(&'static str, String)>);

impl Options {
    pub(super) fn parse(command: Command, flags: &[Flag], args: &[&str]) -> Outcome<Self> {
        let given = |name: &str| args.iter().any(|arg| flag_name(arg) == Some(name));
        if let Some(flag) = ZOOKEEPER_FLAGS.into_iter().find(|flag| given(flag)) {
            return usage(format!(
                "--{flag} is not supported, as there is no ZooKeeper: use --bootstrap-server HOST:PORT with a broker's address"
            ));
        }
        let matches = command.try_get_matches_from(with_two_dashes(flags, args));
        let matches = matches.map_err(|error| Failure::Usage(error.to_string()))?;
        let mut found = BTreeMap::new();
        for name in flags.iter().chain(&COMMON_FLAGS).map(name_of).chain([WORDS]) {
            let values = matches.get_many::<String>(name).into_iter().flatten();
            let indices = matches.indices_of(name).into_iter().flatten();
            found.extend(indices.zip(values).map(|(index, value)| ((index, name), value.clone())));
        }
        Ok(Self(found.into_iter().map(|((_, name), value)| (name, value)).collect()))
    }

    pub(super) fn check(&self, rule: &Rule) -> Outcome {
        let given = |names: &'static str| Vec::from_iter(names.split(' ').filter(|name| self.has(name)));
        let list = |names: &str| format!("--{}", names.replace(' ', ", --"));
        match *rule {
            Rule::ExactlyOne(name) if !name.contains(' ') && !self.has(name) => {
                usage(format!("--{name} is required"))
            }
            Rule::ExactlyOne(names) if given(names).len() != 1 => {
                usage(format!("use exactly one of {}", list(names)))
            }
            Rule::AtMostOne(names) if given(names).len() > 1 => {
                usage(format!("use at most one of {}", list(names)))
            }
            Rule::Needs(names, others) if given(others).is_empty() => given(names)
                .first()
                .map_or(Ok(()), |name| usage(format!("--{name} needs --{}", others.replace(' ', " or --")))),
            Rule::Excludes(names, others) => match (given(names).first(), given(others).first()) {
                (Some(name), Some(other)) => usage(format!("--{name} cannot be used with --{other}")),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    pub(super) fn values(&self, flag: &str) -> Vec<&str> {
        self.all().filter(|(name, _)| *name == flag).map(|(_, value)| value).collect()
    }

    /// The value of the first given one of `flags`, which are separated by spaces.
    pub(super) fn value(&self, flags: &str) -> Option<&str> {
        flags.split(' ').find_map(|flag| self.values(flag).pop())
    }

    /// Returns true if any of `flags` is given.
    pub(super) fn has(&self, flags: &str) -> bool {
        self.value(flags).is_some()
    }

    pub(super) fn words(&self) -> Vec<&str> {
        self.values(WORDS)
    }

    pub(super) fn number<T: FromStr>(&self, flag: &str) -> Outcome<Option<T>> {
        self.value(flag).map(|text| number(&format!("--{flag}"), text)).transpose()
    }

    /// Returns the `key=value` of repeated flags. The value may be missing.
    pub(super) fn pairs(&self, flags: &str) -> Vec<(String, String)> {
        let texts = flags.split(' ').flat_map(|flag| self.values(flag));
        let pairs = texts.map(|text| text.split_once('=').unwrap_or((text, "")));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// Returns the properties in the file of one flag, overridden by the pairs of others.
    pub(super) fn properties(&self, file_flag: &str, pair_flags: &str) -> Outcome<BTreeMap<String, String>> {
        let mut properties = BTreeMap::new();
        if let Some(path) = self.value(file_flag) {
            let read = properties_file::read(&read_text(path)?)
                .map_err(|error| Failure::Usage(format!("{path}: line {}: invalid escape", error.line)))?;
            for property in read {
                let is_separator = [".separator", ".delimiter"].iter().any(|end| property.key.ends_with(end));
                if is_separator && property.value.is_empty() {
                    return usage(format!("{path}: set a blank {} on the command line", property.key));
                }
                properties.insert(property.key, property.value);
            }
        }
        properties.extend(self.pairs(pair_flags));
        Ok(properties)
    }
}

pub(super) fn number<T: FromStr>(name: &str, text: &str) -> Outcome<T> {
    text.trim().parse().or_else(|_| usage(format!("{name}: '{text}' is not a number in its range")))
}

pub(super) fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

pub(super) fn read_text(path: &str) -> Outcome<String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Ok(size) if size as u64 == FILE_BYTES_MAX => usage(format!("{path}: the file is too large")),
        Ok(_) => Ok(properties_file::decode(&bytes)),
        Err(error) => usage(format!("{path}: {error}")),
    }
}

pub(super) fn command(name: &'static str, about: &'static str, flags: &[Flag]) -> Command {
    let command = Command::new(name).about(about).no_binary_name(true).infer_long_args(true);
    let words = Arg::new(WORDS).action(ArgAction::Append).hide(true);
    command.disable_help_flag(true).args(flags.iter().chain(&COMMON_FLAGS).map(argument)).arg(words)
}

pub(super) fn name_of(flag: &Flag) -> &'static str {
    spellings(flag).next().unwrap_or_default()
}

fn spellings(&(usage, _): &Flag) -> impl Iterator<Item = &'static str> + use<> {
    usage.split(' ').next().unwrap_or_default().split('|')
}

fn argument(flag: &Flag) -> Arg {
    let named = Arg::new(name_of(flag)).long(name_of(flag)).help(flag.1);
    let named = spellings(flag).skip(1).fold(named, |named, spelling| match spelling.parse::<char>() {
        Ok(letter) => named.short(letter),
        Err(_) => named.alias(spelling),
    });
    let Some((_, value)) = flag.0.split_once(' ') else {
        return named.num_args(0).default_missing_value("").action(ArgAction::Append);
    };
    let action = if value.ends_with('…') { ArgAction::Append } else { ArgAction::Set };
    let named = named.value_name(value.trim_matches(['[', ']', '…'])).action(action);
    if value.starts_with('[') {
        named.num_args(0..=1).default_missing_value("")
    } else {
        named.allow_hyphen_values(true)
    }
}

fn flag_name(arg: &str) -> Option<&str> {
    let name = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-'))?;
    name.split('=').next().filter(|name| !name.is_empty())
}

/// Adds a dash to the long flags that have only one.
fn with_two_dashes(flags: &[Flag], args: &[&str]) -> Vec<String> {
    let mut is_value = false;
    let rewrite = |arg: &&str| {
        let Some(name) = flag_name(arg).filter(|_| !is_value) else {
            is_value = false;
            return (*arg).to_owned();
        };
        let exact = flags.iter().find(|flag| spellings(flag).any(|spelling| spelling == name));
        let flag = exact.or_else(|| flags.iter().find(|flag| name_of(flag).starts_with(name)));
        is_value =
            !arg.contains('=') && flag.is_some_and(|flag| flag.0.contains(' ') && !flag.0.contains(" ["));
        let is_short = exact.is_some() && name.len() == 1;
        if is_short || arg.starts_with("--") { (*arg).to_owned() } else { format!("-{arg}") }
    };
    args.iter().map(rewrite).collect()
}
